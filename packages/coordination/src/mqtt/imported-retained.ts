/** Imports the retained MQTT messages of mirrored topics, or rebuilds them after such a topic is truncated. */
import {
  stateImportTruncatesLogs,
  mirroredEntriesOfType,
  splitMqttPartitionKey,
  importedTopicBySourceId,
} from '../carried/entries.ts';
import type { MirroredTopicInStateImport, MirroredStateImport } from '../carried/entries.ts';
import type { AtomicCoordinatorRecordChunks } from '../shard.ts';
import { translateMqttOffsets, translateMqttPartitionKey } from './imported-sessions.ts';
import { retainedScanStartOffset } from './retained-scan.ts';
import type { MqttPartitionOffsets, RetainedMessage } from './session-calls.ts';
import type { MqttStateTable } from './table.ts';

interface Tables {
  readonly messages: MqttStateTable<RetainedMessage>;
  readonly topics: MqttStateTable<{ ends: MqttPartitionOffsets }>;
  readonly positions: MqttStateTable<{ offset: number }>;
}

export function* importRetainedMessages(
  adoption: MirroredStateImport,
  tables: Tables,
): AtomicCoordinatorRecordChunks {
  const { messages, topics, positions } = tables;
  const { entries } = adoption;
  const placement = (sourceId: string): MirroredTopicInStateImport | undefined =>
    importedTopicBySourceId(adoption, sourceId);
  const read = mirroredEntriesOfType(entries, 'position').map(
    ({ rowId, offset }) => [rowId, offset] as const,
  );
  const reached = translateMqttOffsets(Object.fromEntries(read), placement);
  const others = new Map(adoption.topics);
  for (const { rowId, ends } of mirroredEntriesOfType(entries, 'topic')) {
    const topic = placement(rowId);
    if (topic === undefined) continue;
    others.delete(topic.topicId);
    yield [
      ...topics.write(topic.topicId, { ends: translateMqttOffsets(ends, placement) }),
      ...keysOf(topic).flatMap((key) => positions.write(key, { offset: reached[key] ?? 0 })),
    ];
  }
  const carried = new Set<string>();
  for (const { rowId: name, ...message } of mirroredEntriesOfType(entries, 'message')) {
    const place = translateMqttPartitionKey(message.partition, placement);
    if (place === undefined || message.offset >= place.end) continue;
    const here = messages.rows.get(name);
    if (here && adoption.isOwnTopic(splitMqttPartitionKey(here.partition)[0])) {
      adoption.note(
        "these MQTT names keep the retained message of this cluster's own topics",
        name,
      );
      continue;
    }
    carried.add(name);
    yield messages.write(name, { ...message, partition: place.key });
  }
  for (const [name, message] of messages.rows) {
    const [topicId, partition] = splitMqttPartitionKey(message.partition);
    const topic = adoption.topics.get(topicId);
    if (
      topic &&
      !carried.has(name) &&
      (!others.has(topicId) || message.offset >= topic.endOf(partition))
    )
      yield messages.write(name, undefined);
  }
  // Scan the truncated log for retained messages again. If the newest retained message of an MQTT
  // topic was truncated away, the one before it must take its place.
  for (const topic of stateImportTruncatesLogs(adoption) ? others.values() : []) {
    const origins = topics.rows.get(topic.topicId)?.ends;
    if (origins === undefined) continue;
    const ends = translateMqttOffsets(origins, () => topic);
    yield [
      ...topics.write(topic.topicId, { ends }),
      ...keysOf(topic).flatMap((key) =>
        positions.write(key, { offset: retainedScanStartOffset(ends[key] ?? 0) }),
      ),
    ];
  }
}

const keysOf = ({ topicId, partitionCount }: MirroredTopicInStateImport): string[] =>
  Array.from({ length: partitionCount }, (_, partition) => `${topicId}/${partition}`);
