/** A partition of a repartition topic. Its time is the least watermark of all tasks that write to it. */
import { NO_TIME, result } from '../operators/operator.ts';
import type { Event } from '../operators/operator.ts';
import { Input } from './input.ts';
import type { RawRecord, RecordSource } from './input.ts';
import { parseMetadata } from './partition-clock.ts';
import { decodeMessage } from './repartition-format.ts';
import type { StepNode } from './step-node.ts';

/** Committed as the metadata of the partition's offset. */
interface Stored {
  readonly time?: number;
  /** For each writer: how far it is ahead of `time`, and 1 if it has caught up. */
  readonly ahead?: readonly number[];
  readonly caughtUp?: string;
}

interface Writer {
  watermarkMs: number;
  isCaughtUp: boolean;
}

/** The default of `offset.metadata.max.bytes`. Beyond it, the writers' watermarks are learned again from their next records. */
const METADATA_LENGTH_MAX = 4_096;

export class RepartitionInput extends Input {
  readonly #writers: Writer[];
  readonly #isLoop: boolean;
  #timeMs: number;

  /** `isLoop`: the writers wait for this stage, so it must not wait for them. */
  constructor(source: RecordSource, node: StepNode, writers: number, isLoop: boolean) {
    super(source, node);
    const { time = NO_TIME, ahead = [], caughtUp = '' }: Stored = parseMetadata(source.metadata);
    this.#timeMs = time;
    this.#isLoop = isLoop;
    this.#writers = Array.from({ length: Math.max(writers, ahead.length) }, (_, index) => ({
      watermarkMs: time + (ahead[index] ?? 0),
      isCaughtUp: caughtUp[index] === '1',
    }));
  }

  get metadata(): string {
    const time = this.#timeMs;
    const caughtUp = this.#writers.map(({ isCaughtUp }) => Number(isCaughtUp)).join('');
    const text = JSON.stringify({
      time,
      caughtUp,
      ahead: this.#writers.map(({ watermarkMs }) => watermarkMs - time),
    } satisfies Stored);
    return text.length <= METADATA_LENGTH_MAX ? text : JSON.stringify({ time, caughtUp });
  }

  advanceTime(): void {
    this.node.emitWatermark(this.#timeMs);
  }

  override mayBring(timestamp: number): boolean {
    if (this.#isLoop) return false;
    return (
      super.mayBring(timestamp) ||
      this.#writers.some(({ isCaughtUp, watermarkMs }) => !isCaughtUp && watermarkMs <= timestamp)
    );
  }

  protected decode({ key: bytes, value: text, headers }: RawRecord): Event | undefined {
    const key = bytes?.toString() ?? null;
    let message;
    try {
      message = decodeMessage(text?.toString() ?? 'null');
    } catch (error) {
      this.node.failed(result(key, text?.toString(), 0), error);
      return undefined;
    }
    const watermarkMs = message[1];
    const writer = this.#raise(message[0], watermarkMs);
    if (message.length === 5) {
      return {
        key,
        value: message[4],
        timestamp: watermarkMs + message[2],
        headers,
        partitionTimeMs: watermarkMs + message[3],
        origin: undefined,
      };
    }
    writer.isCaughtUp = message[2];
    this.advanceTime();
    return undefined;
  }

  #raise(index: number, watermarkMs: number): Writer {
    const writers = this.#writers;
    let writer = writers[index];
    // Partitions were added to an input topic.
    for (; writer === undefined; writer = writers[index])
      writers.push({ watermarkMs: this.#timeMs, isCaughtUp: false });
    if (watermarkMs <= writer.watermarkMs) return writer;
    const wasLeast = writer.watermarkMs === this.#timeMs;
    writer.watermarkMs = watermarkMs;
    if (wasLeast)
      this.#timeMs = writers.reduce((least, each) => Math.min(least, each.watermarkMs), Infinity);
    return writer;
  }
}
