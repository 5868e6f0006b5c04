/**
 * Counts the bytes that wait to be sent to slow MQTT subscribers against the broker's memory limit
 * for fetches. A payload buffer that several subscribers share is counted only once.
 */
import type { Holder } from '@relevo/base/held-bytes';
import type { Reservation, MemoryPool } from '@relevo/services/core/memory-pool';

export class UnreadParts {
  readonly #pool: MemoryPool;
  readonly #parts = new Map<
    Uint8Array,
    { readonly reservation: Reservation; readonly clients: Set<Holder> }
  >();
  readonly #byClient = new Map<Holder, Set<Uint8Array>>();

  constructor(pool: MemoryPool) {
    this.#pool = pool;
  }

  add(client: Holder, parts: readonly Uint8Array[]): void {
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
  remove(client: Holder): void {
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
