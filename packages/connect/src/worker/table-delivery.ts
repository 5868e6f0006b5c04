/**
 * Writes one partition to a table, and coordinates truncations and constraints with other
 * partitions.
 *
 * The task that reads a truncate event empties the table, and sets every partition's offset to its
 * first record after the truncation. So a partition that was ahead writes its newer rows again, and
 * one that was behind skips its older rows.
 *
 * Records that violate a constraint are retried, since a record in another partition may resolve
 * the conflict. We give up after `conflictTimeout` without progress, once all partitions have
 * caught up.
 */
import { RelevoError } from '@relevo/client';
import type { Relevo } from '@relevo/client';
import { asDebeziumEnvelope } from '../changes.ts';
import type { SinkRowChange } from '../changes.ts';
import type { SinkRecord } from '../connector.ts';
import { FatalError } from '../errors.ts';
import type { SinkPipeline } from '../pipeline/pipeline.ts';
import { describePipeline } from '../status.ts';
import { ConflictError } from '../table-sink.ts';
import type { TableSinkOptions, TableWriter } from '../table-sink.ts';
import { decode } from '../values.ts';
import type { ConvertedRecord, RecordConverter } from './conversion.ts';
import { DeferredRecords } from './deferred-records.ts';
import type { DeferredRecord, DeferredRecordsDeps } from './deferred-records.ts';
import type { PipelineTask } from './task.ts';
import { findOffsetsAfterTableTruncate, sharedTableTruncateError } from './truncation.ts';

const POLL_MS = 250;
/** After retrying records that violated a constraint, pause for this many times as long as the retry took. */
const PAUSE_FACTOR = 3;
/** While a partition lags, it writes this many batches between retries of records that violated a constraint. */
const READ_AHEAD_BATCHES = 8;

interface Deps extends Pick<DeferredRecordsDeps, 'convert' | 'refuse'> {
  readonly relevo: Relevo;
  readonly pipeline: SinkPipeline;
  readonly task: PipelineTask;
  readonly converter: RecordConverter;
  readonly writer: TableWriter;
}

/** A timer for giving up on records that violate a constraint. It covers `count` records, all below offset `until`. */
interface Wait {
  readonly until: number;
  readonly count: number;
  readonly endMs: number;
  ends?: readonly { readonly partition: number; readonly offset: number }[];
}

export class PartitionToTableDeliverer {
  readonly #options: TableSinkOptions;
  readonly #deps: Deps;
  readonly #deferred: DeferredRecords | undefined;
  #offset: number;
  #nextPollMs = 0;
  #skippedPolls = 0;
  #wait: Wait | undefined;

  constructor(options: TableSinkOptions, deps: Deps) {
    const { writer, task } = deps;
    this.#options = options;
    this.#deps = deps;
    this.#offset = writer.offset;
    this.#deferred =
      writer.deferred &&
      new DeferredRecords(task.partition.partition, {
        ...deps,
        store: writer.deferred,
        signal: task.finishing,
      });
  }

  get deferredCount(): number {
    return this.#deferred?.own.length ?? 0;
  }

  async start(): Promise<void> {
    await this.#deferred?.load();
  }

  async write(batch: readonly ConvertedRecord<SinkRowChange>[], nextOffset: number): Promise<void> {
    if (this.#deferred !== undefined) await this.#deferred.write(batch, nextOffset);
    else
      await this.#deps.writer.write(
        batch.map(({ row }) => row),
        nextOffset,
      );
    this.#offset = nextOffset;
  }

  async truncate(record: SinkRecord): Promise<void> {
    const { pipeline, task, writer } = this.#deps;
    const { onTruncate, hasTablePerTopic, conflictTimeoutMs = 0 } = this.#options;
    if (onTruncate === 'ignore') return;
    if (pipeline.topics.length > 1 && !hasTablePerTopic)
      throw sharedTableTruncateError(record.topic);
    const offsets = await findOffsetsAfterTableTruncate(record, {
      ...this.#deps,
      signal: task.finishing,
    });
    const endMs = performance.now() + conflictTimeoutMs;
    const unlessOverdue = (error: unknown): false => {
      if (!(error instanceof ConflictError)) throw error;
      if (performance.now() < endMs) return false;
      throw new FatalError(`the target cannot be emptied: ${error.message}`);
    };
    while (!(await writer.truncate(offsets).catch(unlessOverdue))) {
      task.finishing.throwIfAborted();
      await task.idle();
    }
    this.#offset = record.offset + 1;
    await this.#deferred?.load();
  }

