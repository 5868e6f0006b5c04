/**
 * The connections to the other quorum members. When one breaks, a test connection checks whether
 * the peer's process is dead. If the test is refused, the peer is dead. If it is accepted, it is
 * repeated shortly after, because a dying process may close its listener last. Repeated timeouts
 * also count as dead: the kernel accepts connections even for a slow process, whereas the address
 * of a dead container does not respond at all.
 */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Logger, Random, Timers, Transport } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { RaftCoreMessage } from '@relevo/raft/messages';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import { RaftPeerLink } from './peer-link.ts';

export interface RaftPeersDeps extends RoundTripTimeDeps, OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  readonly logger: Logger;
}

export interface RaftPeersOptions {
  readonly nodeId: BrokerId;
  readonly clusterId: string;
  readonly addressOf: (id: BrokerId) => string | undefined;
  readonly onUnreachable: (id: BrokerId, refused: boolean) => void;
  readonly onRefused: (id: BrokerId) => void;
  readonly onSnapshotProgress: (id: BrokerId) => void;
}

const PROBE_TIMEOUT_MS = 100;
/** A peer counts as dead after this many connection attempts in a row have timed out. */
const SILENCES_MAX = 2;
/** The delays between the connection probes after a peer's stream has broken. */
const PROBE_AGAIN_MS: readonly number[] = [30, 100];

interface Peer {
  readonly id: BrokerId;
  link: RaftPeerLink | undefined;
  /** Whether the peer has sent something since its stream last broke. */
  isUp: boolean;
  probing: boolean;
}

export class RaftPeers {
  readonly #deps: RaftPeersDeps;
  readonly #options: RaftPeersOptions;
  readonly #peers = new Map<BrokerId, Peer>();
  #closed = false;

  constructor(deps: RaftPeersDeps, options: RaftPeersOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  send(messages: readonly RaftCoreMessage[]): void {
    for (const message of messages) {
      if (!this.#closed) this.#linkTo(message.to.id)?.send(message);
    }
  }

  /** The peer has connected to us. */
  called(id: BrokerId): void {
    const peer = this.#peer(id);
    peer.isUp = true;
    this.#linkTo(id)?.resetBackoff();
  }

  /** The peer has sent a message. */
  heard(id: BrokerId): void {
    const peer = this.#peer(id);
    peer.isUp = true;
    peer.link?.heard();
  }

  /** Call it when the stream to or from a peer breaks. Checks whether the peer's process is dead. */
  broken(id: BrokerId): void {
    const peer = this.#peer(id);
    if (this.#closed) return;
    if (!peer.isUp) {
      this.#options.onUnreachable(id, false);
      return;
    }
    peer.isUp = false;
    if (!peer.probing) void this.#probe(peer);
  }

  /** Whether the peer has sent something since its streams last broke. */
  isUp(id: BrokerId): boolean {
    return this.#peers.get(id)?.isUp ?? false;
  }

  close(): void {
    this.#closed = true;
    for (const { link } of this.#peers.values()) link?.close();
    this.#peers.clear();
  }

  async #probe(peer: Peer): Promise<void> {
    const address = this.#options.addressOf(peer.id);
    if (address === undefined) return;
    peer.probing = true;
    let silences = 0;
    for (const againMs of [...PROBE_AGAIN_MS, undefined]) {
      const result = await this.#deps.transport.probe(
        address,
        timeoutPlusConnectLatency(
          this.#deps,
          overloadAdjustedTimeoutMs(this.#deps, PROBE_TIMEOUT_MS),
        ),
      );
      if (this.#closed || peer.isUp) break;
      silences = result === 'accepted' ? 0 : silences + 1;
      const isGone = result === 'refused' || silences === SILENCES_MAX;
      this.#options.onUnreachable(peer.id, isGone);
      if (isGone || againMs === undefined) break;
      await sleep(this.#deps.timers, againMs);
    }
    peer.probing = false;
  }

  #peer(id: BrokerId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = { id, link: undefined, isUp: false, probing: false };
      this.#peers.set(id, peer);
    }
    return peer;
  }

  #linkTo(id: BrokerId): RaftPeerLink | undefined {
    const { nodeId, clusterId, addressOf } = this.#options;
    const address = addressOf(id);
    if (address === undefined || id === nodeId) return undefined;
    const peer = this.#peer(id);
    if (peer.link !== undefined && peer.link.address !== address) {
      peer.link.close();
      peer.link = undefined;
    }
    peer.link ??= new RaftPeerLink(this.#deps, {
      peer: id,
      address,
      clusterId,
      onBroken: () => this.broken(id),
      onRefused: () => this.#options.onRefused(id),
      onSnapshotProgress: () => this.#options.onSnapshotProgress(id),
    });
    return peer.link;
  }
}
