/** Both ends of the call with which a leader asks another replica to confirm its leader epochs. */
import type { BrokerId } from '@relevo/base/ids';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type { RpcChannel, Clock, RpcRoute, Timers, Transport } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { LeaderReplica } from '@relevo/replication/leader-replica';
import { ReplicationService as methods } from '@relevo/rpc/gen/cluster/replication';
import type { ConfirmEpochsResponse } from '@relevo/rpc/gen/cluster/replication';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';

export interface FollowerEpochConfirmerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly transport: Transport;
  readonly clusterId: string;
  readonly localId: BrokerId;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
}

/**
 * The RPC with which a leader asks whether this broker still follows it in a given leader epoch.
 * The answer is yes only if the replica is running as a follower of that epoch. A matching epoch in
 * this broker's metadata is not enough, because just after a restart that metadata may be stale.
 */
export function confirmFollowerEpochsRoute(
  { clusterId, localId, table, image }: FollowerEpochConfirmerDeps,
  isExtensible: (partition: Partition) => boolean,
): RpcRoute {
  return createRpcRoute(methods.confirmEpochs, async (request) => {
    if (request.clusterId !== clusterId || request.brokerId !== localId) {
      const message = `this is broker ${localId} of cluster "${clusterId}": look up the address again`;
      throw new RpcError('INVALID_ARGUMENT', message);
    }
    const confirmed: number[] = [];
    const outdated: number[] = [];
    let index = 0;
    for (const { topicId, partitions } of request.topics) {
      for (const { partition: number, leaderEpoch } of partitions) {
        const partition = table.find(topicId, number);
        const knownEpoch =
          liveOrSoftDeletedPartitionOf(image(), topicId, number)?.leaderEpoch ?? -1;
        const follows = partition?.follower?.replica.leaderEpoch === leaderEpoch;
        if (knownEpoch > leaderEpoch) outdated.push(index);
        else if (follows && isExtensible(partition)) confirmed.push(index);
        index++;
      }
    }
    return { confirmed, outdated };
  });
}

/** The partitions whose leader epochs one request asks another broker to confirm. */
type Questions = Map<LeaderReplica, Partition>;

/**
 * Asks one other broker whether it still follows this broker's leader epochs, and keeps the
 * answers. One request runs at a time; partitions that are added meanwhile share the next one.
 */
export class FollowerEpochConfirmer {
  /** For each partition leader here: the send time of the last request in which the peer confirmed its epoch. */
  readonly confirmedMs: WeakMap<LeaderReplica, number> = new WeakMap();
  /** The partition leaders on this broker that were replaced: the peer has reported a newer leader epoch. */
  readonly outdated: WeakSet<LeaderReplica> = new WeakSet();
  readonly #id: BrokerId;
  readonly #deps: FollowerEpochConfirmerDeps;
  readonly #timeoutMs: () => number;
  #channel: RpcChannel | undefined;
  #pendingRequests: Questions = new Map();
  #lastCall: Promise<ReadonlySet<LeaderReplica>> = Promise.resolve(new Set());
  #isClosed = false;

  constructor(id: BrokerId, timeoutMs: () => number, deps: FollowerEpochConfirmerDeps) {
    this.#id = id;
    this.#timeoutMs = timeoutMs;
    this.#deps = deps;
  }

  /** Asks the peer, in the next batched request, to confirm this leader's epoch. Returns all confirmed leaders. */
  ask(partition: Partition, replica: LeaderReplica): Promise<ReadonlySet<LeaderReplica>> {
    if (this.#pendingRequests.size === 0) this.#lastCall = this.#callAfter(this.#lastCall);
    this.#pendingRequests.set(replica, partition);
    return this.#lastCall;
  }

  close(): void {
    this.#isClosed = true;
    this.#channel?.close();
  }

  async #callAfter(previous: Promise<unknown>): Promise<ReadonlySet<LeaderReplica>> {
    await previous;
    await nextTurn(this.#deps.timers);
    const byTopic = new Map<string, Questions>();
    for (const [replica, partition] of this.#pendingRequests) {
      const ofTopic: Questions = byTopic.get(partition.topicId) ?? new Map();
      byTopic.set(partition.topicId, ofTopic.set(replica, partition));
    }
    this.#pendingRequests = new Map();
    const asked = [...byTopic.values()].flatMap((ofTopic) => [...ofTopic.keys()]);
    const at = (indexes: readonly number[] = []): LeaderReplica[] =>
      indexes.flatMap((index) => asked[index] ?? []);
    const sentMs = this.#deps.clock.monotonicMs();
    const response = await this.#send(byTopic);
    const confirmed = new Set(at(response?.confirmed));
    for (const replica of confirmed) this.confirmedMs.set(replica, sentMs);
    for (const replica of at(response?.outdated)) this.outdated.add(replica);
    return confirmed;
  }

  /** Asks the peer to confirm leader epochs. Resolves with undefined if it is unreachable or lacks this RPC. */
  async #send(byTopic: ReadonlyMap<string, Questions>): Promise<ConfirmEpochsResponse | undefined> {
    const { clusterId, image, transport } = this.#deps;
    const address = image().brokers.get(this.#id)?.peerAddress;
    if (address === undefined || this.#isClosed) return undefined;
    if (this.#channel?.address !== address) {
      this.#channel?.close();
      this.#channel = transport.dial(address);
    }
    const topics = Array.from(byTopic, ([topicId, ofTopic]) => ({
      topicId,
      partitions: Array.from(ofTopic, ([{ leaderEpoch }, { number }]) => ({
        partition: number,
        leaderEpoch,
      })),
    }));
    const request = { clusterId, brokerId: this.#id, topics };
    try {
      const limits = { deadlineMs: this.#timeoutMs() };
      return await this.#channel.call(methods.confirmEpochs, request, limits);
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return undefined;
    }
  }
}
