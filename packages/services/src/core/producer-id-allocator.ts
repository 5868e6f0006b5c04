/**
 * Issues producer ids from a block that the controller has allocated to this broker. A new block is
 * requested when the last one is used up; concurrent callers wait for the same response. Unused ids
 * of a stopped broker are lost, never reused: invariant I0 demands that no id is issued twice.
 *
 * A request for the next epoch of an existing id is refused, because no broker could tell the id's
 * owner from somebody who has guessed the id. Instead, the owner increments the epoch
 * itself, as Kafka's producers without a transactional id do (KIP-360), and the partitions fence
 * older epochs.
 */
import { ApiError } from '@relevo/base/errors';
import type { Random } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  FIRST_PRODUCER_ID,
  isProducerIdIssued,
  producerIdOf,
  preRestoreProducerError,
} from '@relevo/controller/cluster/producer-id-commands';
import { withEvictionExemptProducerIdMark } from '@relevo/domain/lasting-ids';
import type { AccessControl } from './access.ts';
import type { Caller } from './caller.ts';

export interface ProducerIdBlock {
  readonly first: number;
  readonly count: number;
}

/** The producer id and epoch by which partitions identify a producer. */
export interface ProducerIdAndEpoch {
  readonly id: number;
  readonly epoch: number;
}

export interface ProducerIdAllocatorDeps {
  readonly random: Random;
  readonly access: AccessControl;
  readonly allocate: () => Promise<ProducerIdBlock>;
  readonly image: () => ClusterImage;
}

export class ProducerIdAllocator {
  readonly #deps: ProducerIdAllocatorDeps;
  #next = 0;
  #end = 0;
  /**
   * The id of the backup that the cluster was last restored from. When it changes, this broker
   * discards its block of unused producer ids, because the restored logs may already contain those
   * ids.
   */
  #restoredFrom = '';
  #pendingRefill: Promise<void> | undefined;

  constructor(deps: ProducerIdAllocatorDeps) {
    this.#deps = deps;
  }

  /**
   * Serves InitProducerId by issuing a new id. `id` and `epoch` must be -1, as producers bump their
   * own epochs. Rejects if a restore from backup has fenced the client's previous producer id,
   * `formerId`.
   */
  async init(caller: Caller, id = -1, epoch = -1, formerId = -1): Promise<ProducerIdAndEpoch> {
    const { access } = this.#deps;
    if (!access.allowsSome(caller, 'initProducer', 'topic'))
      access.check(caller, 'initProducer', 'cluster');
    if (id !== -1) throw this.#refusal(id);
    const fence = preRestoreProducerError(this.#deps.image(), formerId);
    if (fence !== undefined) throw fence;
    if (epoch === -1) return this.take();
    const message = `producer epoch ${epoch} without a producer id: omit both to get a new id`;
    throw new ApiError('INVALID_REQUEST', message);
  }

  /** Returns an unused producer id with epoch 0. Does no authorization. */
  async take({
    isLasting = false,
  }: { readonly isLasting?: boolean } = {}): Promise<ProducerIdAndEpoch> {
    const { restoredFrom = '' } = this.#deps.image().archive ?? {};
    if (restoredFrom !== this.#restoredFrom) this.#end = 0;
    this.#restoredFrom = restoredFrom;
    while (this.#next >= this.#end) {
      this.#pendingRefill ??= this.#refill().finally(() => {
        this.#pendingRefill = undefined;
      });
      await this.#pendingRefill;
    }
    const id = producerIdOf(this.#next++, this.#deps.random.float());
    return { id: withEvictionExemptProducerIdMark(id, isLasting), epoch: 0 };
  }

  async #refill(): Promise<void> {
    const { first, count } = await this.#deps.allocate();
    this.#next = Math.max(first, FIRST_PRODUCER_ID);
    this.#end = first + count;
  }

  #refusal(id: number): ApiError {
    if (!isProducerIdIssued(this.#deps.image(), id)) {
      const message = `producer id ${id} has not been issued: omit it to get a new one`;
      return new ApiError('UNKNOWN_PRODUCER_ID', message);
    }
    const message =
      `producer id ${id} is already in use and cannot be requested again: its owner increments the ` +
      'epoch itself (sequences restart at 0); omit the id to get a new one';
    return new ApiError('INVALID_PRODUCER_EPOCH', message);
  }
}
