/**
 * Forged messages to the cluster's internal services, drawn from a seed. No real node would send
 * them.
 */
import type { Method, RpcMethodKind } from '@relevo/base/ports';
import { rawBytesRpcMethod } from '@relevo/node/security/peer-auth-routes';
import { DeleteTopicRequestCodec, deleteTopicRequest } from '@relevo/rpc/gen/client/admin';
import {
  AlterPartitionsRequestCodec,
  BrokerHeartbeatCodec,
  ControllerService,
  RegisterBrokerRequestCodec,
  alterPartitionsRequest,
  brokerHeartbeat,
  registerBrokerRequest,
} from '@relevo/rpc/gen/cluster/controller';
import { ControllerAdminService } from '@relevo/rpc/gen/cluster/controller-admin';
import { RaftMessageCodec, RaftService } from '@relevo/rpc/gen/cluster/raft';
import type { RaftMessageBody } from '@relevo/rpc/gen/cluster/raft';
import {
  FollowerMessageCodec,
  ReplicationService,
  followerMessage,
  followerPosition,
} from '@relevo/rpc/gen/cluster/replication';
import type { Prng } from '../world/prng.ts';
import { DEFAULT_WORKLOAD_TOPIC } from './workload.ts';

/** A call: the method and the messages sent, in order. */
export interface ForgedRpcCall {
  readonly method: Method<Uint8Array, Uint8Array>;
  readonly bodies: readonly Uint8Array[];
}

export interface RpcCallForgerOptions {
  /** Forge only messages that no real voter could send. A cluster without a secret would accept plausible ones. */
  readonly impossibleOnly: boolean;
  /** Returns the current Raft term. It is no secret, so a real intruder would know it too. */
  readonly term: () => number;
}

const CLUSTER = 'simulated';
const TERM_MAX = 2 ** 31 - 1;
/** A forged Raft message's term exceeds the real term by between `CLIMB_MIN` and `CLIMB_MAX`. */
const CLIMB_MIN = 2 ** 16;
const CLIMB_MAX = 2 ** 24 - 1;
const CLIMB_CHANCE = 0.3;
const NO_BYTES = new Uint8Array(0);

export class RpcCallForger {
  readonly #prng: Prng;
  readonly #options: RpcCallForgerOptions;

  constructor(prng: Prng, options: RpcCallForgerOptions) {
    this.#prng = prng;
    this.#options = options;
  }

  draw(): ForgedRpcCall {
    const prng = this.#prng;
    if (this.#options.impossibleOnly) {
      return prng.chance(CLIMB_CHANCE) ? this.#forgeHigherTerm() : this.#toQuorum(true);
    }
    const drawn = prng.integer(0, 4);
    if (drawn === 0) return this.#registration();
    if (drawn === 1) return this.#inSyncSets();
    if (drawn === 2) return this.#follower();
    if (drawn === 3) return this.#admin();
    return prng.chance(0.3) ? this.#heartbeat() : this.#toQuorum(false);
  }

  #id(): string {
    const letters = 'ABCDEFGHabcdefgh01234567-_';
    return Array.from({ length: 22 }, () => letters[this.#prng.integer(0, 25)]).join('');
  }

  #broker(): number {
    return this.#prng.pick([0, 1, 2, 77]);
  }

