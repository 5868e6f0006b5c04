/**
 * Writes one partition to a sink, and commits the group's offset afterwards. A dead letter is stored before the target or
 * the group moves past its record, so a crash can repeat it, but not lose it.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Producer, Relevo } from '@relevo/client';
import type { CommittableOffset } from '@relevo/client/internal';
import type { SinkPartition, SinkRecord, SinkWriter } from '../connector.ts';
import { isRecordRefusedError } from '../errors.ts';
import type { SinkPipeline } from '../pipeline/pipeline.ts';
import { isTableSink } from '../table-sink.ts';
import { RecordConverter } from './conversion.ts';
import type { ConvertedRecord } from './conversion.ts';
import { deadLetterOf } from './dead-letters.ts';
import { PartitionToTableDeliverer } from './table-delivery.ts';
import type { PipelineTask } from './task.ts';
import { findSinkPosition, requireSinkNotTakenOver } from './sink-position.ts';

const BATCH_RECORDS = 2_000;
const BATCH_BYTES = 1024 * 1024;
const COMMIT_INTERVAL_MS = 1_000;
/** What a slow transform has finished after this time is written, so that the partition keeps moving. */
const TRANSFORM_SLICE_MS = 1_000;

interface Target {
  readonly from: SinkPartition;
  readonly writer: SinkWriter;
  readonly converter: RecordConverter;
  readonly table?: PartitionToTableDeliverer;
}

export class SinkTask {
  readonly #pipeline: SinkPipeline;
  readonly #task: PipelineTask;
  readonly #producer: Producer;
  readonly #relevo: Relevo;
  /** The offsets since the last commit whose records were dead-lettered, so that a retry does not send them again. */
  readonly #deadLetters = new Set<number>();
  /** The leader epoch at which we last verified that the topic has not been failed over or restored. */
  #checkedEpoch: number | undefined;
  /** The offset of a commit that has not succeeded. The task stays `retrying` until it has made up for it. */
  #uncommittedOffset: number | undefined;

  constructor(pipeline: SinkPipeline, task: PipelineTask, producer: Producer, relevo: Relevo) {
    this.#relevo = relevo;
    this.#pipeline = pipeline;
    this.#task = task;
    this.#producer = producer;
  }

