/** Compares the other system with the topics. The connector compares; this reads the topics and counts. */
import { GROUP_SUFFIX } from '@relevo/base/pipeline-status';
import type { Relevo } from '@relevo/client';
import { stringHeaders } from '@relevo/client/headers';
import type { DeliveredRange, SinkRecord, Verification } from './connector.ts';
import { FatalError, isFatal } from './errors.ts';
import type { Pipeline, SinkPipeline } from './pipeline/pipeline.ts';
import { HEADER_PREFIX } from './worker/dead-letters.ts';
import { convertAll } from './worker/sink-task.ts';

const EXAMPLES_MAX = 100;

type Kind = Parameters<Verification['differs']>[0];

export interface Verdict {
  readonly counts: Readonly<Record<Kind | 'equal', number>>;
  /** The first 100. */
  readonly differences: readonly { readonly kind: Kind; readonly what: string }[];
}

/** Changes nothing. What is written meanwhile may show as a difference. Rejects with a FatalError. Closes the connector. */
export async function verifyPipeline(
  relevo: Relevo,
  pipeline: Pipeline,
  signal: AbortSignal = new AbortController().signal,
): Promise<Verdict> {
  const counts = { equal: 0, missing: 0, extra: 0, different: 0, duplicate: 0 };
  const differences: Verdict['differences'][number][] = [];
  const verification: Verification = {
    signal,
    equal: (count) => void (counts.equal += count),
    differs: (kind, what) => {
      counts[kind]++;
      if (differences.length < EXAMPLES_MAX) differences.push({ kind, what });
    },
  };
  try {
    if (pipeline.connector.verify === undefined)
      throw new Error(`a ${pipeline.direction} of kind ${pipeline.kind} has no comparison`);
    if (pipeline.direction === 'sink') await verifySink(relevo, pipeline, verification);
    else if (pipeline.transform !== undefined)
      throw new Error('its transform may have changed the records');
    else {
      const read = (topic: string): AsyncIterable<readonly SinkRecord[]> =>
        readTopic(relevo, pipeline.topic ?? topic, signal);
      await pipeline.connector.verify({ ...verification, read });
    }
    return { counts, differences };
  } catch (error) {
    throw new FatalError(`cannot verify "${pipeline.id}": ${pipeline.logger.describe(error)}`);
  } finally {
    await pipeline.connector.close?.();
  }
}

async function verifySink(
  relevo: Relevo,
  pipeline: SinkPipeline,
  verification: Verification,
): Promise<void> {
  const { signal } = verification;
  const { partitions } = await relevo.admin.describeGroup(pipeline.id + GROUP_SUFFIX);
  const ranges = (await Promise.all(pipeline.topics.map((topic) => rangesOf(relevo, topic))))
    .flat()
    .map((range) => {
      const committed = partitions.find(
        ({ topic, partition }) => topic === range.topic && partition === range.partition,
      );
      return { ...range, until: Math.max(range.from, committed?.offset ?? 0) };
    });
  const refused = await deadLettersOf(relevo, pipeline, signal);
  async function* read(range: DeliveredRange): AsyncIterable<readonly unknown[]> {
    for await (const records of readRange(relevo, range, signal)) {
      const kept = records.filter(
        ({ topic, partition, offset }) => !refused.has([topic, partition, offset].join()),
      );
      const rows = await convertAll(pipeline, kept, (_, error) => {
        if (isFatal(error)) throw error;
      });
      yield rows.map(({ row }) => row);
    }
  }
  await pipeline.connector.verify?.({ ...verification, ranges, read });
}

async function deadLettersOf(
  relevo: Relevo,
  { id, deadLetterTopic }: Pipeline,
  signal: AbortSignal,
): Promise<Set<string>> {
  const names = ['pipeline', 'topic', 'partition', 'offset'];
  const places = new Set<string>();
  for await (const records of deadLetterTopic ? readTopic(relevo, deadLetterTopic, signal) : []) {
    for (const headers of records.map(stringHeaders)) {
      const [pipeline, ...place] = names.map((name) => headers[HEADER_PREFIX + name]);
      if (pipeline === id) places.add(place.join());
    }
  }
  return places;
}

/** All that the topic has now. */
export async function* readTopic(
  relevo: Relevo,
  topic: string,
  signal: AbortSignal,
): AsyncIterable<readonly SinkRecord[]> {
  for (const range of await rangesOf(relevo, topic)) yield* readRange(relevo, range, signal);
}

async function* readRange(
  relevo: Relevo,
  range: DeliveredRange,
  signal: AbortSignal,
): AsyncIterable<readonly SinkRecord[]> {
  const { topic, partition, from, until } = range;
  const partitions = [{ topic, partition, from: { offset: from }, until }];
  if (from < until) yield* relevo.consumer({ partitions, signal }).batches();
  signal.throwIfAborted();
}

async function rangesOf({ admin }: Relevo, topic: string): Promise<DeliveredRange[]> {
  const { topicId } = await admin.describeTopic(topic);
  const starts = await admin.listOffsets({ topic, at: 'earliest' });
  return (await admin.listOffsets({ topic })).map(({ partition, offset: until }) => {
    const from = starts.find((start) => start.partition === partition)?.offset ?? 0;
    return { topic, topicId, partition, from, until };
  });
}
