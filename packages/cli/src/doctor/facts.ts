/** The facts that the doctor has collected: plain data, so that the judging code is easy to test. */
import type { Acl, DeadLetterRight } from '@relevo/base/rights';
import type {
  DeletedTopic,
  DescribeClusterResponse,
  TopicDescription,
} from '@relevo/rpc/gen/client/admin';
import type { DescribeArchiveResponse } from '@relevo/rpc/gen/client/backups';
import type { DescribeGroupResponse } from '@relevo/rpc/gen/client/groups';
import type { ClusterMetadata, NodeDescription } from '@relevo/rpc/gen/client/metadata';
import type { MirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import type { DescribeQueueResponse } from '@relevo/rpc/gen/client/queue-admin';
import type { ScheduleSummary } from '@relevo/rpc/gen/client/schedules';
import type { ReplicaMoveActivity } from '../moves/activity.ts';

export interface GroupAndQueueFacts {
  readonly groups: Map<string, DescribeGroupResponse>;
  readonly queues: Map<string, DescribeQueueResponse>;
  /** How many could not be described. */
  readonly unexamined: number;
  /** This machine's wall clock after the last description, in ms since 1970. */
  readonly atMs: number;
}

/** Result of a name lookup. */
export type DnsResolution =
  | { readonly kind: 'resolved'; readonly ips: readonly string[] }
  /** No such name. */
  | { readonly kind: 'unknown' }
  /** The DNS lookup timed out. */
  | { readonly kind: 'silent'; readonly waitedMs: number }
  | { readonly kind: 'failed'; readonly reason: string };

/** Result of a TCP connection attempt. */
export type ConnectionResult =
  | { readonly kind: 'connected' }
  | { readonly kind: 'refused' }
  /** No answer in time: a firewall, or a host that is down. */
  | { readonly kind: 'silent'; readonly waitedMs: number }
  /** No route to the host or network. */
  | { readonly kind: 'unreachable'; readonly reason: string }
  | { readonly kind: 'failed'; readonly reason: string };

/** What the doctor found on a port where it expected a usable Relevo node. */
export type UnexpectedService =
  /** A gRPC server without Relevo's services. */
  | { readonly kind: 'grpc'; readonly said: string }
  | { readonly kind: 'http2' }
  /** An HTTP/1 server. `ofRelevo` is true if it answers /readyz as a broker's listener.http does. */
  | { readonly kind: 'http'; readonly said: string; readonly ofRelevo: boolean }
  | { readonly kind: 'tls'; readonly protocol: string }
  /** TLS was asked for, and failed. */
  | { readonly kind: 'handshake'; readonly said: string; readonly advice: string }
  /** A Relevo node that refuses the login, or cannot check it now. */
  | { readonly kind: 'login' | 'unchecked'; readonly said: string }
  | { readonly kind: 'kafka' }
  /** A service with an unknown protocol. `said` is the first line that it sent. */
  | { readonly kind: 'other'; readonly said: string }
  /** A server that accepts connections and closes them at once. */
  | { readonly kind: 'closes' }
  /** A server that accepts connections and sends nothing. */
  | { readonly kind: 'mute' };

export type DetectedService =
  | { readonly kind: 'relevo'; readonly node: NodeDescription }
  /** A Relevo broker that this user is not authorized to describe. */
  | { readonly kind: 'restricted' }
  | UnexpectedService;

/** One timed GetNode call, used to measure a node's clock skew and round-trip time. */
export interface ClockSample {
  /** This machine's wall clock as the call was sent, ms since 1970. */
  readonly sentMs: number;
  readonly roundTripMs: number;
  readonly node: NodeDescription;
}

/** The node that one test connection has reached. Behind a load balancer, each may reach a different node. */
export interface RespondingNode {
  readonly ip: string;
  readonly nodeId: number;
  readonly clusterId: string;
}

export interface ProbedIpAddress {
  readonly ip: string;
  readonly connection: ConnectionResult;
}

export interface AddressProbeResults {
  /** The address, as host:port. */
  readonly address: string;
  readonly host: string;
  readonly port: number;
  readonly resolution: DnsResolution;
  /** The result of connecting to each IP address of the host. */
  readonly endpoints: readonly ProbedIpAddress[];
  /** What answers at the address, or undefined if no connection could be made. */
  readonly service: DetectedService | undefined;
  /** Measurements of the node's clock and round-trip time. Empty if no Relevo node answers at this address. */
  readonly samples: readonly ClockSample[];
  /** The nodes reached by connecting to this address repeatedly. They can differ behind a load balancer. */
  readonly answerers: readonly RespondingNode[];
}

/** What the broker at one bootstrap address has reported about the cluster. */
export interface BootstrapBrokerClusterReport {
  readonly address: string;
  /** The cluster metadata, as the listener at this address returns it. */
  readonly metadata: ClusterMetadata | undefined;
  /** Why there is no metadata although a Relevo node answers. */
  readonly refusal: string | undefined;
  readonly cluster: DescribeClusterResponse | undefined;
  readonly clusterRefusal: string | undefined;
  /** The running and suggested reassignments. Missing without an active controller. */
  readonly activity?: ReplicaMoveActivity | undefined;
  /** The deleted topics that can be restored. Undefined if no controller is active or the broker is too old. */
  readonly deletedTopics?: readonly DeletedTopic[] | undefined;
  /** The schedules that the user may see. Undefined if they could not be listed. */
  readonly schedules?: readonly ScheduleSummary[] | undefined;
  /** The groups and queues that the user may see. Undefined if no controller is active. */
  readonly readers?: GroupAndQueueFacts | undefined;
  /** The object store's status, fetched at `atMs`. Undefined if no controller is active or the broker is too old. */
  readonly archive?:
    | {
        readonly status?: DescribeArchiveResponse;
        readonly failure?: string;
        readonly atMs: number;
      }
    | undefined;
  readonly mirrors?: readonly MirrorStatus[] | undefined;
  readonly mirrorsFailure?: string | undefined;
  /** The topics that have `topic.frozen=true`. */
  readonly frozenTopics?: readonly string[] | undefined;
  /** Whether ACLs let each share group write to its dead-letter topic. Undefined without ACLs . */
  readonly deadLetterRights?: readonly DeadLetterRight[] | undefined;
  /** Undefined without ACLs, or if the user may not list them. */
  readonly acls?: readonly Acl[] | undefined;
  /** The cluster's settings for the replicas of new topics, by name. Undefined if they are not needed or hidden. */
  readonly defaults?: ReadonlyMap<string, string> | undefined;
  /** Input for the checks of availability zones (racks). Undefined if those checks are skipped. */
  readonly zones?: ZoneFacts | undefined;
}

export interface ZoneFacts {
  readonly topics: readonly TopicDescription[];
  /** The controller-only nodes that answered. They are asked directly, as cluster metadata lacks their racks. */
  readonly voters: readonly NodeDescription[];
  /** The error message, if the topics or their settings could not be fetched. */
  readonly failure: string | undefined;
}

export interface DoctorClusterFacts {
  /** The version of this program. */
  readonly version: string;
  readonly given: readonly BootstrapBrokerClusterReport[];
  /** The probe results for each bootstrap address and each address that a broker advertises. */
  readonly addresses: ReadonlyMap<string, AddressProbeResults>;
  /** min.insync.replicas of under-replicated topics, by topic name. */
  readonly minInSync: ReadonlyMap<string, number>;
}

/** A Relevo node that answered. */
export interface DoctorReachedNode {
  readonly address: string;
  readonly node: NodeDescription;
  readonly samples: readonly ClockSample[];
}

/** Lists the nodes that answered. A node reached at several addresses is listed once, with its advertised one. */
export function nodesReachedByDoctor(facts: DoctorClusterFacts): readonly DoctorReachedNode[] {
  const byId = new Map<string, DoctorReachedNode>();
  for (const { address, service, samples } of facts.addresses.values()) {
    if (service?.kind !== 'relevo') continue;
    const { node } = service;
    const isAdvertised = node.advertised.some((one) => one.address === address);
    const key = `${node.clusterId} ${node.nodeId}`;
    if (isAdvertised || !byId.has(key)) byId.set(key, { address, node, samples });
  }
  return [...byId.values()].sort((a, b) => a.node.nodeId - b.node.nodeId);
}

export const hasZones = ({ brokers }: DescribeClusterResponse): boolean =>
  new Set(brokers.map(({ rack }) => rack)).size > 1;

/** Returns the cluster metadata of the first bootstrap broker that gave any. */
export const firstBootstrapMetadata = (facts: DoctorClusterFacts): ClusterMetadata | undefined =>
  facts.given.find(({ metadata }) => metadata !== undefined)?.metadata;
