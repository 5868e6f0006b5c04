/**
 * Wakes librdkafka (from 2.10 on) when it hangs in `send_offsets_to_transaction`.
 *
 * It stops dialling a broker that is missing from Metadata, but keeps it as the coordinator of a
 * group. It looks for another only when one of its connections changes state. So the transaction's
 * coordinator closes the connection of a producer that has named a group and then stays silent.
 * Every client dials again, and its transaction stays open.
 */
import type { Clock } from '@relevo/base/ports';
import type { KafkaCall } from './api.ts';

/** librdkafka looks again only after it has waited for a second. */
const SILENCE_MS = 2_000;
/** librdkafka forgets a coordinator that it has not used for so long. */
const COORDINATOR_CACHE_MS = 15 * 60_000;

export class StalledProducers {
  readonly #clock: Clock;
  /** A broker that starts may have missed a fencing. */
  #fencedMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#fencedMs = clock.monotonicMs();
  }

  brokerFenced(): void {
    this.#fencedMs = this.#clock.monotonicMs();
  }

  /** Call when AddOffsetsToTxn is answered. librdkafka sends only version 0. */
  watch({ client, version }: KafkaCall): void {
    if (version > 0 || client.onlyBroker !== undefined) return;
    client.onSilence(SILENCE_MS, () => {
      if (this.#clock.monotonicMs() - this.#fencedMs < COORDINATOR_CACHE_MS) client.close();
    });
  }
}
