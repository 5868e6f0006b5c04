/** Gets OAuth tokens and AWS signatures for logging in to a mirror's source cluster. AWS libraries load lazily. */
import type { SourceLogins } from '@relevo/domain/source-logins';
import { requestWithRetries } from './registry-get.ts';

export const sourceLogins: SourceLogins = {
  postForm: requestWithRetries,
  signForMsk: async (request) => (await import('./msk-signer.ts')).signForMsk(request),
};
