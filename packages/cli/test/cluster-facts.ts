/** The doctor's facts about a healthy cluster of three brokers, with optional changes. */
import type {
  AddressProbeResults,
  ConnectionResult,
  DoctorClusterFacts,
  BootstrapBrokerClusterReport,
  ClockSample,
} from '#compiled/doctor/facts';
import {
  describeClusterResponse,
  quorumVoter,
  type QuorumVoter,
} from '@relevo/rpc/gen/client/admin';
import {
  brokerMetadata,
  clusterMetadata,
  nodeDescription,
  partitionMetadata,
  topicMetadata,
  type NodeDescription,
  type PartitionMetadata,
} from '@relevo/rpc/gen/client/metadata';

export const VOTERS: readonly string[] = ['1@broker-1:9093', '2@broker-2:9093', '3@broker-3:9093'];
export const addressOf = (id: number): string => `broker-${id}:9093`;

export interface Change {
  /** Changes to the description of each node. */
  readonly node?: (id: number) => Partial<NodeDescription>;
  readonly samples?: (id: number) => readonly Partial<ClockSample>[];
  readonly look?: (id: number) => Partial<AddressProbeResults>;
  readonly fenced?: readonly number[];
  readonly partition?: Partial<PartitionMetadata>;
  readonly minInSync?: number;
  readonly cluster?: Parameters<typeof describeClusterResponse>[0];
  readonly given?: Partial<BootstrapBrokerClusterReport>;
  readonly version?: string;
}

export const nodeOf = (id: number, change: Change): NodeDescription =>
  nodeDescription({
    nodeId: id,
    clusterId: 'unit',
    version: '1.0.0',
    roles: ['broker', 'controller'],
    clockMs: 1_000_000,
    listener: 'default',
    advertised: [{ listener: 'default', address: addressOf(id) }],
    interBrokerListener: 'default',
    clusterListeners: ['default'],
    membership: 'secret',
    controllerId: 1,
    metadataIndex: 5000,
    voters: VOTERS,
    ...change.node?.(id),
  });

function lookAt(id: number, change: Change): AddressProbeResults {
  const node = nodeOf(id, change);
  const samples = change.samples?.(id) ?? [{}];
  return {
    address: addressOf(id),
    host: `broker-${id}`,
    port: 9093,
    resolution: { kind: 'resolved', ips: [`10.0.0.${id}`] },
    endpoints: [{ ip: `10.0.0.${id}`, connection: { kind: 'connected' } }],
    service: { kind: 'relevo', node },
    samples: samples.map((more) => ({ sentMs: 1_000_000, roundTripMs: 2, node, ...more })),
    answerers: [{ ip: `10.0.0.${id}`, nodeId: id, clusterId: 'unit' }],
    ...change.look?.(id),
  };
}

/** Three brokers and one topic with one partition on all of them; healthy except for `change`. */
export function factsOf(change: Change = {}): DoctorClusterFacts {
  const partition = partitionMetadata({
    partition: 0,
    leader: 1,
    replicas: [1, 2, 3],
    isr: [1, 2, 3],
    ...change.partition,
  });
  const metadata = clusterMetadata({
    clusterId: 'unit',
    controllerId: 1,
    brokers: [1, 2, 3].map((id) =>
      brokerMetadata({
        id,
        address: addressOf(id),
        fenced: change.fenced?.includes(id) ?? false,
      }),
    ),
    topics: [topicMetadata({ name: 'orders', partitionCount: 1, partitions: [partition] })],
  });
  const cluster = describeClusterResponse({
    clusterId: 'unit',
    controllerId: 1,
    committedIndex: 5000,
    voters: [1, 2, 3].map((id) => voter(id)),
    ...change.cluster,
  });
  const given: BootstrapBrokerClusterReport = {
    address: addressOf(1),
    metadata,
    refusal: undefined,
    cluster,
    clusterRefusal: undefined,
    ...change.given,
  };
  return {
    version: change.version ?? '1.0.0',
    given: [given],
    addresses: new Map([1, 2, 3].map((id) => [addressOf(id), lookAt(id, change)])),
    minInSync: new Map(change.minInSync === undefined ? [] : [['orders', change.minInSync]]),
  };
}

export const voter = (id: number, more: Parameters<typeof quorumVoter>[0] = {}): QuorumVoter =>
  quorumVoter({ id, address: addressOf(id), matchIndex: 5000, silentForMs: 20, ...more });

export const unreached = (
  id: number,
  connection: ConnectionResult,
): Partial<AddressProbeResults> => ({
  endpoints: [{ ip: `10.0.0.${id}`, connection }],
  service: undefined,
  samples: [],
  answerers: [],
});
