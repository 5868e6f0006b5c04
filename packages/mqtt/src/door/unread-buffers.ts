/**
 * Counts the bytes that wait to be sent to slow MQTT subscribers against the broker's memory limit
 * for fetches. A payload buffer that several subscribers share is counted only once.
 */
import type { PartialRequestHolder } from '@relevo/base/partial-request-budget';
import type { MemoryReservation, MemoryPool } from '@relevo/services/core/memory-pool';

export class MqttSendBufferAccounting {
  readonly #pool: MemoryPool;
  readonly #parts = new Map<
    Uint8Array,
    { readonly reservation: MemoryReservation; readonly clients: Set<PartialRequestHolder> }
  >();
  readonly #byClient = new Map<PartialRequestHolder, Set<Uint8Array>>();

  constructor(pool: MemoryPool) {
    this.#pool = pool;
  }

  add(client: PartialRequestHolder, parts: readonly Uint8Array[]): void {
    for (const part of parts) {
      this.#byClient.set(client, (this.#byClient.get(client) ?? new Set()).add(part));
      const unread = this.#parts.get(part) ?? {
        reservation: this.#pool.reservation(),
        clients: new Set(),
      };
      this.#parts.set(part, unread);
      unread.clients.add(client);
      unread.reservation.set(part.length);
      unread.reservation.stalled(() => {
        for (const slow of unread.clients) {
          this.remove(slow);
          slow.close();
        }
      });
    }
  }

  /** Stops counting a client's unread buffers, when it has read them all or is gone. */
  remove(client: PartialRequestHolder): void {
    for (const part of this.#byClient.get(client) ?? []) {
      const unread = this.#parts.get(part);
      unread?.clients.delete(client);
      if (unread?.clients.size !== 0) continue;
      unread.reservation.release();
      this.#parts.delete(part);
    }
    this.#byClient.delete(client);
  }
}
