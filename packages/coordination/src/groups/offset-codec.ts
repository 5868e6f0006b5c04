/**
 * Converts between committed offsets and Kafka's OffsetCommitValue. That format has no field for the
 * origin, so the origin is stored as one of two leader epochs that no client can commit.
 */
import type { OffsetCommitValue } from '@relevo/kafka/gen/offset-commit-value';
import type { StoredOffset } from './committed-offsets.ts';

const EPOCH_OF_ORIGIN = { mirror: -2, clientWhileMirrored: -3 } as const;
/** No version of the format has both a topic id and an expiry time, so this epoch means "never expires". */
export const PERMANENT_EPOCH = -4;
export const NEVER_MS: number = Number.MAX_SAFE_INTEGER;

/** Only an offset with the origin `client` keeps its leader epoch. */
export const encodeOffset = (stored: StoredOffset, topicId: string): OffsetCommitValue => ({
  offset: stored.offset,
  leaderEpoch: stored.origin === 'client' ? stored.leaderEpoch : EPOCH_OF_ORIGIN[stored.origin],
  metadata: stored.metadata,
  commitTimestamp: stored.committedMs,
  expireTimestamp: stored.expiresMs,
  topicId,
});

export const decodeOffset = (value: OffsetCommitValue): StoredOffset => ({
  origin: originOf(value),
  offset: value.offset,
  leaderEpoch: Math.max(value.leaderEpoch, -1),
  metadata: value.metadata,
  committedMs: value.commitTimestamp,
  expiresMs: value.leaderEpoch === PERMANENT_EPOCH ? NEVER_MS : value.expireTimestamp,
});

function originOf({ leaderEpoch }: OffsetCommitValue): StoredOffset['origin'] {
  if (leaderEpoch >= -1 || leaderEpoch === PERMANENT_EPOCH) return 'client';
  return leaderEpoch === EPOCH_OF_ORIGIN.mirror ? 'mirror' : 'clientWhileMirrored';
}
