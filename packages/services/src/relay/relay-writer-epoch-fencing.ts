/**
 * Fences zombie writers, such as an MQTT connection that a newer one has replaced. Many writers
 * share a batch, so the producer epoch cannot do that. Instead each writer has its own epoch, and a
 * leader refuses epochs below the highest that it has seen for that writer.
 *
 * The leader keeps these epochs only in memory, so each append also carries a token (the guard, as
 * in KIP-890) that becomes invalid if the leader changes or forgets the epochs. The sending broker
 * gets a token, asks the writers' coordinators whether any writer was replaced, and then appends.
 * If a replacement writes in between, the leader refuses either the old writer's epoch or the
 * token.
 */
import { uuidFromBytes } from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';
import type { ClientConnectionEpochFence } from '@relevo/node/peers/leaders';

/**
 * Memory limit for the client epochs that a leader remembers to fence replaced MQTT connections.
 * Above it, the leader forgets them all, and other brokers must recheck their clients before
 * writing again.
 */
const BYTES_MAX = 32 * 1024 * 1024;
const WRITER_BYTES = 80;

export class RelayWriterEpochFencing {
  readonly #random: Random;
  readonly #epochs = new Map<string, number>();
  #bytes = 0;
  #generation: string | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Checks a batch for records of replaced clients, such as old MQTT connections, and records the
   * clients' epochs. Returns undefined if the batch may be appended. Otherwise returns the leader's
   * current fencing token, with which the sending broker retries after rechecking its clients.
   */
  admit({ writers, guard }: ClientConnectionEpochFence, leaderEpoch: number): string | undefined {
    if (this.#bytes > BYTES_MAX) this.#forget();
    const current = this.#guard(leaderEpoch);
    if (guard !== undefined && guard !== current) return current;
    for (const [id, epoch] of writers) {
      const known = this.#epochs.get(id);
      if (known === undefined) this.#bytes += WRITER_BYTES + id.length;
      if (known === undefined || known < epoch) this.#epochs.set(id, epoch);
    }
    if (guard === undefined || writers.every(([id, epoch]) => this.#epochs.get(id) === epoch))
      return undefined;
    // A client's epoch is lower than before, so refuse the batch. Usually that client was replaced.
    // But a valid client's epoch also drops if its coordinator loses its state. To avoid locking
    // such a client out forever, forget all epochs. The sending brokers then ask the coordinators
    // which clients are valid.
    this.#forget();
    return this.#guard(leaderEpoch);
  }

  #guard(leaderEpoch: number): string {
    this.#generation ??= uuidFromBytes(this.#random.bytes(16));
    return `${this.#generation}/${leaderEpoch}`;
  }

  #forget(): void {
    this.#epochs.clear();
    this.#bytes = 0;
    this.#generation = undefined;
  }
}
