/**
 * Fences zombie writers, such as an MQTT connection that a newer one has replaced. Many writers
 * share a batch, so each has its own epoch. A leader refuses epochs below the highest that it has
 * seen for that writer.
 *
 * The leader keeps these epochs only in memory. So each append carries a guard, as in KIP-890: a
 * token that becomes invalid when the leader forgets the epochs or the leader epoch changes. The
 * sending broker first gets a guard, then has the coordinators confirm that its writers are
 * current, and then appends. If a writer is replaced after that check and its successor writes
 * first, the leader either knows the higher epoch or rejects the guard.
 */
import { uuidFromBytes } from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';
import type { Fence } from '@relevo/node/peers/leaders';

/**
 * Memory limit for the epochs by which a leader fences zombie clients, such as replaced MQTT
 * connections. Above it the leader forgets all epochs, and the brokers that forward writes must
 * first confirm with the coordinators that their clients are still current.
 */
const BYTES_MAX = 32 * 1024 * 1024;
const WRITER_BYTES = 80;

export class WriterEpochs {
  readonly #random: Random;
  readonly #epochs = new Map<string, number>();
  #bytes = 0;
  #generation: string | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Records the epochs of the writers (such as MQTT connections) that contributed to a batch.
   * Returns undefined if the batch may be appended. If a writer's epoch or the sender's fencing
   * token (`guard`) is outdated, returns the current token, with which the sender can retry.
   */
  admit({ writers, guard }: Fence, leaderEpoch: number): string | undefined {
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
    // A client's epoch is lower than one seen before. It is either a zombie, or a valid client
    // whose coordinator has lost its state, and must not be locked out forever. So refuse this
    // batch and forget all epochs, which makes the sending brokers check their clients with the
    // coordinators.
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
