/**
 * Fences writers that share batches, such as MQTT connections: once a leader has seen an epoch of a writer, it appends
 * nothing of a lower one.
 *
 * The epochs are only in memory. So an append carries a guard, as in KIP-890: a token that becomes
 * invalid when the leader forgets the epochs or the leader epoch changes. The sending broker gets
 * the guard, then has the coordinators confirm that its writers are not replaced, and then appends.
 * A writer's replacement thus starts after the guard was issued. Once it has written, either the
 * leader knows its epoch or the guard is invalid.
 */
import { uuidFromBytes } from '@relevo/base/ids';
import type { Random } from '@relevo/base/ports';
import type { Fence } from '@relevo/node/peers/leaders';

/**
 * Limit for the memory in which a leader keeps the fencing epochs of writers, such as MQTT
 * connections. Above it all are forgotten, and sending brokers must ask the coordinators again
 * whether their writers were replaced.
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
    // A writer's epoch is older than the one remembered here. Forget all remembered epochs, which
    // makes senders ask the writers' coordinators again who was replaced. Simply refusing would
    // lock out a valid writer whose coordinator has lost its epochs.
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
