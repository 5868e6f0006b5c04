/**
 * Converts between committed offsets and Kafka's OffsetCommitValue. That format has no field for the
 * origin, so the origin is stored as a leader epoch that no client can commit.
 */
import type { OffsetCommitValue } from '@relevo/kafka-protocol/gen/offset-commit-value';
import { PERMANENT_EPOCH } from '@relevo/kafka-protocol/mirror-source-api';
import type { StoredOffset } from './committed-offsets.ts';

const EPOCH_OF_ORIGIN = { mirror: -2, clientWhileMirrored: -3 } as const;
/** No version of the format has both a topic id and an expiry time, so these epochs mean "never expires". */
const PERMANENT_EPOCH_OF_ORIGIN = { client: PERMANENT_EPOCH, mirror: -5, clientWhileMirrored: -6 };
export const NEVER_MS: number = Number.MAX_SAFE_INTEGER;

export const encodeOffset = (stored: StoredOffset, topicId: string): OffsetCommitValue => ({
  offset: stored.offset,
  leaderEpoch: epochOf(stored),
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
  expiresMs: value.leaderEpoch <= PERMANENT_EPOCH ? NEVER_MS : value.expireTimestamp,
});

/** Only an offset that has the origin `client` and can expire keeps its leader epoch. */
function epochOf({ origin, leaderEpoch, expiresMs }: StoredOffset): number {
  if (expiresMs === NEVER_MS) return PERMANENT_EPOCH_OF_ORIGIN[origin];
  return origin === 'client' ? leaderEpoch : EPOCH_OF_ORIGIN[origin];
}

function originOf({ leaderEpoch }: OffsetCommitValue): StoredOffset['origin'] {
  if (leaderEpoch >= -1 || leaderEpoch === PERMANENT_EPOCH) return 'client';
  return leaderEpoch === EPOCH_OF_ORIGIN.mirror || leaderEpoch === PERMANENT_EPOCH_OF_ORIGIN.mirror
    ? 'mirror'
    : 'clientWhileMirrored';
}
