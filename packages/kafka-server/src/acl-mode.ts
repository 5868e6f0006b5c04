import { ApiError } from '@relevo/base/errors';
import type { SecurityAdmin } from '@relevo/services/security/security-admin';

/**
 * Throws SECURITY_DISABLED if `acl.mode` is off. Tools such as MirrorMaker learn in this way that
 * ACLs have no effect.
 */
export function checkAclsEnabled({ mode }: SecurityAdmin): void {
  if (mode === 'off')
    throw new ApiError(
      'SECURITY_DISABLED',
      'rights are not checked in this cluster: set acl.mode to learn or enforce',
    );
}