  /** Whether another partition's task has emptied the table, and so changed our offset stored in the target. */
  async hasStoredOffsetChanged(): Promise<boolean> {
    if (this.#options.onTruncate !== 'apply') return false;
    const { writer, task } = this.#deps;
    return (await writer.storedOffsets()).get(task.partition.partition) !== this.#offset;
  }

  /** Retries the records that violated a constraint, if due. Throws if another task has changed our stored offset. */
  async poll(): Promise<void> {
    const startedMs = performance.now();
    if (startedMs < this.#nextPollMs) return;
    if (this.#deps.task.partition.lag !== 0 && this.#skippedPolls++ < READ_AHEAD_BATCHES) return;
    this.#skippedPolls = 0;
    if (await this.hasStoredOffsetChanged())
      throw new Error('another worker has moved the partition');
    if (this.#deferred !== undefined && this.deferredCount > 0) await this.#retry(this.#deferred);
    const spentMs = this.deferredCount > 0 ? performance.now() - startedMs : 0;
    const pauseMs = Math.max(POLL_MS, PAUSE_FACTOR * spentMs);
    // Add jitter, so that the retries of different workers do not keep colliding.
    this.#nextPollMs = performance.now() + pauseMs * (0.5 + Math.random());
  }

  async #retry(deferred: DeferredRecords): Promise<void> {
    const before = (until: number): DeferredRecord[] =>
      deferred.own.filter(({ record }) => record.offset < until);
    const wait = this.#wait;
    const isOver = wait !== undefined && (await this.#isOver(wait));
    if (!(await deferred.retry(isOver ? Infinity : undefined))) return;
    const left = before(wait?.until ?? 0);
    if (left[0] !== undefined && left.length === wait?.count) {
      if (!isOver) return;
      if (!(await this.#isSourceBehind(left[0].record))) return deferred.giveUp(left);
    }
    const until = wait !== undefined && left.length > 0 ? wait.until : this.#offset;
    const endMs = performance.now() + (this.#options.conflictTimeoutMs ?? 0);
    this.#wait = { until, count: before(until).length, endMs };
  }

  async #isOver(wait: Wait): Promise<boolean> {
    const { relevo, task, writer } = this.#deps;
    if (performance.now() < wait.endMs) return false;
    wait.ends ??= await relevo.admin.listOffsets({ topic: task.partition.topic });
    const stored = await writer.storedOffsets();
    return wait.ends.every(({ partition, offset }) => offset <= (stored.get(partition) ?? 0));
  }

  /** Whether the source pipeline that produced this record is still copying tables, is interrupted, or lags. */
  async #isSourceBehind(record: SinkRecord): Promise<boolean> {
    const { relevo, pipeline, converter } = this.#deps;
    const [{ value, timestamp } = record] = await converter.decoded([record]);
    const name = asDebeziumEnvelope(decode(value))?.source['name'];
    if (typeof name !== 'string' || !/^[\w.-]{1,200}$/.test(name)) return false;
    const status = await describePipeline(relevo, name).catch((error: unknown) => {
      if (!(error instanceof RelevoError && error.code.endsWith('AUTHORIZATION_FAILED')))
        throw error;
    });
    if (status?.tasks[0]?.direction !== 'source') return false;
    const { state, progress, lag } = status;
    const isBehind =
      ['lost', 'retrying', 'stalled'].includes(state) ||
      (progress !== undefined && (state === 'running' || progress.done < progress.total)) ||
      (lag?.unit === 'ms' && Date.now() - lag.amount < timestamp);
    if (isBehind)
      pipeline.logger.warn(
        'records that break a constraint wait until their source has caught up',
        { source: name },
      );
    return isBehind;
  }
}
