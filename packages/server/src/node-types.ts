import type { ConnectionPeer } from '@relevo/base/ports';
import type { ClusterDefaults } from '@relevo/controller/commands';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import type { BrokerHostedGroupConsumers } from '@relevo/groups/relayed/broker-hosted-group-consumers';
import type { InspectionServices } from '@relevo/http-server/inspection/create-inspection';
import type { HttpConsumeServices } from '@relevo/http-server/stateless/create-stateless';
import type { NodeComponent } from '@relevo/node/component';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { InternalTopics } from '@relevo/node/coordinators/internal-topics';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { QuorumView } from '@relevo/node/metadata/cluster-description';
import type { StartError } from '@relevo/node/start-error';
import type { ClockSynchronizerOptions } from '@relevo/node/time/clock-synchronizer';
import type { BrokerShareGroupApi } from '@relevo/queues/shares/share-io';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { Authorizer } from '@relevo/services/core/access';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { ProducerIdAllocator } from '@relevo/services/core/producer-id-allocator';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';

/** A node of the cluster: a controller, a broker, or both. */
export interface Node {
  /**
   * The node's current settings. The logger and the connection limits do not follow changes by
   * themselves: `main.ts` passes changes on to them.
   */
  readonly settings: LiveNodeSettings;
  /** Starts the node, or rejects with a StartError. Once it resolves, the node listens, but may not be ready yet. */
  start(): Promise<void>;
  /**
   * Moves leadership away, then stops everything. May be called at any time, also when `start`
   * failed.
   */
  stop(): Promise<void>;
  /**
   * Returns why the node should get no traffic now, or undefined if it is ready. If `excluded` is
   * `disk`, a lack of disk space is ignored.
   */
  unready(excluded?: 'disk'): string | undefined;
  /** Returns why the node should be restarted, or undefined if it is healthy. */
  unhealthy(): string | undefined;
  /**
   * Returns this node's view of the controller quorum. Undefined if the node is not a controller,
   * or has not started.
   */
  quorum(): QuorumView | undefined;
  /**
   * Returns a line for each problem that an operator should fix, but that does not stop the node,
   * such as an invalid TLS file or an unusable replica.
   */
  warnings(): readonly string[];
  /** Rejects with an ApiError unless this caller of `listener.http` may see metrics and warnings. */
  admitMonitor(origin: ConnectionPeer, authorization: string | undefined): Promise<void>;
  /**
   * Returns the function that creates the handler of the HTTP API, or undefined if the node does
   * not serve that API.
   */
  httpDoor(): NodeComponent['http'];
  /** Adds a listener that is called once, when the node has failed and must be stopped. */
  onFatal(listener: (reason: StartError) => void): void;
}

/** The broker internals that are passed to extra components, such as those that tests add. */
export interface BrokerParts {
  readonly partitions: PartitionIo;
  readonly controller: ControllerAdminClient;
  readonly producerIds: ProducerIdAllocator;
  readonly relay: ProduceConsumeProxy;
  readonly fetchBudget: FetchMemoryBudget;
  readonly groupConsumers: BrokerHostedGroupConsumers;
  readonly shares: BrokerShareGroupApi;
  readonly inspection: InspectionServices;
  readonly stateless: HttpConsumeServices;
  readonly internalTopics: InternalTopics;
  readonly image: () => ClusterImage;
}

/** Options that apply to one start of a node, and cannot be set in its configuration file. */
export interface NodeStartOptions extends ClockSynchronizerOptions {
  /**
   * Decides what clients may do. By default the ACLs in the metadata decide, as `acl.mode` says.
   */
  readonly authorizer?: Authorizer;
  /**
   * Makes this voter continue without the other voters, on an operator's decision. See
   * `RaftDriverOptions.forceNewCluster`.
   */
  readonly forceNewCluster?: boolean;
  /** A metadata snapshot is taken after this many entries; default: see `RaftDriverOptions`. */
  readonly snapshotEntries?: number;
  /** Creates extra components that start and stop with the broker. Used by tests and `relevo backup drill`. */
  readonly components?: (parts: BrokerParts) => readonly NodeComponent[];
  /** Called with the new cluster metadata after each change, before the node's components are notified. */
  readonly onImage?: (image: ClusterImage) => void;
  /**
   * The feature levels that the node supports, so that a test can imitate another version of
   * Relevo. Default: the levels of this version.
   */
  readonly features?: SupportedFeatures;
  /** Whether a gap of more than a day pauses deletion by age. Default: true. Tests that fake the time turn it off. */
  readonly pausesExpiry?: boolean;
  /** Overrides of the built-in defaults; for tests. */
  readonly defaults?: Pick<ClusterDefaults, 'firstElectionsPerEntry'>;
}
