/** Reads a topic or an offset range directly, without joining a consumer group. */
import type { Relevo } from '@relevo/client';
import { checkTimelinePosition, timelineIdsOf } from '@relevo/domain/timeline';
import type { DeliveredRange, SinkRecord } from './connector.ts';

/** Reads all records that the topic has now. */
export async function* readTopic(
  relevo: Relevo,
  topic: string,
  signal: AbortSignal,
): AsyncIterable<readonly SinkRecord[]> {
  for (const range of await partitionRangesOf(relevo, topic))
    yield* readOffsetRangeAsSinkRecords(relevo, range, signal);
}

export async function* readOffsetRangeAsSinkRecords(
  relevo: Relevo,
  range: DeliveredRange,
  signal: AbortSignal,
): AsyncIterable<readonly SinkRecord[]> {
  const { topic, partition, from, until } = range;
  const partitions = [{ topic, partition, from: { offset: from }, until }];
  if (from < until) yield* relevo.consumer({ partitions, signal }).batches();
  signal.throwIfAborted();
}

export async function partitionRangesOf(
  { admin }: Relevo,
  topic: string,
): Promise<DeliveredRange[]> {
  const history = await admin.describeTopic(topic);
  const starts = await admin.listOffsets({ topic, at: 'earliest' });
  return (await admin.listOffsets({ topic })).map(({ partition, offset: until }) => {
    const from = starts.find((start) => start.partition === partition)?.offset ?? 0;
    const timelineEnds = new Map<string, number>();
    for (const id of timelineIdsOf(history)) {
      const checked = checkTimelinePosition(history, { id, partition, offset: Infinity });
      timelineEnds.set(id, checked.kind === 'forked' ? checked.resumeAt : Infinity);
    }
    return { topic, topicId: history.timeline.id, partition, from, until, timelineEnds };
  });
}