  #epoch(): number {
    return this.#prng.pick([1, 2, 3, 4, 5, 6, 2 ** 40]);
  }

  #registration(): ForgedRpcCall {
    const request = registerBrokerRequest({
      clusterId: CLUSTER,
      brokerId: this.#broker(),
      incarnationId: this.#id(),
      directoryId: this.#id(),
      clientAddress: 'outsider:1',
      peerAddress: 'outsider:1',
    });
    const { path } = ControllerService.registerBroker;
    return forgery('unary', path, RegisterBrokerRequestCodec.encode(request));
  }

  #inSyncSets(): ForgedRpcCall {
    const brokerId = this.#broker();
    const request = alterPartitionsRequest({
      brokerId,
      brokerEpoch: this.#epoch(),
      partitions: [
        {
          keepsMove: false,
          topicId: this.#id(),
          partition: this.#prng.integer(0, 3),
          leaderEpoch: this.#prng.integer(0, 5),
          partitionEpoch: this.#prng.integer(0, 9),
          isr: [{ brokerId, brokerEpoch: this.#epoch() }],
        },
      ],
    });
    const { path } = ControllerService.alterPartitions;
    return forgery('unary', path, AlterPartitionsRequestCodec.encode(request));
  }

  #follower(): ForgedRpcCall {
    const leaderId = this.#prng.integer(0, 2);
    const hello = {
      clusterId: CLUSTER,
      brokerId: this.#broker(),
      brokerEpoch: this.#epoch(),
      leaderId,
    };
    const position = followerPosition({
      handle: 1,
      leaderEpoch: this.#prng.integer(0, 5),
      syncedEndOffset: this.#prng.pick([0, 10, 2 ** 40]),
      lastEpoch: this.#prng.integer(-1, 5),
    });
    return forgery(
      'bidi',
      ReplicationService.replicate.path,
      FollowerMessageCodec.encode(followerMessage({ hello, creditBytes: 2 ** 31 })),
      FollowerMessageCodec.encode(followerMessage({ positions: [position] })),
    );
  }

  #admin(): ForgedRpcCall {
    const request = deleteTopicRequest({ name: DEFAULT_WORKLOAD_TOPIC });
    const { path } = ControllerAdminService.deleteTopic;
    return forgery('unary', path, DeleteTopicRequestCodec.encode(request));
  }

  #heartbeat(): ForgedRpcCall {
    const heartbeat = brokerHeartbeat({
      brokerId: this.#broker(),
      brokerEpoch: this.#epoch(),
      diskSyncMs: -1,
      wantsShutdown: true,
      sequence: 1,
    });
    const { path } = ControllerService.session;
    return forgery('bidi', path, BrokerHeartbeatCodec.encode(heartbeat));
  }

  #toQuorum(impossible: boolean): ForgedRpcCall {
    const prng = this.#prng;
    const to = prng.integer(0, 2);
    const other = (to + prng.integer(1, 2)) % 3;
    const bodies = impossible ? this.#impossibleRaftBody() : this.#plausibleRaftBody();
    const term = impossible ? prng.pick([TERM_MAX, TERM_MAX - 1, 2 ** 30]) : prng.integer(1, 50);
    const message = {
      clusterId: CLUSTER,
      from: impossible && prng.chance(0.2) ? 77 : other,
      fromDirectoryId: this.#id(),
      to,
      toDirectoryId: '',
      term,
      body: bodies,
    };
    return forgery('bidi', RaftService.peer.path, RaftMessageCodec.encode(message));
  }

  /** Forges a Raft message with a far higher term, or a new leader's heartbeat with an impossible commit index. */
  #forgeHigherTerm(): ForgedRpcCall {
    const prng = this.#prng;
    const to = prng.integer(0, 2);
    const isNextLeader = prng.chance(0.2);
    const ahead =
      this.#options.term() +
      (isNextLeader ? prng.integer(1, 9) : prng.integer(CLIMB_MIN, CLIMB_MAX));
    const message = {
      clusterId: CLUSTER,
      from: (to + prng.integer(1, 2)) % 3,
      fromDirectoryId: this.#id(),
      to,
      toDirectoryId: '',
      term: Math.min(ahead, TERM_MAX - 1),
      body: isNextLeader
        ? { case: 'heartbeatRequest' as const, value: { commitIndex: 2 ** 40, readContext: 7 } }
        : this.#termRaisingRaftBody(),
    };
    return forgery('bidi', RaftService.peer.path, RaftMessageCodec.encode(message));
  }

  #termRaisingRaftBody(): RaftMessageBody {
    return this.#prng.pick<RaftMessageBody>([
      {
        case: 'voteRequest',
        value: { preVote: false, lastIndex: 1, lastTerm: 1, forced: true, nextTerm: 0 },
      },
      { case: 'voteResponse', value: { preVote: false, granted: false, nextTerm: 0 } },
      { case: 'voteResponse', value: { preVote: true, granted: false, nextTerm: 1 } },
      { case: 'heartbeatResponse', value: { readContext: 0 } },
      {
        case: 'appendResponse',
        value: { rejected: true, index: 1, hintIndex: 0, hintTerm: 0 },
      },
    ]);
  }

  #impossibleRaftBody(): RaftMessageBody {
    const entry = { index: 1, term: TERM_MAX, kind: 0, data: this.#prng.bytes(20) };
    return this.#prng.pick<RaftMessageBody>([
      {
        case: 'voteRequest',
        value: { preVote: false, lastIndex: 2 ** 40, lastTerm: 2 ** 29, forced: true, nextTerm: 0 },
      },
      {
        case: 'appendRequest',
        value: { previousIndex: 0, previousTerm: 0, commitIndex: 2 ** 40, entries: [entry] },
      },
      { case: 'heartbeatRequest', value: { commitIndex: 2 ** 40, readContext: 7 } },
      { case: 'timeoutNow', value: {} },
    ]);
  }

  #plausibleRaftBody(): RaftMessageBody {
    const term = this.#prng.integer(1, 9);
    const entry = { index: this.#prng.integer(1, 40), term, kind: 2, data: NO_BYTES };
    return this.#prng.pick<RaftMessageBody>([
      {
        case: 'voteRequest',
        value: { preVote: false, lastIndex: 2 ** 40, lastTerm: term, forced: true, nextTerm: 0 },
      },
      {
        case: 'appendRequest',
        value: {
          previousIndex: entry.index - 1,
          previousTerm: entry.index === 1 ? 0 : term,
          commitIndex: entry.index,
          entries: [entry],
        },
      },
      { case: 'timeoutNow', value: {} },
    ]);
  }
}

const forgery = (kind: RpcMethodKind, path: string, ...bodies: Uint8Array[]): ForgedRpcCall => ({
  method: rawBytesRpcMethod(path, kind),
  bodies,
});
