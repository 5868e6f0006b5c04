/** Gets OAuth tokens and AWS signatures for logging in to a mirror's source cluster. AWS libraries load lazily. */
import type { MirrorSourceLogins } from '@relevo/domain/source-logins';
import { requestWithRetries } from './registry-get.ts';

export const mirrorSourceLogins: MirrorSourceLogins = {
  postForm: requestWithRetries,
  signForMsk: async (request) => (await import('./msk-signer.ts')).signForMsk(request),
};
