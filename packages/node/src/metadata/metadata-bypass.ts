/**
 * Keeps the metadata of a voter current while its disk is slow. Raft applies an entry only when it
 * is durable here, so the broker would learn last of all that its partitions have new leaders, and
 * would keep its clients waiting. Meanwhile it follows the active controller as a broker without a
 * vote does. Raft later brings the same entries, and they are skipped.
 */
import { MetadataFollower } from './metadata-follower.ts';
import type { MetadataFollowerDeps, MetadataFollowerOptions } from './metadata-follower.ts';

/** If a local Raft log write takes this long, the node fetches metadata straight from the active controller. */
const SLOW_WRITE_MS = 250;

type Deps = Omit<MetadataFollowerDeps, 'known'>;

export class MetadataBypass {
  readonly #deps: Deps;
  readonly #options: MetadataFollowerOptions;
  #open: { readonly address: string; readonly follower: MetadataFollower } | undefined;

  constructor(deps: Deps, options: MetadataFollowerOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** `writingMs` is the age of the running write of the metadata log, or 0 if there is none. */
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
