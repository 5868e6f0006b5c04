/**
 * Sends changes of mirrors to the controller. Each call resolves when this broker's metadata shows
 * the result.
 */
import { ApiError } from '@relevo/base/errors';
import { Semaphore } from '@relevo/base/semaphore';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  MirrorCheckpointProposal,
  MirrorChange,
} from '@relevo/controller/mirrors/mirror-changes';
import type { Caller, MirrorControllerCalls, ClusterImageWaiter } from './broker-services.ts';

const REQUEST_PROPOSALS_MAX = 500;

export interface MirrorMetadataWriterDeps {
  readonly image: () => ClusterImage;
  readonly controller: MirrorControllerCalls;
  readonly admin: ClusterImageWaiter;
}

export class MirrorMetadataWriter {
  readonly #deps: MirrorMetadataWriterDeps;
  readonly #turns = new Semaphore(1);
  /**
   * The next batch of partition checkpoints for the controller. More are added until it is sent.
   */
  #next:
    | { readonly proposals: MirrorCheckpointProposal[]; readonly sent: Promise<void> }
    | undefined;

  constructor(deps: MirrorMetadataWriterDeps) {
    this.#deps = deps;
  }

  async alter(change: MirrorChange, caller?: Caller): Promise<void> {
    await this.#untilApplied(await this.#deps.controller.alterMirror(change, caller));
  }

  propose(proposal: MirrorCheckpointProposal): Promise<void> {
    if (this.#next === undefined || this.#next.proposals.length >= REQUEST_PROPOSALS_MAX) {
      const proposals: MirrorCheckpointProposal[] = [];
      const sent = this.#turns.run(async () => {
        if (this.#next?.proposals === proposals) this.#next = undefined;
        await this.#untilApplied(await this.#deps.controller.commitCheckpoints(proposals));
      });
      this.#next = { proposals, sent };
    }
    this.#next.proposals.push(proposal);
    return this.#next.sent;
  }

  async #untilApplied(index: number): Promise<void> {
    await this.#deps.admin.untilImage((image) => image.index >= index);
    if (this.#deps.image().index >= index) return;
    throw new ApiError(
      'REQUEST_TIMED_OUT',
      'the change was made, but this broker has not received it in time',
    );
  }
}
