/** Both ends of the call with which a damaged replica reads batches from the other replicas. */
import type { BrokerId, Offset } from '@relevo/base/ids';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type { RpcChannel, RpcRoute, Transport } from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';
import type { RepairPeer, RepairFetchResponse } from '@relevo/log/repair/peer-batches';
import { ReplicationService as methods } from '@relevo/rpc/gen/cluster/replication';
import type { Partition } from '../partition.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';

const DEADLINE_MS = 5_000;
/**
 * The most concurrent reads that this broker serves for the repairs of other brokers. Each broker
 * sends one at a time.
 */
const READS_MAX = 16;

/**
 * The RPC with which another broker reads batches to repair its damaged log. Followers answer it
 * too; the caller uses the batches' leader epochs to check that they belong in its log.
 */
export function logRepairRoute(table: LocalReplicaRegistry): RpcRoute {
  let reads = 0;
  return createRpcRoute(methods.readBatches, async ({ topicId, partition: number, offset }) => {
    const partition = table.find(topicId, number);
    if (partition?.isOpen !== true || partition.failure !== undefined) {
      throw new RpcError('UNAVAILABLE', 'this broker has no usable log of the partition');
    }
    if (reads >= READS_MAX) throw new RpcError('UNAVAILABLE', 'too many repairs: try again');
    reads += 1;
    try {
      return await partition.log.repair.read(offset as Offset);
    } catch (error) {
      throw error instanceof LogError ? new RpcError('UNAVAILABLE', error.message) : error;
    } finally {
      reads -= 1;
    }
  });
}

export interface RepairSourceReplicaOptions {
  readonly id: BrokerId;
  /** The address of the replica's broker; undefined if that broker is down. */
  readonly address: string | undefined;
  readonly isInSync: boolean;
  readonly partition: Pick<Partition, 'topicId' | 'number'>;
}

/**
 * A replica on another broker, from which one attempt to repair a damaged log reads batches. After
 * a failed call, that attempt does not ask the replica again.
 */
export class RepairSourceReplica implements RepairPeer {
  readonly id: BrokerId;
  readonly isInSync: boolean;
  readonly #options: RepairSourceReplicaOptions;
  readonly #transport: Transport;
  #channel: RpcChannel | undefined;
  #state: 'answers' | 'silent';

  constructor(options: RepairSourceReplicaOptions, transport: Transport) {
    this.id = options.id;
    this.isInSync = options.isInSync;
    this.#options = options;
    this.#transport = transport;
    this.#state = options.address === undefined ? 'silent' : 'answers';
  }

  /** Whether the replica's broker answers repair reads. */
  get state(): 'answers' | 'silent' {
    return this.#state;
  }

  async read(offset: Offset): Promise<RepairFetchResponse | undefined> {
    const { address, partition } = this.#options;
    if (this.#state !== 'answers' || address === undefined) return undefined;
    const request = { topicId: partition.topicId, partition: partition.number, offset };
    try {
      this.#channel ??= this.#transport.dial(address);
      return await this.#channel.call(methods.readBatches, request, { deadlineMs: DEADLINE_MS });
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      this.#state = 'silent';
      return undefined;
    }
  }

  close(): void {
    this.#state = 'silent';
    this.#channel?.close();
    this.#channel = undefined;
  }
}
