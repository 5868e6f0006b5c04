/** Turns records into the rows of a sink, through the transform. */
import type { Relevo } from '@relevo/client';
import { PIPELINE_POSITIONS_SUFFIX } from '@relevo/domain/pipeline-status';
import type { SinkRowChange } from '../changes.ts';
import type { SinkRecord } from '../connector.ts';
import { RefusedError } from '../errors.ts';
import type { SinkPipeline } from '../pipeline/pipeline.ts';
import { partitionRangesOf, readOffsetRangeAsSinkRecords } from '../read-topic.ts';
import { isTableSink } from '../table-sink.ts';
import { bufferOf } from '../values.ts';
import { decodeSchemaRecordsIfPossible, loadSchemaDecoderFor } from './schemas.ts';
import type { PipelineTask } from './task.ts';
import { PipelineTransformer } from './transformer.ts';

/** The file source's key is HOST:PATH. */
const FILE_KEY = /^([\w.-]+):(?:\/(?!\/)|[A-Za-z]:\\)/;
const ROWS_FILE = /\.(jsonl?|ndjson|csv|tsv|log)$/i;
const OPENING_BRACE = 0x7b;

export interface ConvertedRecord<Row = unknown> {
  readonly record: SinkRecord;
  readonly row: Row;
  /** Whether this is the tombstone after a Debezium delete event for the same key, and so need not be written. */
  readonly isRepeat?: boolean;
}

export class RecordConverter {
  readonly #relevo: Relevo;
  readonly #pipeline: SinkPipeline;
  readonly #signal: AbortSignal;
  readonly #isTable: boolean;
  readonly #task: PipelineTask | undefined;
  readonly #transformer: PipelineTransformer | undefined;
  #previous: ConvertedRecord<SinkRowChange> | undefined;

  constructor(relevo: Relevo, pipeline: SinkPipeline, signal: AbortSignal, task?: PipelineTask) {
    this.#task = task;
    this.#transformer = PipelineTransformer.of(pipeline, task?.finishing ?? signal, task?.activity);
    this.#relevo = relevo;
    this.#pipeline = pipeline;
    this.#signal = signal;
    this.#isTable = isTableSink(pipeline.connector);
  }

  readonly isChange = (_each: ConvertedRecord): _each is ConvertedRecord<SinkRowChange> =>
    this.#isTable;

  readonly isTruncation = (each: ConvertedRecord): boolean =>
    this.isChange(each) && each.row.op === 't';

  async convert(
    records: readonly SinkRecord[],
    onRefused: (record: SinkRecord, error: unknown) => void,
  ): Promise<ConvertedRecord[]> {
    return (await this.convertUntil(Infinity, records, onRefused)).rows;
  }

  /** Converts at least one record. If the transform is still busy at `endMs`, the others are returned as `rest`. */
  async convertUntil(
    endMs: number,
    records: readonly SinkRecord[],
    onRefused: (record: SinkRecord, error: unknown) => void,
  ): Promise<{ rows: ConvertedRecord[]; rest: SinkRecord[] }> {
    const [{ connector }, transformer] = [this.#pipeline, this.#transformer];
    const decode = await loadSchemaDecoderFor(this.#relevo.admin, this.#pipeline, records);
    const inputs = records.map(decode);
    const valid = inputs.filter((each): each is SinkRecord => !(each instanceof RefusedError));
    const fileKeys = this.#isTable ? await this.#fileKeys(valid) : new Set();
    const converted: ConvertedRecord[] = [];
    for (const [at, record] of records.entries()) {
      if (transformer !== undefined && at > 0 && performance.now() >= endMs)
        return { rows: converted, rest: records.slice(at) };
      try {
        const decoded = inputs[at] ?? record;
        if (decoded instanceof RefusedError) throw decoded;
        let input =
          transformer === undefined ? decoded : inputOf(decoded, await transformer.run(decoded));
        if (input === undefined) continue;
        // The file source gives all lines of a file the same key. Drop it, or they would overwrite
        // each other in one table row.
        if (fileKeys.size > 0 && fileKeys.has(keyText(input))) input = { ...input, key: null };
        const each = { record, row: connector.convert(input) };
        converted.push(this.isChange(each) ? this.#withDeletion(each) : each);
      } catch (error) {
        if (transformer?.isInterruption(error)) throw error;
        onRefused(record, error);
      }
    }
    return { rows: converted, rest: [] };
  }

  /** Applies the pipeline's `decode` setting to the records, but not the user's transform. */
  decoded(records: readonly SinkRecord[]): Promise<SinkRecord[]> {
    return decodeSchemaRecordsIfPossible(this.#relevo.admin, this.#pipeline, records);
  }

  /** Whether the record gets past the transform, and is not refused. */
  async keeps(record: SinkRecord): Promise<boolean> {
    const apart = new RecordConverter(this.#relevo, this.#pipeline, this.#signal, this.#task);
    return (await apart.convert([record], () => undefined)).length > 0;
  }

  /** If the first record read is a tombstone, reads the record before it, which may be its Debezium delete event. */
  async readRecordBeforeTombstone({ topic, partition, offset, value }: SinkRecord): Promise<void> {
    if (!this.#isTable || value !== null || this.#previous !== undefined) return;
    const range = (await partitionRangesOf(this.#relevo, topic)).find(
      (each) => each.partition === partition,
    );
    if (range === undefined || range.from >= offset) return;
    const behind = { ...range, from: offset - 1, until: offset };
    // Ignore conversion errors: `onError` dealt with them when this record was first processed.
    for await (const records of readOffsetRangeAsSinkRecords(this.#relevo, behind, this.#signal))
      await this.convert(records, () => undefined);
  }

  /** Replaces a tombstone with the Debezium delete event just before it, if both have the same key. */
  #withDeletion(each: ConvertedRecord<SinkRowChange>): ConvertedRecord<SinkRowChange> {
    const [previous, { record }] = [this.#previous, each.row];
    this.#previous = each;
    const isRepeat =
      record.value === null &&
      previous?.row.op === 'd' &&
      keyText(previous.row.record) === keyText(record);
    if (!isRepeat) return each;
    return { record: each.record, row: previous.row, isRepeat };
  }

  /** Returns the record keys that appear to come from Relevo's file source, whose keys have the form HOST:PATH. */
  async #fileKeys(records: readonly SinkRecord[]): Promise<Set<string>> {
    const keys = new Set<string>();
    let topics: readonly { topic: string }[] | undefined;
    const plain = records.filter(({ key }) => key !== null && key[0] !== OPENING_BRACE);
    for (const key of new Set(plain.map(keyText))) {
      const host = FILE_KEY.exec(key)?.[1];
      if (host === undefined) continue;
      const isOfHost = ({ topic }: { topic: string }): boolean =>
        topic.endsWith(`.${host}${PIPELINE_POSITIONS_SUFFIX}`);
      if (ROWS_FILE.test(key) || (topics ??= await this.#relevo.admin.listTopics()).some(isOfHost))
        keys.add(key);
    }
    return keys;
  }
}

const keyText = ({ key }: SinkRecord): string => bufferOf(key ?? '').toString('latin1');

function inputOf(
  record: SinkRecord,
  result: Awaited<ReturnType<PipelineTransformer['run']>>,
): SinkRecord | undefined {
  if (result === undefined) return undefined;
  const { key, value, timestamp } = result;
  const headers = result.headers.map(
    ([name, data]) => [name, data === null ? null : bufferOf(data)] as const,
  );
  return { ...record, key, value, timestamp, headers };
}
