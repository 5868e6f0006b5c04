/**
 * Converts between committed offsets and Kafka's OffsetCommitValue. That format cannot say that an
 * offset is mirrored, so this is encoded as a negative leader epoch, which no client can commit.
 * Lifetime and user are tagged fields, which Kafka's tools and older brokers skip.
 */
import type { OffsetCommitValue } from '@relevo/kafka-protocol/gen/offset-commit-value';
import type { StoredOffset } from './committed-offsets.ts';

type Origin = StoredOffset['origin'];

const EPOCH_OF_ORIGIN = { mirror: -2, clientWhileMirrored: -3 } as const;
/** Offsets that never expire are stored with one of these fake leader epochs, depending on who committed them. */
const PERMANENT_EPOCH_OF_ORIGIN = { client: -4, mirror: -5, clientWhileMirrored: -6 };
export const OFFSET_NEVER_EXPIRES_MS: number = Number.MAX_SAFE_INTEGER;

/** The stored form of an offset's lifetime. Commits of Kafka's clients have `none`. */
export const LIFETIME_CODES = { none: 0, lasting: 1, temporary: 2 } as const;

export const encodeCommittedOffset = (
  stored: StoredOffset,
  topicId: string,
): OffsetCommitValue => ({
  offset: stored.offset,
  leaderEpoch: leaderEpochOrSentinelToStore(
    stored.leaderEpoch,
    stored.expiresMs === OFFSET_NEVER_EXPIRES_MS,
    stored.origin,
  ),
  metadata: stored.metadata,
  commitTimestamp: stored.committedMs,
  expireTimestamp: stored.expiresMs,
  topicId,
  lifetime: LIFETIME_CODES.none,
  user: '',
});

export const decodeCommittedOffset = (value: OffsetCommitValue): StoredOffset => ({
  origin: originOf(value),
  offset: value.offset,
  leaderEpoch: Math.max(value.leaderEpoch, -1),
  metadata: value.metadata,
  committedMs: value.commitTimestamp,
  expiresMs:
    value.lifetime === LIFETIME_CODES.lasting ||
    value.leaderEpoch <= PERMANENT_EPOCH_OF_ORIGIN.client
      ? OFFSET_NEVER_EXPIRES_MS
      : value.expireTimestamp,
});

/** Whether an offset fetched from a mirror's source cluster has the sentinel leader epoch for "never expires". */
export const isOffsetMarkedPermanent = (leaderEpoch: number): boolean =>
  leaderEpoch === PERMANENT_EPOCH_OF_ORIGIN.client;

/** Returns the leader epoch to store with an offset: a negative sentinel if it is mirrored or never expires. */
export function leaderEpochOrSentinelToStore(
  leaderEpoch: number,
  isPermanent: boolean,
  origin: Origin,
): number {
  if (isPermanent) return PERMANENT_EPOCH_OF_ORIGIN[origin];
  return origin === 'client' ? leaderEpoch : EPOCH_OF_ORIGIN[origin];
}

function originOf({ leaderEpoch }: OffsetCommitValue): Origin {
  if (leaderEpoch >= -1 || isOffsetMarkedPermanent(leaderEpoch)) return 'client';
  return leaderEpoch === EPOCH_OF_ORIGIN.mirror || leaderEpoch === PERMANENT_EPOCH_OF_ORIGIN.mirror
    ? 'mirror'
    : 'clientWhileMirrored';
}
