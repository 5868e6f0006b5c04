import type { ExpiryPause } from '@relevo/base/expiry-clock';
import type { CertificateExpiry } from '@relevo/base/ports';
import { VERSION } from '@relevo/base/version';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import type { NodeConfig, Voter } from '@relevo/node/config/node-config';
import type { BrokerOverload, SkewedMachineClock } from '@relevo/node/peers/calls/inspection';

/** The parts of the description that change while the node runs. */
export interface NodeRuntimeStatus {
  /** The clock of the node's machine, which may differ from the cluster's time. */
  readonly clockMs: number;
  readonly controllerId: number | undefined;
  readonly metadataIndex: number;
  readonly voters: readonly Voter[];
  /** Why the node is not ready; undefined: it is ready. */
  readonly unready: string | undefined;
  readonly membership: 'secret' | 'auto' | 'certificate' | 'none';
  /** Replicas whose logs cannot be used, with the reason. */
  readonly offline: readonly { readonly partition: string; readonly reason: string }[];
  /** The replicas on this node whose logs are damaged but still online, each with its state. */
  readonly damaged: NodeRuntimeStatus['offline'];
  readonly repairedSegments: number;
  /**
   * The space on the data disk. `shortage` says why appends are refused, and is empty if they are
   * accepted.
   */
  readonly disk: {
    readonly freeBytes: number;
    readonly reserveBytes: number;
    readonly shortage: string;
  };
  readonly certificates: readonly CertificateExpiry[];
  readonly tlsRefusal: string;
  readonly openFiles: readonly string[];
  readonly expiryPause: ExpiryPause | undefined;
  readonly aclMode: string;
  readonly overloads: readonly BrokerOverload[];
  readonly wrongClocks: readonly SkewedMachineClock[];
}

export interface NodeDescription extends Omit<NodeRuntimeStatus, 'offline' | 'damaged' | 'voters'> {
  readonly nodeId: number;
  readonly clusterId: string;
  readonly version: string;
  readonly roles: readonly string[];
  readonly rack: string;
  readonly listener: string;
  readonly advertised: readonly AdvertisedListener[];
  /** The id of the active controller, or -1 if none is known. */
  readonly controllerId: number;
  readonly voters: readonly string[];
  readonly unready: string;
  readonly interBrokerListener: string;
  readonly clusterListeners: readonly string[];
  /** Always empty, because a node with such a listener does not start. */
  readonly insecureListeners: readonly string[];
  readonly securityTransition: string;
  readonly offlineReplicas: readonly string[];
  readonly damagedReplicas: readonly string[];
}

/** A node's description lists at most this many offline replicas, and as many damaged ones. */
const LISTED_MAX = 20;

const listed = (replicas: NodeRuntimeStatus['offline']): string[] =>
  replicas.slice(0, LISTED_MAX).map(({ partition, reason }) => `${partition}: ${reason}`);

/** Describes the node to clients of `listener`. */
export const describeNode = (
  config: NodeConfig,
  listener: string,
  state: NodeRuntimeStatus,
): NodeDescription => ({
  nodeId: config['node.id'],
  clusterId: config['cluster.id'],
  version: VERSION,
  roles: config['process.roles'],
  rack: config['broker.rack'],
  clockMs: state.clockMs,
  listener,
  advertised: config['advertised.grpc'],
  controllerId: state.controllerId ?? -1,
  metadataIndex: state.metadataIndex,
  voters: state.voters.map(({ id, address }) => `${id}@${address}`),
  unready: state.unready ?? '',
  interBrokerListener: config['inter.broker.listener.name'],
  clusterListeners: config['cluster.listener.names'],
  insecureListeners: [],
  membership:
    state.membership === 'secret' || config['cluster.node.subjects'] === ''
      ? state.membership
      : 'certificate',
  certificates: state.certificates,
  tlsRefusal: state.tlsRefusal,
  openFiles: state.openFiles,
  expiryPause: state.expiryPause,
  aclMode: state.aclMode,
  securityTransition: config['security.transition'],
  offlineReplicas: listed(state.offline),
  damagedReplicas: listed(state.damaged),
  repairedSegments: state.repairedSegments,
  disk: state.disk,
  overloads: state.overloads,
  wrongClocks: state.wrongClocks,
});