  readonly attempt = async (signal: AbortSignal): Promise<void> => {
    const owned = this.#task.partition;
    const committed = owned.progress('').offset.offset;
    const deps = { pipeline: this.#pipeline, task: this.#task, admin: this.#relevo.admin };
    const from = await findSinkPosition(deps, signal);
    const { offset } = from;
    const { activity } = this.#task;
    this.#checkedEpoch = undefined;
    for (let isMoved = false; ;) {
      const target = await activity.track('open', offset, this.#open(from));
      try {
        requireSinkNotTakenOver(target.writer, from);
        // Opening may have created the table of offsets, by which other workers know this database.
        await activity.track('open', offset, this.#task.deps.guard.verifyDatabase());
        await activity.track('open', offset, target.table?.start());
        let start = target.writer.offset ?? offset;
        // The table has got nothing yet, and the user has moved the group past the log's lost start.
        if (target.table && start === 0 && offset > 0 && !owned.metadata && !isMoved)
          await activity.track('write', offset, target.table.write([], (start = offset)));
        if (isMoved || start !== committed) this.#task.deps.member.seek(owned, start);
        return await this.#copy(target, isMoved ? undefined : offset, signal);
      } catch (error) {
        const mayReopen = !this.#task.finishing.aborted && this.#task.deps.member.mayRead();
        isMoved = mayReopen && (await target.table?.hasStoredOffsetChanged()) === true;
        if (!isMoved) throw error;
      } finally {
        this.#task.isCommitDeferred = false;
        activity.unfinished.length = 0;
        await activity.track('close', undefined, target.writer.close?.()).catch(() => undefined);
      }
    }
  };

  async #open(from: SinkPartition): Promise<Target> {
    const [relevo, pipeline, task] = [this.#relevo, this.#pipeline, this.#task];
    const { connector } = pipeline;
    const newConverter = (): RecordConverter =>
      new RecordConverter(relevo, pipeline, from.signal, task);
    const converter = newConverter();
    if (!isTableSink(connector)) return { from, converter, writer: await connector.open(from) };
    const writer = await connector.open(from);
    const table = new PartitionToTableDeliverer(connector.tableOptions, {
      relevo,
      pipeline,
      task,
      writer,
      converter,
      convert: async (records) =>
        (await this.#convert(newConverter(), records, Infinity)).rows.filter(converter.isChange),
      refuse: (record, error) => this.#sendDeadLetter(record, error),
    });
    return { from, converter, writer, table };
  }

  async #copy(target: Target, start: number | undefined, signal: AbortSignal): Promise<void> {
    const { writer, table } = target;
    const task = this.#task;
    const { partition, report, finishing, activity } = task;
    let taken: readonly SinkRecord[] = [];
    let written = partition.progress('');
    let committed = { offset: start, atMs: performance.now() };
    const commit = async (): Promise<void> => {
      const { offset } = written.offset;
      if (offset !== committed.offset && !signal.aborted) await this.#commit(target, written);
      if (this.#uncommittedOffset !== undefined && offset >= this.#uncommittedOffset)
        this.#uncommittedOffset = undefined;
      committed = { offset, atMs: performance.now() };
    };
    while (!finishing.aborted) {
      const mayRead = task.deps.member.mayRead();
      if (mayRead && taken.length === 0) taken = this.#take();
      const reached = partition.progress('');
      if (!reached.isValid()) throw new Error('the partition was lost');
      const isIdle = reached.offset.offset === written.offset.offset;
      const isCaughtUp = isIdle && partition.lag === 0;
      if (isIdle || !mayRead) await task.idle();
      else {
        const batch = (activity.unfinished[0] ??= {
          records: taken.length,
          sinceMs: performance.now(),
        });
        taken = await this.#deliver(target, taken, reached.offset).catch(async (error: unknown) => {
          // Commit the progress so far, or a flaky target would get the same records for ever.
          if (writer.checkpoint === undefined) await commit();
          throw error;
        });
        written = taken[0] === undefined ? reached : partition.progress('', taken[0].offset);
        batch.records = taken.length;
        if (taken.length === 0) activity.unfinished.length = 0;
        await nextTurn();
      }
      const isOwed = written.offset.offset >= (this.#uncommittedOffset ?? Infinity);
      if (isOwed || (writer.isDue?.() ?? performance.now() - committed.atMs >= COMMIT_INTERVAL_MS))
        await commit();
      task.isCommitDeferred =
        writer.isDue !== undefined && written.offset.offset !== committed.offset;
      if (table !== undefined) await activity.track('write', undefined, table.poll());
      if (isCaughtUp && this.#uncommittedOffset === undefined) report.state = 'running';
      const deferred = table?.deferredCount ? `, ${table.deferredCount} deferred` : '';
      report.position = `offset ${committed.offset ?? written.offset.offset}${deferred}`;
    }
    await commit();
  }

  async #commit({ from, writer }: Target, written: CommittableOffset): Promise<void> {
    const { activity, deps } = this.#task;
    this.#uncommittedOffset = written.offset.offset;
    const checkpoint = (await activity.track('checkpoint', undefined, writer.checkpoint?.())) ?? '';
    const metadata = `${from.topicId} ${checkpoint}`;
    const progress = { ...written, offset: { ...written.offset, metadata } };
    await activity.track('commit', undefined, deps.committer.commit(progress));
    await activity.track('committed', undefined, writer.committed?.(checkpoint));
    for (const offset of this.#deadLetters)
      if (offset < written.offset.offset) this.#deadLetters.delete(offset);
    this.#task.succeeded();
  }

  #take(): SinkRecord[] {
    const owned = this.#task.partition;
    const { topic, partition } = owned;
    const { batchRecords = BATCH_RECORDS } = this.#pipeline.connector;
    const records: SinkRecord[] = [];
    for (let bytes = 0; records.length < batchRecords && bytes < BATCH_BYTES; owned.advance()) {
      const view = owned.peek();
      if (view === undefined) break;
      const { offset, timestamp, key, value, headers } = view;
      records.push({ topic, partition, offset, timestamp, key, value, headers });
      bytes += (key?.length ?? 0) + (value?.length ?? 0);
    }
    return records;
  }

  /** Writes the records, or the first of them. Returns the rest. */
  async #deliver(
    target: Target,
    records: readonly SinkRecord[],
    { offset: nextOffset, leaderEpoch = -1 }: CommittableOffset['offset'],
  ): Promise<SinkRecord[]> {
    const { from, converter, table } = target;
    if (leaderEpoch !== this.#checkedEpoch) await this.#checkTimeline(from);
    this.#checkedEpoch = leaderEpoch;
    if (records[0] !== undefined) await converter.readRecordBeforeTombstone(records[0]);
    const { rows, rest } = await this.#convert(converter, records, TRANSFORM_SLICE_MS);
    let start = 0;
    for (const [at, each] of rows.entries()) {
      if (!converter.isTruncation(each)) continue;
      await this.#write(target, rows.slice(start, at), each.record.offset);
      await this.#task.activity.track('write', each.record.offset, table?.truncate(each.record));
      start = at + 1;
    }
    await this.#write(target, rows.slice(start), rest[0]?.offset ?? nextOffset);
    return rest;
  }

  /** Throws if the topic was failed over or restored while we read it. Call it when the leader epoch changes. */
  async #checkTimeline({ topic, topicId, signal }: SinkPartition): Promise<void> {
    const { timeline } = await this.#relevo.admin.describeTopic(topic, { signal });
    if (timeline.id === topicId) return;
    this.#deadLetters.clear();
    throw new Error(`"${topic}" has changed its timeline`);
  }

  async #convert(
    converter: RecordConverter,
    records: readonly SinkRecord[],
    limitMs: number,
  ): ReturnType<RecordConverter['convertUntil']> {
    const refused: [SinkRecord, unknown][] = [];
    const endMs = performance.now() + limitMs;
    const converted = await converter.convertUntil(endMs, records, (...each) => refused.push(each));
    await Promise.all(refused.map((refusal) => this.#sendDeadLetter(...refusal)));
    return converted;
  }

  async #write(
    target: Target,
    rows: readonly ConvertedRecord[],
    nextOffset: number,
  ): Promise<void> {
    const { writer, converter, table } = target;
    try {
      const writing =
        table === undefined
          ? writer.write(
              rows.map(({ row }) => row),
              nextOffset,
            )
          : table.write(
              rows.filter(converter.isChange).filter(({ isRepeat }) => !isRepeat),
              nextOffset,
            );
      await this.#task.activity.track('write', rows[0]?.record.offset, writing);
      this.#task.report.records += rows.length;
    } catch (error) {
      const half = rows.length >> 1;
      const middle = rows[half]?.record;
      if (!isRecordRefusedError(error) || middle === undefined) throw error;
      if (half === 0) await this.#sendDeadLetter(middle, error);
      else await this.#write(target, rows.slice(0, half), middle.offset);
      await this.#write(target, rows.slice(Math.max(half, 1)), nextOffset);
    }
  }

  async #sendDeadLetter(record: SinkRecord, error: unknown): Promise<void> {
    // Avoid sending a dead letter twice. We track that only for our own partition, although a retry
    // after a constraint violation can also involve records of other partitions.
    const isOwn = record.partition === this.#task.partition.partition;
    if (isOwn && this.#deadLetters.has(record.offset)) return;
    const sending = this.#producer.send(deadLetterOf(this.#pipeline, record, error));
    await this.#task.activity.track('commit', isOwn ? record.offset : undefined, sending);
    if (isOwn) this.#deadLetters.add(record.offset);
    this.#task.report.deadLetters++;
  }
}
