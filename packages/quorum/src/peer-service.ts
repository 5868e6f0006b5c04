/**
 * Receives messages on the streams that other voters open, checks them and passes them on. The
 * sender of an invalid message gets the reason, and its stream ends.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type {
  Clock,
  Logger,
  RpcStreamSender,
  CallContext,
  RpcRoute,
  StreamEvents,
} from '@relevo/base/ports';
import type { RaftCoreMessage } from '@relevo/raft/messages';
import { RaftService, raftPeerReply } from '@relevo/rpc/gen/cluster/raft';
import type { RaftMessage, RaftPeerReply } from '@relevo/rpc/gen/cluster/raft';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import { authenticatedNodeOf } from '@relevo/base/node-caller';
import { MalformedRaftMessageError, raftMessageFromWire } from './quorum-messages.ts';
import { SnapshotAssembler } from './snapshot-chunks.ts';

export interface RaftPeerServiceOptions {
  readonly clusterId: string;
  readonly nodeId: BrokerId;
}

export interface RaftPeerServiceEvents {
  /** Why the quorum does not accept messages; undefined: it does. */
  readonly closedBecause: () => string | undefined;
  /** Whether the node is a voter or learner, is configured to become one, or has introduced itself. */
  readonly isKnown: (id: BrokerId) => boolean;
  /** Validates the content of a Raft message. Returns the reason to refuse it, or undefined. */
  readonly problemWith: (message: RaftCoreMessage) => string | undefined;
  readonly onCall: (from: BrokerId) => void;
  readonly onMessage: (message: RaftCoreMessage) => void;
  /**
   * A piece of a snapshot has arrived: its sender is alive, though its other messages may be late.
   */
  readonly onPiece: (from: BrokerId) => void;
  /** The stream of a peer has ended. */
  readonly onBroken: (from: BrokerId) => void;
}

export class RaftPeerService {
  readonly #options: RaftPeerServiceOptions;
  readonly #refusals: Logger;
  readonly #events: RaftPeerServiceEvents;
  readonly #streams = new Set<RpcStreamSender<RaftPeerReply>>();

  constructor(
    options: RaftPeerServiceOptions,
    deps: { readonly clock: Clock; readonly logger: Logger },
    events: RaftPeerServiceEvents,
  ) {
    this.#options = options;
    this.#refusals = rateLimitedLogger(deps);
    this.#events = events;
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute<RaftMessage, RaftPeerReply, 'bidi'>(RaftService.peer, (stream, peer) =>
        this.#serve(stream, peer),
      ),
    ];
  }

  close(): void {
    for (const stream of this.#streams) {
      stream.cancel(new RpcError('UNAVAILABLE', 'the controller on this node has stopped'));
    }
    this.#streams.clear();
  }

  #serve(stream: RpcStreamSender<RaftPeerReply>, caller: CallContext): StreamEvents<RaftMessage> {
    const { address } = caller;
    const sender = authenticatedNodeOf(caller);
    const assembler = new SnapshotAssembler();
    let from: BrokerId | undefined;
    this.#streams.add(stream);
    return {
      onMessage: (wire) => {
        if (!this.#streams.has(stream)) return;
        const closed = this.#events.closedBecause();
        if (closed !== undefined) {
          // The node is probably starting or stopping. That is normal, so log nothing.
          this.#streams.delete(stream);
          stream.cancel(new RpcError('UNAVAILABLE', closed));
          return;
        }
        const mismatch = this.#mismatchIn(wire, from ?? sender);
        if (mismatch !== undefined) return this.#refuse(stream, address, mismatch);
        try {
          if (from === undefined) {
            from = brokerId(wire.from);
            this.#events.onCall(from);
          }
          const message =
            wire.body.case === 'snapshotRequest'
              ? assembler.addChunk(wire, wire.body.value)
              : raftMessageFromWire(wire);
          if (message === undefined) {
            this.#events.onPiece(from);
            return;
          }
          const problem = this.#events.problemWith(message);
          if (problem !== undefined) throw new MalformedRaftMessageError(problem);
          this.#events.onMessage(message);
        } catch (error) {
          const isTheirs =
            error instanceof MalformedRaftMessageError || error instanceof RangeError;
          if (!isTheirs) throw error;
          this.#refuse(stream, address, `invalid message: ${errorMessageOf(error)}`);
        }
      },
      onEnd: () => {
        if (this.#streams.delete(stream) && from !== undefined) this.#events.onBroken(from);
      },
    };
  }

  /**
   * `sender` is the node id that the caller has authenticated as, or used before on this stream.
   */
  #mismatchIn(wire: RaftMessage, sender: BrokerId | undefined): string | undefined {
    const { clusterId, nodeId } = this.#options;
    if (wire.clusterId !== clusterId) {
      return `this is cluster "${clusterId}", not "${wire.clusterId}"; check cluster.id`;
    }
    if (wire.to !== nodeId) {
      return `this is node ${nodeId}, not ${wire.to}; check controller.quorum.voters`;
    }
    if (wire.from === nodeId) {
      return `this is node ${nodeId} too; every node needs its own node.id`;
    }
    if (sender !== undefined && wire.from !== sender) {
      return `the caller authenticated as node ${sender} but sent a request as node ${wire.from}`;
    }
    if (!this.#events.isKnown(wire.from as BrokerId)) {
      return `node ${wire.from} is not a member of this quorum; check controller.quorum.voters`;
    }
    return undefined;
  }

  #refuse(stream: RpcStreamSender<RaftPeerReply>, address: string, refusal: string): void {
    this.#streams.delete(stream);
    this.#refusals.warn('refused a message to the quorum', { address, refusal });
    stream.send(raftPeerReply({ refusal }));
    stream.end();
  }
}
