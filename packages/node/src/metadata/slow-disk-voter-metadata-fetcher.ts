/**
 * Keeps a voter's metadata current while its disk is slow. Raft applies an entry only after writing
 * it to the local disk, so the node would learn late of new partition leaders, and its clients
 * would wait. So during a slow write, the node streams committed entries from the active
 * controller, as plain brokers do. When Raft later delivers the same entries, they are skipped.
 */
import { MetadataFollower } from './metadata-follower.ts';
import type { MetadataFollowerDeps, MetadataFollowerOptions } from './metadata-follower.ts';

/** Once a write to the local Raft log has hung this long, the node gets metadata from the controller instead. */
const SLOW_WRITE_MS = 250;

type Deps = Omit<MetadataFollowerDeps, 'known'>;

export class SlowDiskVoterMetadataFetcher {
  readonly #deps: Deps;
  readonly #options: MetadataFollowerOptions;
  #open: { readonly address: string; readonly follower: MetadataFollower } | undefined;

  constructor(deps: Deps, options: MetadataFollowerOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * Starts or stops fetching metadata directly from the active controller. `writingMs` is how long
   * the current write to the local Raft log has taken so far, or 0 if there is none.
   */
  review(writingMs: number): void {
    const active = this.#deps.publisher.controller();
    const address = active?.id === this.#options.nodeId ? undefined : active?.address;
    if (writingMs === 0 || address !== this.#open?.address) this.close();
    if (this.#open !== undefined || writingMs < SLOW_WRITE_MS || !address) return;
    const known = { addresses: () => [address], learn: () => undefined };
    const follower = new MetadataFollower({ ...this.#deps, known }, this.#options);
    this.#open = { address, follower };
    follower.start();
  }

  close(): void {
    this.#open?.follower.close();
    this.#open = undefined;
  }
}
