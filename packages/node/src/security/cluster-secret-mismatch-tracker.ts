/**
 * Tracks the nodes that this node has called and found to have a different cluster secret. They are
 * logged at most once a minute, and named when this node explains why it is not ready.
 */
import type { Clock, Logger } from '@relevo/base/ports';

const INTERVAL_MS = 60_000;

export class ClusterSecretMismatchTracker {
  readonly #deps: { readonly clock: Clock; readonly logger: Logger };
  readonly #differing = new Set<string>();
  #nextMs = -Infinity;

  constructor(deps: { readonly clock: Clock; readonly logger: Logger }) {
    this.#deps = deps;
  }

  /**
   * Records that the node at `address` has a different secret: one side has rejected the other's
   * proof.
   */
  recordMismatch(address: string): void {
    this.#differing.add(address);
    const { clock, logger } = this.#deps;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + INTERVAL_MS;
    logger.error('other nodes have a different cluster secret and cannot work with this one', {
      nodes: [...this.#differing],
      do:
        'put the same cluster.secret.file on every node and restart those that had another one; to change the ' +
        'secret of a running cluster see deploy/README.md, "The cluster secret"',
    });
  }

  /**
   * Records that the node at `address` has a matching secret, because a call to it has succeeded.
   */
  recordMatch(address: string): void {
    this.#differing.delete(address);
  }

  /**
   * A message for operators that names the nodes with a different secret; undefined if none is
   * known.
   */
  get current(): string | undefined {
    if (this.#differing.size === 0) return undefined;
    const nodes = [...this.#differing].join(', ');
    return `its cluster secret differs from that of the node at ${nodes}: put the same cluster.secret.file on every node`;
  }
}
