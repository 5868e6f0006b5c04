/**
 * Writes one partition to a sink, and commits the group's offset afterwards. A dead letter is stored before the target or
 * the group moves past its record, so a crash can repeat it, but not lose it.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Producer } from '@relevo/client';
import type { Progress } from '@relevo/client/processor/owned-partition';
import type { SinkRecord, SinkWriter } from '../connector.ts';
import { isRefusal } from '../errors.ts';
import type { SinkPipeline } from '../pipeline/pipeline.ts';
import { transformed } from '../pipeline/user-code.ts';
import { bufferOf } from '../values.ts';
import { deadLetterOf } from './dead-letters.ts';
import type { Task } from './task.ts';

const BATCH_RECORDS = 2_000;
const BATCH_BYTES = 1024 * 1024;
const COMMIT_INTERVAL_MS = 1_000;

export interface Converted {
  readonly record: SinkRecord;
  readonly row: unknown;
}

/** The rows of the records that the transform keeps. */
export async function convertAll(
  { connector, transform }: SinkPipeline,
  records: readonly SinkRecord[],
  onRefused: (record: SinkRecord, error: unknown) => void,
): Promise<Converted[]> {
  const converted: Converted[] = [];
  for (const record of records) {
    try {
      let input = record;
      if (transform !== undefined) {
        const result = await transformed(transform, record);
        if (result === undefined) continue;
        const headers = result.headers.map(
          ([name, value]) => [name, value === null ? null : bufferOf(value)] as const,
        );
        input = {
          ...record,
          key: result.key,
          value: result.value,
          timestamp: result.timestamp,
          headers,
        };
      }
      converted.push({ record, row: connector.convert(input) });
    } catch (error) {
      onRefused(record, error);
    }
  }
  return converted;
}

export class SinkTask {
  readonly #pipeline: SinkPipeline;
  readonly #task: Task;
  readonly #producer: Producer;
  /** The uncommitted offsets that have a dead letter, so that retries do not repeat it. */
  readonly #deadLetters = new Set<number>();

  constructor(pipeline: SinkPipeline, task: Task, producer: Producer) {
    this.#pipeline = pipeline;
    this.#task = task;
    this.#producer = producer;
  }

  readonly attempt = async (signal: AbortSignal): Promise<void> => {
    const owned = this.#task.partition;
    const { topic, topicId, partition, offset: committed } = owned.progress('').offset;
    // An offset that never expires can outlive its topic, if that is deleted and created again at once.
    const [, committedId = topicId, stored = ''] =
      /^(\S{22}) (.*)/s.exec(owned.metadata ?? '') ?? [];
    const [offset, checkpoint] = committedId === topicId ? [committed, stored] : [0, ''];
    const writer = await this.#pipeline.connector.open({
      topic,
      topicId,
      partition,
      offset,
      checkpoint,
      signal,
    });
    try {
      const start = writer.offset ?? offset;
      if (start !== committed) this.#task.deps.member.seek(owned, start);
      await this.#copy(writer, offset, signal);
    } finally {
      await writer.close?.().catch(() => undefined);
    }
  };

  async #copy(writer: SinkWriter, start: number, signal: AbortSignal): Promise<void> {
    const task = this.#task;
    const { partition, report, finishing } = task;
    let written = partition.progress('');
    let committed = { offset: start, atMs: Date.now() };
    const commit = async (): Promise<void> => {
      const { offset } = written.offset;
      if (offset !== committed.offset && !signal.aborted) await this.#commit(writer, written);
      committed = { offset, atMs: Date.now() };
    };
    while (!finishing.aborted) {
      const records = task.deps.member.mayRead() ? this.#take() : [];
      const reached = partition.progress('');
      if (!reached.isValid()) throw new Error('the partition was lost');
      if (reached.offset.offset === written.offset.offset) {
        if (partition.lag === 0) report.state = 'running';
        await task.idle();
      } else {
        await this.#deliver(writer, records, reached.offset.offset).catch(
          async (error: unknown) => {
            // Otherwise a target that fails often would get the same records for ever.
            if (writer.checkpoint === undefined) await commit();
            throw error;
          },
        );
        written = reached;
        await nextTurn();
      }
      if (writer.isDue?.() ?? Date.now() - committed.atMs >= COMMIT_INTERVAL_MS) await commit();
      report.position = `offset ${committed.offset}`;
    }
    await commit();
  }

  async #commit(writer: SinkWriter, written: Progress): Promise<void> {
    const checkpoint = (await writer.checkpoint?.()) ?? '';
    const metadata = `${written.offset.topicId} ${checkpoint}`;
    await this.#task.deps.committer.commit({ ...written, offset: { ...written.offset, metadata } });
    await writer.committed?.(checkpoint);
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

  async #deliver(
    writer: SinkWriter,
    records: readonly SinkRecord[],
    nextOffset: number,
  ): Promise<void> {
    const refused: [SinkRecord, unknown][] = [];
    const rows = await convertAll(this.#pipeline, records, (...refusal) => refused.push(refusal));
    await Promise.all(refused.map((refusal) => this.#refuse(...refusal)));
    await this.#write(writer, rows, nextOffset);
  }

  async #write(writer: SinkWriter, rows: readonly Converted[], nextOffset: number): Promise<void> {
    try {
      await writer.write(
        rows.map(({ row }) => row),
        nextOffset,
      );
      this.#task.report.records += rows.length;
    } catch (error) {
      const half = rows.length >> 1;
      const middle = rows[half]?.record;
      if (!isRefusal(error) || middle === undefined) throw error;
      if (half === 0) await this.#refuse(middle, error);
      else await this.#write(writer, rows.slice(0, half), middle.offset);
      await this.#write(writer, rows.slice(Math.max(half, 1)), nextOffset);
    }
  }

  async #refuse(record: SinkRecord, error: unknown): Promise<void> {
    if (this.#deadLetters.has(record.offset)) return;
    await this.#producer.send(deadLetterOf(this.#pipeline, record, error));
    this.#deadLetters.add(record.offset);
    this.#task.report.deadLetters++;
  }
}
