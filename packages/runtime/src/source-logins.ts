/** Gets OAuth tokens and AWS signatures for logging in to a mirror's source cluster. AWS libraries load lazily. */
import type { MirrorSourceCredentialProviders } from '@relevo/domain/source-logins';
import { httpRequestWithRetries } from './registry-get.ts';

export const mirrorSourceAuthHelpers: MirrorSourceCredentialProviders = {
  postForm: httpRequestWithRetries,
  signForMsk: async (request) => (await import('./msk-signer.ts')).signForMsk(request),
};
