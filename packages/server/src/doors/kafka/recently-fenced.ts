/**
 * Brokers that Metadata still lists for a while, although they are fenced and lead nothing.
 *
 * librdkafka (from 2.10 on) stops dialling a broker that is missing from Metadata, but keeps it as the coordinator of a
 * group. It looks for a new coordinator only when dialling fails, so `send_offsets_to_transaction` then waits for ever.
 */
import type { Clock } from '@relevo/base/ports';
import type { MetadataPublisher } from '../../metadata/metadata-publisher.ts';

/** Kafka lists a dead broker for as long: its default `broker.session.timeout.ms`. */
const LISTED_MS = 9_000;

export interface RecentlyFencedDeps {
  readonly clock: Clock;
  readonly publisher: Pick<MetadataPublisher, 'subscribe'>;
}

export class RecentlyFenced {
  readonly #clock: Clock;
  /** On the monotonic clock, by broker id. */
  readonly #fencedMs = new Map<number, number>();

  constructor({ clock, publisher }: RecentlyFencedDeps) {
    this.#clock = clock;
    publisher.subscribe(({ brokers }) => {
      for (const { before, after } of brokers) {
        if (before?.fenced === false && after.fenced)
          this.#fencedMs.set(after.id, clock.monotonicMs());
      }
    });
  }

  has(id: number): boolean {
    return this.#clock.monotonicMs() - (this.#fencedMs.get(id) ?? -Infinity) < LISTED_MS;
  }
}
