/** Fits the offsets of groups to a mirrored topic that fails over to a moment, or rejoins. */
import { partitionName } from '@relevo/base/ids';
import { offsetCommitRecord } from '@relevo/kafka/gen/record-kinds';
import { BEYOND_CUT, cutsLogs, ofType, targetOf } from '../carried/entries.ts';
import type { AdoptedTopic, Adoption, Entry } from '../carried/entries.ts';
import { recordOf } from '../record-of.ts';
import type { Steps } from '../shard.ts';
import type { CommittedOffsets } from './committed-offsets.ts';
import { commitRecord } from './mirrored-offsets.ts';
import type { Position } from './mirrored-offsets.ts';
import { NEVER_MS } from './offset-codec.ts';
import type { PendingOffsets } from './pending-offsets.ts';

interface Place {
  readonly group: string;
  readonly topic: AdoptedTopic;
  readonly partition: number;
  readonly carried?: Entry<'offset'>;
}

const MAY_HAVE_EXPIRED =
  'the source no longer has offsets of these groups, and they may have expired, so their copies stay; to read everything again, delete the groups here too';

/** While a topic is still mirrored, this only names the copied offsets that the source lacks. */
export function* adoptOffsets(
  adoption: Adoption,
  committed: CommittedOffsets,
  pending: PendingOffsets,
): Steps {
  const { phase, note, selectsGroup, wallMs } = adoption;
  if (phase === 'promoting') return;
  for (const place of placesOf(adoption, committed, pending)) {
    const { group, topic, partition, carried } = place;
    const key = { group, topic: topic.storageName, partition };
    const stored = committed.topics(group).get(key.topic);
    const found = stored?.isOf(topic.topicId) === true ? stored.get(partition) : undefined;
    const isPermanent = found?.expiresMs === NEVER_MS;
    const known = stored && found && { ...found, isPermanent, origin: stored.originOf(partition) };
    if (!cutsLogs(adoption)) {
      if (known?.origin === 'mirror' && !carried && selectsGroup(group))
        note(MAY_HAVE_EXPIRED, group);
      continue;
    }
    const wanted = positionOf(adoption, place, known);
    const end = topic.endOf(partition);
    // Any record cancels the pending offsets of its key, which must not count beyond the cut.
    const cancels = pending.at(key)?.some(({ value }) => value.offset > end) === true;
    if (wanted === undefined) {
      if (cancels) yield [recordOf(offsetCommitRecord, key)];
      continue;
    }
    const offset = Math.min(wanted.offset, end);
    if (wanted.offset > end) note(BEYOND_CUT, group);
    if (offset >= 0 && offset < end && (carried || wanted.origin === 'mirror'))
      note(
        `group "${group}" goes on at these offsets, and repeats any work that it has done beyond them at the source`,
        `${partitionName(topic.name, partition)} at ${offset}`,
      );
    if (cancels || wanted !== known || offset !== known.offset)
      yield [commitRecord(key, topic.topicId, { ...wanted, offset }, wallMs)];
  }
}

function positionOf(
  { phase, selectsGroup }: Adoption,
  { group, topic, partition, carried }: Place,
  known: Position | undefined,
): Position | undefined {
  if (phase === 'rejoining')
    return known && selectsGroup(group) ? { ...known, origin: 'mirror' } : known;
  if (known === undefined || known.origin === 'mirror') {
    const source =
      carried ?? (known && { ...known, offset: topic.startOf(partition), metadata: '' });
    return source && { ...source, origin: 'mirror' };
  }
  // The mirror may have raised an offset of this origin past the moment, which would skip work.
  const mayBeRaised = known.origin === 'clientWhileMirrored';
  return mayBeRaised && carried && carried.offset < known.offset
    ? { ...known, offset: carried.offset, metadata: carried.metadata }
    : known;
}

/** Returns each partition in which a group has an offset, here or at the source. */
function placesOf(
  adoption: Adoption,
  committed: CommittedOffsets,
  pending: PendingOffsets,
): Iterable<Place> {
  const topics = new Map([...adoption.topics.values()].map((one) => [one.storageName, one]));
  const places = new Map<string, Place>();
  const add = (topic: AdoptedTopic | undefined, at: Omit<Place, 'topic'>): void => {
    if (topic !== undefined && at.partition < topic.partitionCount)
      places.set(`${topic.name} ${at.partition} ${at.group}`, { ...at, topic });
  };
  for (const { key } of pending.all) add(topics.get(key.topic), key);
  for (const group of committed.groupIds())
    for (const [name, offsets] of committed.topics(group))
      for (const partition of offsets.partitions()) add(topics.get(name), { group, partition });
  for (const carried of ofType(adoption.entries, 'offset'))
    add(targetOf(adoption, carried.topicId), { ...carried, carried });
  return places.values();
}
