/** Writes records that cannot be processed to another topic, with headers that say where they come from and why. */
import type { Buffer } from 'node:buffer';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { RelevoError, toRelevoError } from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import type { PendingCallLabel } from '../health/hanging-call-tracker.ts';
import { Accumulator } from '../producer/accumulator.ts';
import type { AccumulatorDeps } from '../producer/accumulator.ts';
import { CoarseClock } from '../producer/coarse-clock.ts';
import { RecordPreparer } from '../producer/prepared-record.ts';
import { producerSettings } from '../producer/producer-options.ts';
import type { ProducerRecord } from '../producer/producer-options.ts';

/** A record for the dead-letter topic: its raw content, its origin, and the error. */
export interface DeadLetter extends TopicPartition {
  readonly offset: number;
  /** Ms since 1970 UTC. */
  readonly timestamp: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly (readonly [name: string, value: Uint8Array | null])[];
  readonly error: string;
  /** The consumer group that gave up on the record, and how many times its handler had tried. */
  readonly handling?: { readonly group: string; readonly attempts: number } | undefined;
}

/** One day, the maximum, so that writing a dead letter outlasts a cluster outage instead of failing the consumer. */
const DELIVERY_TIMEOUT_MS = 86_400_000;
const LOOKUP_TIMEOUT_MS = 10_000;
const SETTINGS = {
  ...producerSettings({
    deliveryTimeoutMs: DELIVERY_TIMEOUT_MS,
    maxRecordBytes: BATCH_BYTES_MAX,
    lingerMs: 0,
  }),
  compressesOversized: () => true,
};

/** How health checks name a dead letter that the cluster has not acknowledged. */
export const DEAD_LETTER_HEALTH_CHECK_LABEL: PendingCallLabel = {
  call: 'the write of a dead letter',
  cause: 'unavailable',
};

export class DeadLetterWriter {
  readonly #deps: AccumulatorDeps;
  #accumulator: Accumulator | undefined;
  readonly #preparer: RecordPreparer<Uint8Array | null, Uint8Array | null>;

  constructor(deps: AccumulatorDeps) {
    this.#deps = deps;
    this.#preparer = new RecordPreparer(new CoarseClock(deps.ports.clock), {});
  }

  /** Resolves when the record is in the topic. */
  async write(letter: DeadLetter, deadLetterTopic: string): Promise<void> {
    const accumulator = (this.#accumulator ??= new Accumulator({ settings: SETTINGS }, this.#deps));
    try {
      const record = this.#preparer.prepare(deadLetterRecord(letter, deadLetterTopic));
      await new Promise((resolve, reject) =>
        accumulator.submit(record, { resolve, reject, timestamp: 0 }),
      );
    } catch (error) {
      const { topic, partition, offset } = letter;
      const what = `${topic}-${partition}: could not write the record at offset ${offset} to the dead-letter topic`;
      const cause = toRelevoError(what, error);
      throw new RelevoError(cause.code, `${what}: ${cause.message}`, { cause });
    }
  }

  /** Closes the internal producer. The next `write` creates a new one. */
  close(): void {
    void this.#accumulator?.close(0);
    this.#accumulator = undefined;
  }
}

/** Warns at startup if the dead-letter topic is missing. That is no error, because it may still be created. */
export function warnIfNoDeadLetterTopic(
  deadLetterTopic: string,
  { metadata, ports }: AccumulatorDeps,
): void {
  metadata
    .waitForTopic(deadLetterTopic, { timeoutMs: LOOKUP_TIMEOUT_MS })
    .catch((error: unknown) => {
      const { code, message: why } = toRelevoError('looking for it', error);
      if (code === 'CLOSED') return;
      const event =
        'cannot find the dead-letter topic: without it, a record that fails stops this reader';
      ports.logger.warn(event, { deadLetterTopic, why });
    });
}

/** Builds the dead letter. Its timestamp is the time of the failure. */
export function deadLetterRecord(
  letter: DeadLetter,
  topic: string,
): ProducerRecord<Uint8Array | null, Uint8Array | null> {
  const { key, value, headers } = letter;
  return { topic, key, value, headers: [...headers, ...deadLetterHeaders(letter)] };
}

export function deadLetterHeaders(letter: DeadLetter): (readonly [string, string])[] {
  const { topic, partition, offset, timestamp, error, handling } = letter;
  const origin: (readonly [string, string])[] = [
    ['dead-letter.topic', topic],
    ['dead-letter.partition', String(partition)],
    ['dead-letter.offset', String(offset)],
    ['dead-letter.timestamp', String(timestamp)],
    ['dead-letter.error', error],
  ];
  if (handling !== undefined) {
    origin.push(['dead-letter.group', handling.group]);
    origin.push(['dead-letter.attempts', String(handling.attempts)]);
  }
  return origin;
}
