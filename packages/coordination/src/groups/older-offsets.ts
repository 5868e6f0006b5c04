/**
 * Makes offsets last that Relevo's own clients committed before brokers stored lifetimes. Such an
 * offset looks like one of a Kafka client, so the ids that those clients leave serve as hints. A
 * false match only keeps an offset until a member commits again, or its group is deleted. The
 * offsets that the coordinator commits for added partitions get their lifetime in the same way.
 */
import type { OffsetCommitKey } from '@relevo/kafka-protocol/gen/offset-commit-key';
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { encodeCoordinatorRecord } from '../record-of.ts';
import type { CoordinatorRecord } from '../shard.ts';
import type { TopicCommittedOffsets } from './committed-offsets.ts';
import type { ConsumerGroup } from './consumer-group.ts';
import { LIFETIME_CODES, encodeCommittedOffset } from './offset-codec.ts';

/** Our members' ids are a name, a hyphen and a UUID in base64. Kafka's clients use a bare UUID. */
const OWN_MEMBER_ID = /-[\w-]{21}[AQgw]([ ,]|$)/;
/** A commit over HTTP has the id of its take as metadata. */
const TAKE_ID = /^[\w-]{21}[AQgw]$/;

/** Whether Relevo's own clients are the group's members, or were its last ones. */
export function hasOwnClients({ members, history }: ConsumerGroup): boolean {
  for (const { id, facts } of members.values())
    if (facts.classic === undefined && OWN_MEMBER_ID.test(id)) return true;
  return members.size === 0 && OWN_MEMBER_ID.test(history.latest()[0]?.reason ?? '');
}

/** Yields the partitions whose offsets would expire, although Relevo's own clients committed them. */
export function* olderOwnOffsets(
  offsets: TopicCommittedOffsets,
  isOwnGroup: () => boolean,
): Generator<number> {
  if (offsets.isTemporary) return;
  for (const partition of offsets.partitions()) {
    const stored = offsets.get(partition);
    if (stored === undefined || stored.expiresMs >= 0) continue;
    if (offsets.originOf(partition) !== 'client') continue;
    if (isOwnGroup() || TAKE_ID.test(stored.metadata)) yield partition;
  }
}

/** Returns the record that makes a stored offset last, and changes nothing else of it. */
export function lastingOffsetRecord(
  key: OffsetCommitKey,
  offsets: TopicCommittedOffsets,
): CoordinatorRecord | undefined {
  const stored = offsets.get(key.partition);
  if (stored === undefined) return undefined;
  const value = encodeCommittedOffset({ ...stored, origin: 'client' }, offsets.topicId);
  const lasting = { ...value, lifetime: LIFETIME_CODES.lasting, user: offsets.user };
  return encodeCoordinatorRecord(offsetCommitRecord, key, lasting);
}
