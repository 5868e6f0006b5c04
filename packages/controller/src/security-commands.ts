/** Changes users, rights and quotas. The broker that was called has made the records. */
import { ApiError } from '@relevo/base/errors';
import { isMutated } from '@relevo/base/mutations';
import type { AlterSecurity, Decision, Nothing } from './commands.ts';
import { METADATA_VERSION, SECURITY_LEVEL, levelOf } from './features.ts';
import type { ClusterImage } from './image.ts';
import { flawOfRecord } from './records.ts';
import { replay } from './replay.ts';

/** Passwords, rules, members of roles and quotas together. Every node keeps them in memory. */
const ENTRIES_MAX = 200_000;

/** Throws UNSUPPORTED_VERSION while some nodes know nothing of users and rights. */
export function checkSecurityLevel({ features }: ClusterImage): void {
  const level = levelOf(features, METADATA_VERSION);
  if (level >= SECURITY_LEVEL) return;
  throw new ApiError(
    'UNSUPPORTED_VERSION',
    `users, rights and quotas need ${METADATA_VERSION} ${SECURITY_LEVEL}, and the cluster uses ${level}: upgrade all nodes first`,
  );
}

export function decideAlterSecurity(
  image: ClusterImage,
  { id, records }: AlterSecurity,
): Decision<Nothing> {
  checkSecurityLevel(image);
  const mark = { kind: 'appliedChange', id } as const;
  const flaw = flawOfRecord(mark);
  if (flaw !== undefined) throw new ApiError('INVALID_REQUEST', flaw);
  if (image.appliedChanges.includes(id) && !isMutated('late-grant-applied'))
    return { records: [], atomic: true, response: {} };
  const { credentials, acls, roleMembers, quotas } = replay(image, records, image).image;
  if (credentials.size + acls.size + roleMembers.size + quotas.size > ENTRIES_MAX) {
    throw new ApiError(
      'INVALID_REQUEST',
      `a cluster has at most ${ENTRIES_MAX} passwords, rules, members of roles and quotas: use prefixes and roles`,
    );
  }
  // Half of a change could allow what a rule in its other half denies.
  return { records: [...records, mark], atomic: true, response: {} };
}
