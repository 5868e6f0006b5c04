/** Prepares a source's records for producing: applies the transform, schemas and `onError`, and creates topics. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { isTopicName } from '@relevo/base/topic-name';
import type { Admin } from '@relevo/client';
import { RecordPreparer, checkedRecordSize, partitionForKey } from '@relevo/client/internal';
import type { PreparedRecord } from '@relevo/client/internal';
import type { SourceRecord } from '../connector.ts';
import { FatalError, RefusedError } from '../errors.ts';
import type { SourcePipeline } from '../pipeline/pipeline.ts';
import type { PipelineKeyOrValue, PipelineRecord } from '../pipeline/user-code.ts';
import { bufferOf } from '../values.ts';
import { deadLetterOf } from './dead-letters.ts';
import type { PinnedKeyPartitionCounts } from './key-partitions.ts';
import { SourceRecordSchemaEncoder } from './schemas.ts';
import { ensureTopic } from './topics.ts';
import type { TopicShapeAndWriteLimits } from './topics.ts';
import type { PipelineTransformer } from './transformer.ts';

interface OutputTopic extends TopicShapeAndWriteLimits {
  /** The count of partitions that keys are spread over. */
  readonly keyPartitions: number;
}

const PREPARER = new RecordPreparer<PipelineKeyOrValue, PipelineKeyOrValue>(
  { nowMs: Date.now },
  {},
);

/** Fills in the defaults of a source's record. Throws if the source has set the record's `error`. */
export function withRecordDefaults(
  pipeline: SourcePipeline,
  record: SourceRecord,
  nowMs: number,
): PipelineRecord<PipelineKeyOrValue, PipelineKeyOrValue> {
  const { key = null, value, headers = [], timestamp = nowMs, error } = record;
  if (error !== undefined) throw new Error(error);
  const topic = pipeline.topic ?? record.topic ?? pipeline.name;
  return {
    topic,
    key,
    value,
    headers,
    timestamp: timestamp instanceof Date ? timestamp.getTime() : timestamp,
  };
}

export class SourceRecordPreparer {
  readonly #pipeline: SourcePipeline;
  readonly #admin: Admin;
  readonly #encoder: SourceRecordSchemaEncoder;
  readonly #transformer: PipelineTransformer | undefined;
  readonly #topics = new Map<string, OutputTopic>();
  readonly #keys: PinnedKeyPartitionCounts;

  constructor(
    pipeline: SourcePipeline,
    admin: Admin,
    transformer: PipelineTransformer | undefined,
    keys: PinnedKeyPartitionCounts,
  ) {
    this.#keys = keys;
    this.#transformer = transformer;
    this.#pipeline = pipeline;
    this.#admin = admin;
    this.#encoder = new SourceRecordSchemaEncoder(pipeline, admin);
  }

  async prepare(records: readonly SourceRecord[]): Promise<PreparedRecord[]> {
    const transformer = this.#transformer;
    const nowMs = Date.now();
    const output: PreparedRecord[] = [];
    for (const record of records) {
      let prepared: PreparedRecord;
      try {
        const given = withRecordDefaults(this.#pipeline, record, nowMs);
        const result = transformer === undefined ? given : await transformer.run(given);
        if (result === undefined) continue;
        const datedMs = record.timestamp instanceof Date ? given.timestamp : undefined;
        prepared = PREPARER.prepare(result, undefined, datedMs);
      } catch (error) {
        if (transformer?.isInterruption(error)) throw error;
        output.push(this.#deadLetter(record, error));
        continue;
      }
      const partitionKey = partitionKeyOf(record, prepared);
      const rules = this.#topics.get(prepared.topic) ?? (await this.#create(prepared.topic));
      const encoded =
        rules &&
        (this.#encoder.cached(prepared, output) ?? (await this.#encoder.load(prepared, output)));
      if (encoded instanceof RefusedError) {
        output.push(this.#deadLetter(record, encoded));
        continue;
      }
      prepared = encoded ?? prepared;
      if (rules?.needsKey && prepared.key === null)
        prepared = { ...prepared, key: record.compactionKey ?? null };
      const problem = rules
        ? problemOf(prepared, rules)
        : `${JSON.stringify(prepared.topic)} is not a topic name`;
      const key = partitionKey ?? prepared.key;
      if (rules && key !== null && prepared.partition === undefined)
        prepared = { ...prepared, partition: partitionForKey(key, rules.keyPartitions) };
      output.push(problem === undefined ? prepared : this.#deadLetter(record, problem));
    }
    return output;
  }

  async #create(topic: string): Promise<OutputTopic | undefined> {
    if (!isTopicName(topic) || topic.startsWith('__')) return undefined;
    const rules = await ensureTopic(this.#admin, topic, this.#pipeline.partitions);
    const output = { ...rules, keyPartitions: await this.#keys.countFor(topic, rules) };
    this.#topics.set(topic, output);
    return output;
  }

  #deadLetter(record: SourceRecord, error: unknown): PreparedRecord {
    const letter = deadLetterOf(this.#pipeline, record, error);
    try {
      return checkedRecordSize(PREPARER.prepare(letter), undefined, BATCH_BYTES_MAX);
    } catch {
      const why = this.#pipeline.logger.describe(error);
      throw new FatalError(
        `a refused record cannot be a dead letter either: ${why}. Change or drop it with a transform`,
      );
    }
  }
}

/** Returns the record's `partitionKey`, unless the transform has changed its key. */
function partitionKeyOf(
  { key, partitionKey }: SourceRecord,
  transformed: PreparedRecord,
): string | undefined {
  if (partitionKey === undefined) return undefined;
  return bufferOf(key ?? '').equals(bufferOf(transformed.key ?? '')) ? partitionKey : undefined;
}

function problemOf(
  record: PreparedRecord,
  { bytesMax, needsKey }: TopicShapeAndWriteLimits,
): string | undefined {
  if (needsKey && record.key === null) return `it has no key, but "${record.topic}" is compacted`;
  try {
    checkedRecordSize(record, undefined, bytesMax);
    return undefined;
  } catch {
    return `it is larger than the ${bytesMax} bytes that "${record.topic}" takes (max.message.bytes)`;
  }
}
