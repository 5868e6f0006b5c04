/**
 * The outgoing stream to another voter, kept open while there is something to send. Messages that
 * cannot be sent now are dropped; Raft repeats them.
 *
 *     down ──something to send, and the back-off is over──▶ up ──it ends, or the peer is silent──▶ down
 */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type {
  RpcChannel,
  Clock,
  Logger,
  RpcStreamSender,
  Random,
  Transport,
} from '@relevo/base/ports';
import { NODE_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import type { RaftCoreMessage } from '@relevo/raft/messages';
import { RaftService } from '@relevo/rpc/gen/cluster/raft';
import type { RaftMessage } from '@relevo/rpc/gen/cluster/raft';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import { raftBodyToWire, raftEnvelopeToWire } from './quorum-messages.ts';
import type { NonSnapshotRaftBody } from './quorum-messages.ts';
import { isRaftSnapshotMessage, splitSnapshot } from './snapshot-chunks.ts';

/** If more bytes than this are queued, messages are dropped. */
const QUEUE_BYTES_MAX = 32 * 2 ** 20;
/** Reconnect if the peer has not answered our messages for this long. */
const MUTE_MS = 1000;

export interface RaftPeerLinkDeps extends RoundTripTimeDeps, OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly transport: Transport;
  readonly logger: Logger;
}

export interface RaftPeerLinkOptions {
  readonly peer: BrokerId;
  readonly address: string;
  readonly clusterId: string;
  /** Called when the stream to the peer has broken, so that messages already sent may be lost. */
  readonly onBroken: () => void;
  /** The peer refuses our messages, perhaps because it does not know this node yet. */
  readonly onRefused: () => void;
  /** The peer is reading, and more of a snapshot has been sent. */
  readonly onSnapshotProgress: () => void;
}

export class RaftPeerLink {
  readonly address: string;
  readonly #deps: RaftPeerLinkDeps;
  readonly #options: RaftPeerLinkOptions;
  readonly #channel: RpcChannel;
  #stream: RpcStreamSender<RaftMessage> | undefined;
  #failures = 0;
  #retryAtMs = 0;
  /** Since when our messages have been unanswered. */
  #unansweredSinceMs: number | undefined;
  /** The unsent pieces of a snapshot. */
  #snapshotChunks: Generator<RaftMessage> | undefined;
  #refusal: string | undefined;
  #closed = false;

  constructor(deps: RaftPeerLinkDeps, options: RaftPeerLinkOptions) {
    this.#deps = deps;
    this.#options = options;
    this.address = options.address;
    this.#channel = deps.transport.dial(options.address);
  }

  send(message: RaftCoreMessage): void {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#unansweredSinceMs ??= nowMs;
    if (
      nowMs - this.#unansweredSinceMs >
      timeoutPlusConnectLatency(this.#deps, overloadAdjustedTimeoutMs(this.#deps, MUTE_MS))
    )
      this.#cancelIfUnresponsive(nowMs);
    const stream = this.#stream ?? this.#connect(nowMs);
    if (stream === undefined) return;
    if (isRaftSnapshotMessage(message)) {
      this.#snapshotChunks = splitSnapshot(this.#options.clusterId, message);
      this.#sendSnapshotChunks();
    } else if (stream.queuedBytes() <= QUEUE_BYTES_MAX) {
      // The cast is safe: only snapshots are sent in pieces, and they were handled above.
      const body = raftBodyToWire(message.body as NonSnapshotRaftBody);
      stream.send(raftEnvelopeToWire(this.#options.clusterId, message, body));
    }
  }

  /** The peer has sent something on its own stream, so it is alive. */
  heard(): void {
    this.#unansweredSinceMs = undefined;
  }

  /** The peer has just connected to us: reconnect without back-off. */
  resetBackoff(): void {
    this.#failures = 0;
    this.#retryAtMs = 0;
    this.heard();
  }

  close(): void {
    this.#closed = true;
    this.#stream = undefined;
    this.#snapshotChunks = undefined;
    this.#channel.close();
  }

  #connect(nowMs: number): RpcStreamSender<RaftMessage> | undefined {
    if (this.#closed || nowMs < this.#retryAtMs) return undefined;
    const stream: RpcStreamSender<RaftMessage> = this.#channel.open(RaftService.peer, {
      onMessage: ({ refusal }) => {
        if (this.#stream !== stream) return;
        this.#refused(refusal, false);
        this.#options.onRefused();
      },
      onDrain: () => {
        if (this.#stream !== stream) return;
        // The peer is reading, so it is alive, even if snapshot pieces delay its heartbeat replies.
        this.heard();
        this.#sendSnapshotChunks();
      },
      onEnd: (error) => {
        if (this.#stream === stream) this.#broken(error);
      },
    });
    this.#stream = stream;
    return stream;
  }

  #sendSnapshotChunks(): void {
    if (this.#snapshotChunks !== undefined) this.#options.onSnapshotProgress();
    while (this.#snapshotChunks !== undefined && this.#stream !== undefined) {
      const next = this.#snapshotChunks.next();
      if (next.done === true) this.#snapshotChunks = undefined;
      else if (!this.#stream.send(next.value)) return;
    }
  }

  #refused(refusal: string, asksForSecret: boolean): void {
    const { logger } = this.#deps;
    const { peer } = this.#options;
    if (refusal !== this.#refusal) {
      const facts = { peer, address: this.address, refusal };
      if (asksForSecret) {
        logger.error(
          'another controller refuses the messages of this node: it requires the cluster secret',
          {
            ...facts,
            do: 'put the same cluster.secret.file on every node: deploy/README.md, "The cluster secret"',
          },
        );
      } else logger.warn('another controller refuses the messages of this node', facts);
    }
    this.#refusal = refusal;
  }

  #broken(error: RpcError | undefined): void {
    const { logger, clock, random } = this.#deps;
    const { peer, onBroken } = this.#options;
    logger.debug('the stream to a controller ended', {
      peer,
      address: this.address,
      why: error?.message ?? 'it ended the stream',
    });
    if (
      error?.code === 'CLUSTER_AUTHORIZATION_FAILED' ||
      error?.code === 'INCONSISTENT_CLUSTER_ID'
    ) {
      this.#refused(error.message, error.code === 'CLUSTER_AUTHORIZATION_FAILED');
    }
    this.#stream = undefined;
    this.#snapshotChunks = undefined;
    this.#retryAtMs = clock.monotonicMs() + backoffMs(NODE_STREAM_RETRY, this.#failures, random);
    this.#failures++;
    if (!this.#closed) onBroken();
  }

  /** Cancels the stream to a peer that has stopped answering, so that the next message opens a new stream. */
  #cancelIfUnresponsive(nowMs: number): void {
    this.#unansweredSinceMs = nowMs;
    const stream = this.#stream;
    if (stream === undefined) return;
    this.#stream = undefined;
    this.#snapshotChunks = undefined;
    stream.cancel(new RpcError('CANCELLED', `nothing was heard for ${MUTE_MS} ms`));
    this.#options.onBroken();
  }
}
