import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { IpChangeHandler } from '@relevo/node/lifecycle/ip-change-handler';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { PeerAuth } from '@relevo/node/security/peer-auth';
import type { PartitionManager, BrokerReplicasStatus } from '@relevo/replicas/partition-manager';
import type { NodeRuntimeStatus } from '@relevo/services/core/node-description';

interface Admission {
  /** Why the quorum does not admit this node, if a voter has named a reason. */
  readonly obstacle: string | undefined;
}

/** The health of a node, for `/readyz`, for clients and for operators. */
export class NodeHealth {
  readonly #addressChange: IpChangeHandler;
  readonly #freshness: MetadataFreshness;
  readonly #directory: LogDirectory;
  readonly #partitions: PartitionManager | undefined;
  readonly #members: PeerAuth | undefined;
  readonly #quorum: Admission | undefined;

  constructor(parts: {
    readonly addressChange: IpChangeHandler;
    readonly freshness: MetadataFreshness;
    readonly directory: LogDirectory;
    /** The broker's replicas. Undefined if the node is not a broker. */
    readonly partitions: PartitionManager | undefined;
    /**
     * Authenticates other nodes with the cluster secret. Undefined if the cluster has no secret.
     */
    readonly members: PeerAuth | undefined;
    /** Undefined if the node is not a controller. */
    readonly quorum: Admission | undefined;
  }) {
    this.#addressChange = parts.addressChange;
    this.#freshness = parts.freshness;
    this.#directory = parts.directory;
    this.#partitions = parts.partitions;
    this.#members = parts.members;
    this.#quorum = parts.quorum;
  }

  /** Why the node should get no traffic now; undefined: it is ready. */
  unready(excluded?: 'disk'): string | undefined {
    const why = this.#addressChange.pending ?? this.#freshness.isolationReason;
    if (why !== undefined) {
      const trouble = this.#members?.trouble ?? this.#quorum?.obstacle;
      return trouble === undefined ? why : `${why}: ${trouble}`;
    }
    const recovering = this.#partitions?.recovering;
    if (recovering !== undefined) {
      return `opening logs: ${recovering.open} of ${recovering.of} are open`;
    }
    if (excluded === 'disk') return undefined;
    const { space } = this.#directory;
    // A full disk makes the node unready but not unhealthy: reads still work, and a restart would
    // not free any space.
    return space.isShort ? `appends are refused: ${space.shortage}` : undefined;
  }

  get disk(): NodeRuntimeStatus['disk'] {
    const { freeBytes, reserveBytes, isShort, shortage } = this.#directory.space;
    return { freeBytes, reserveBytes, shortage: isShort ? shortage : '' };
  }

  /** Replicas whose logs cannot be used. */
  get offline(): BrokerReplicasStatus['offline'] {
    return this.#partitions?.status().offline ?? [];
  }

  /** The replicas that have damaged segments but still serve, and the number of segments repaired so far. */
  get repairs(): Pick<BrokerReplicasStatus, 'damaged' | 'repairedSegments'> {
    const { damaged = [], repairedSegments = 0 } = this.#partitions?.status() ?? {};
    return { damaged, repairedSegments };
  }

  /** How the nodes of the cluster authenticate each other. */
  get membership(): 'secret' | 'auto' | 'none' {
    if (this.#members === undefined) return 'none';
    return this.#members.required ? 'secret' : 'auto';
  }
}
