/** The credentials for mirrors' sources. Amazon's libraries are loaded at the first login that needs them. */
import type { SourceLogins } from '@relevo/domain/source-logins';
import { requestWithRetries } from './registry-get.ts';

export const sourceLogins: SourceLogins = {
  postForm: requestWithRetries,
  signForMsk: async (request) => (await import('./msk-signer.ts')).signForMsk(request),
};
