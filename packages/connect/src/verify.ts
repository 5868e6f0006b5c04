/** Implements `relevo connect verify`: gives the connector the topics' records, and counts the differences found. */
import { stringHeaders } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import { PIPELINE_GROUP_SUFFIX } from '@relevo/domain/pipeline-status';
import type { DeliveredRange, SinkRecord, Verification } from './connector.ts';
import { FatalError, isFatalConnectorError } from './errors.ts';
import type { Pipeline, SinkPipeline } from './pipeline/pipeline.ts';
import { partitionRangesOf, readOffsetRangeAsSinkRecords, readTopic } from './read-topic.ts';
import { isTableSink } from './table-sink.ts';
import { RecordConverter } from './worker/conversion.ts';
import type { ConvertedRecord } from './worker/conversion.ts';
import { DEAD_LETTER_HEADER_PREFIX } from './worker/dead-letters.ts';
import { decodeSchemaRecordsIfPossible } from './worker/schemas.ts';
import { findOffsetsAfterTableTruncate } from './worker/truncation.ts';

export { readTopic };

const EXAMPLES_MAX = 100;

type Kind = Parameters<Verification['differs']>[0];

export interface Verdict {
  readonly counts: Readonly<Record<Kind | 'equal', number>>;
  /** The first 100 differences. */
  readonly differences: readonly { readonly kind: Kind; readonly what: string }[];
}

/**
 * Compares the other system with the topics without changing either, and then closes the connector.
 * Concurrent writes may show as differences. Rejects with a FatalError.
 */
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
      const read = async function* (topic: string): AsyncIterable<readonly SinkRecord[]> {
        for await (const records of readTopic(relevo, pipeline.topic ?? topic, signal))
          yield await decodeSchemaRecordsIfPossible(relevo.admin, pipeline, records);
      };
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
  const { partitions } = await relevo.admin.describeGroup(pipeline.id + PIPELINE_GROUP_SUFFIX);
  const ranges = (
    await Promise.all(pipeline.topics.map((topic) => partitionRangesOf(relevo, topic)))
  )
    .flat()
    .map((range) => {
      const committed = partitions.find(
        ({ topic, partition }) => topic === range.topic && partition === range.partition,
      );
      return { ...range, until: Math.max(range.from, committed?.offset ?? 0) };
    });
  const refused = await deadLettersOf(relevo, pipeline, signal);
  const { connector } = pipeline;
  const converter = new RecordConverter(relevo, pipeline, signal);
  async function* convert(range: DeliveredRange): AsyncIterable<ConvertedRecord[]> {
    for await (const records of readOffsetRangeAsSinkRecords(relevo, range, signal)) {
      const kept = records.filter(
        ({ topic, partition, offset }) => !refused.has([topic, partition, offset].join()),
      );
      yield await converter.convert(kept, (_, error) => {
        if (isFatalConnectorError(error)) throw error;
      });
    }
  }
  /** Each partition's first offset after the last truncation. The target has nothing older. */
  const starts = new Map<string, number>();
  const startOf = ({ topic, partition, from }: DeliveredRange): number =>
    Math.max(from, starts.get(`${topic}-${partition}`) ?? 0);
  const truncates = isTableSink(connector) && connector.tableOptions.onTruncate === 'apply';
  for (const range of truncates ? ranges : []) {
    let last: SinkRecord | undefined;
    for await (const rows of convert({ ...range, from: startOf(range) }))
      last = rows.findLast(converter.isTruncation)?.record ?? last;
    for (const [partition, offset] of last
      ? await findOffsetsAfterTableTruncate(last, { relevo, converter, signal })
      : [])
      starts.set(`${range.topic}-${partition}`, offset);
  }
  async function* read(range: DeliveredRange): AsyncIterable<readonly unknown[]> {
    for await (const rows of convert({ ...range, from: startOf(range) }))
      yield rows.filter((each) => !converter.isTruncation(each)).map(({ row }) => row);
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
      const [pipeline, ...place] = names.map((name) => headers[DEAD_LETTER_HEADER_PREFIX + name]);
      if (pipeline === id) places.add(place.join());
    }
  }
  return places;
}
