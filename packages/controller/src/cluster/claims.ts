/**
 * Optimistic locks that keep a delayed admin change from taking effect after a later change of the
 * same thing (invariant K9). Before a change is decided, it claims (locks) its subjects: paths such
 * as `replicas/orders/3/`, each of which includes all paths below it. The request carries a
 * sequence number, and fails if another change has claimed any of the subjects since that number.
 *
 * A claim stays even if its change is then refused or has no effect. So cancelling a reassignment
 * also fences a delayed request to start that reassignment.
 */
import { ApiError } from '@relevo/base/errors';
import type {
  SequenceAdminChangeCommand,
  SequenceAdminChangeAnswer,
  ControllerDecision,
} from '../commands.ts';
import type { ClusterImage } from '../image.ts';
import { ADMIN_CLAIMS_KEPT_MAX } from '../parts/claims.ts';
import type { AdminChangeClaimRecord } from '../parts/claims.ts';
import { validateMetadataRecord } from '../records.ts';

/**
 * The most resource paths, such as `replicas/orders/3/`, that one admin change can lock. Above this
 * limit, only the common prefix of the paths is locked, such as `replicas/orders/`.
 */
const SUBJECTS_MAX = 100;
const SUBJECT_LENGTH_MAX = 300;

export type AdminChangeLockKey = readonly (string | number)[];

/**
 * Returns the lock keys for the resources that an admin change touches: `['replicas', 'orders', 3]`
 * becomes `replicas/orders/3/`. If there are too many keys, their common prefix replaces them.
 */
export function lockKeysOf(paths: readonly AdminChangeLockKey[]): string[] {
  const subjects = new Set(
    paths.map((path) => `${path.join('/')}/`.slice(0, SUBJECT_LENGTH_MAX).replace(/[^ -~]/g, '?')),
  );
  if (subjects.size <= SUBJECTS_MAX) return [...subjects];
  let [prefix = ''] = subjects;
  for (const subject of subjects) while (!subject.startsWith(prefix)) prefix = prefix.slice(0, -1);
  return [prefix];
}

export const lockKeysOverlap = (subjects: readonly string[], other: string): boolean =>
  subjects.some((subject) => subject.startsWith(other) || other.startsWith(subject));

export function decideAdminChangeClaim(
  image: ClusterImage,
  command: SequenceAdminChangeCommand,
): ControllerDecision<SequenceAdminChangeAnswer> {
  const { subjects, digest, after } = command;
  const sequence = image.lastClaim + 1;
  const records = subjects.map((subject): AdminChangeClaimRecord => ({
    kind: 'changeClaim',
    sequence,
    subject,
    digest,
  }));
  if (
    records.length > SUBJECTS_MAX ||
    records.some((one) => validateMetadataRecord(one) !== undefined)
  )
    throw new ApiError('INVALID_REQUEST', 'the subjects of the change are invalid');
  const conflict = lastConflict(image, command);
  return conflict > after
    ? { records: [], atomic: true, response: { conflict, sequence: image.lastClaim } }
    : { records, atomic: true, response: { conflict: 0, sequence } };
}

function lastConflict(
  { claims }: ClusterImage,
  { subjects, digest }: SequenceAdminChangeCommand,
): number {
  const [oldest = ''] = claims.keys();
  // The metadata keeps only the locks of recent admin changes. If older locks may have been
  // dropped, one of them could have conflicted with this change. To be safe, treat the oldest
  // remaining lock as a conflict.
  let last = claims.size < ADMIN_CLAIMS_KEPT_MAX ? 0 : (claims.get(oldest)?.sequence ?? 0);
  claims.forEach((claim) => {
    if (claim.digest !== digest && lockKeysOverlap(subjects, claim.subject)) last = claim.sequence;
  });
  return last;
}
