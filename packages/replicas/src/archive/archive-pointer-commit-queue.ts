/**
 * Asks the controller to commit new archive pointers, which say what part of a partition is in the
 * object store. Combines many partitions in one request, and retries until the outcome is known.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Logger, Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  CommitPointersRequest,
  CommitPointersResponse,
  PointerProposal,
} from '@relevo/rpc/gen/cluster/archive';

const REQUEST_PROPOSALS_MAX = 1000;
const RETRY_MS = 200;
const IMAGE_POLL_MS = 2;

export interface ArchivePointerCommitQueueDeps {
  readonly timers: Timers;
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  /**
   * Asks the active controller to record what partitions have uploaded to the object store (their
   * archive pointers). Rejects if the outcome is unknown.
   */
  readonly commitPointers: (request: CommitPointersRequest) => Promise<CommitPointersResponse>;
}

export class ArchivePointerCommitQueue {
  readonly #deps: ArchivePointerCommitQueueDeps;
  /**
   * The updates that wait for the controller's decision. Each says which records of a partition are
   * now in the object store. Those at the front of the queue are in flight.
   */
  readonly #queue: { readonly proposal: PointerProposal; readonly settled: () => void }[] = [];
  #closed = false;

  constructor(deps: ArchivePointerCommitQueueDeps) {
    this.#deps = deps;
  }

  /**
   * Proposes a partition's new archive pointer, which says what records are in the object store.
   * Resolves when this broker's metadata shows whether the controller has accepted it, or when the
   * broker stops.
   */
  propose(proposal: PointerProposal): Promise<void> {
    return new Promise((settled) => {
      if (this.#queue.push({ proposal, settled }) === 1) void this.#send();
    });
  }

  close(): void {
    this.#closed = true;
  }

  async #send(): Promise<void> {
    const { timers, image, commitPointers, logger } = this.#deps;
    let lastReason = '';
    while (this.#queue.length > 0 && !this.#closed) {
      const proposals = this.#queue.slice(0, REQUEST_PROPOSALS_MAX).map(({ proposal }) => proposal);
      const answer = await commitPointers({ proposals }).catch((error: unknown) => {
        const reason = errorMessageOf(error);
        if (reason !== lastReason) logger.warn('uploads wait for the controller', { reason });
        lastReason = reason;
      });
      if (answer === undefined) {
        await sleep(timers, RETRY_MS);
        continue;
      }
      for (let waitMs = IMAGE_POLL_MS; image().index < answer.index && !this.#closed; waitMs *= 2)
        await sleep(timers, Math.min(waitMs, RETRY_MS));
      for (const { settled } of this.#queue.splice(0, proposals.length)) settled();
    }
    for (const { settled } of this.#queue.splice(0)) settled();
  }
}
