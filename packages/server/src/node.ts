/**
 * Creates the components of a node, and defines their start order. The clock, disk and network are
 * injected, so the same code runs on a real machine (`main.ts`) and in the simulator.
 */
import { ArchiveObjectStoreClient } from '@relevo/archive/archive-object-store-client';
import type { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { OverloadTimeoutScaler } from '@relevo/base/overload-timeout-scaler';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { ClusterImage } from '@relevo/controller/image';
import { MqttTopicMapping } from '@relevo/mqtt/services/topic-mapping';
import { ArchiveController } from '@relevo/node/archive/archive-controller';
import type { NodeComponent } from '@relevo/node/component';
import { liveClusterDefaults } from '@relevo/node/config/defaults';
import { parseMqttTopicRules } from '@relevo/node/config/mqtt-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import {
  controllerComponent,
  createController,
  quorumHandoverComponent,
} from '@relevo/node/controller/create-controller';
import { quorumView } from '@relevo/node/controller/quorum-view';
import { IpChangeHandler } from '@relevo/node/lifecycle/ip-change-handler';
import { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import { StaleAdminRequestGuard } from '@relevo/node/lifecycle/change-order';
import { ControllerClient } from '@relevo/node/lifecycle/controller-client';
import { shutdownComponent, createBrokerLifecycle } from '@relevo/node/lifecycle/create-lifecycle';
import { DiskHealthCheck } from '@relevo/node/lifecycle/disk-health-check';
import { watchControllerLatency } from '@relevo/node/lifecycle/controller-latency-watch';
import { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import { InboundReachabilityProbe } from '@relevo/node/lifecycle/inbound-reachability-probe';
import { markDecommissioned } from '@relevo/node/lifecycle/decommission-marker';
import { RetentionClock } from '@relevo/node/metadata/retention-clock';
import { KnownVoters } from '@relevo/node/metadata/known-voters';
import { createMetadataFollower } from '@relevo/node/metadata/metadata-follower';
import { MetadataPublisher } from '@relevo/node/metadata/metadata-publisher';
import { PeerNodeClient } from '@relevo/node/metadata/peer-node-client';
import { createVoterDnsStartupCheck } from '@relevo/node/metadata/voter-dns-startup-check';
import { featureCheckComponent, supportedFeatures } from '@relevo/node/metadata/supported-features';
import type { NodeDeps } from '@relevo/node/node-deps';
import { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { withExpectedClusterId, withExpectedNodeId } from '@relevo/node/peers/own-cluster';
import { createPeerAuth } from '@relevo/node/security/create-peer-auth';
import { StartError } from '@relevo/node/start-error';
import { ClockSynchronizer } from '@relevo/node/time/clock-synchronizer';
import { createClusterServices } from '@relevo/services/core/cluster-services';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { createSecurity } from '@relevo/services/security/create-security';
import { createClientFacingServices } from './client-services.ts';
import { metadataOverGrpc } from './grpc/grpc-door.ts';
import { Listeners } from './listeners.ts';
import { NodeHealth } from './node-health.ts';
import type { Node, NodeStartOptions } from './node-types.ts';
import {
  createPartitionManager,
  loadReportsComponent,
  partitionsComponent,
} from './create-partitions.ts';
import { RunningNode } from './running-node.ts';
import type { NodeParts, NodeDepsWithOpenDataDirectory } from './running-node.ts';

const DEFAULT_HEAP_BYTES = 4 * 1024 ** 3;

export const createNode = (
  config: NodeConfig,
  deps: NodeDeps,
  options: NodeStartOptions = {},
): Node => new RunningNode(config, deps, (opened) => assemble(config, opened, options));

function assemble(
  config: NodeConfig,
  given: NodeDepsWithOpenDataDirectory,
  options: NodeStartOptions,
): NodeParts {
  const opened = { ...given, roundTripMs: config['cluster.round.trip.ms'] };
  const { settings, directory, onFatal } = opened;
  const defaults = liveClusterDefaults(settings, options.defaults);
  const publisher = new MetadataPublisher(opened);
  publisher.subscribe((_, changed) => options.onImage?.(changed));
  publisher.subscribe((_, changed) => settings.imageChanged(changed));
  const image = (): ClusterImage => publisher.image();
  const known: KnownVoters = new KnownVoters(config, directory.root, {
    ...opened,
    dial: (address) => transport.dial(address),
    isLost: () => publisher.controller() === undefined || follower?.knowsLeader === false,
  });
  const idAt = (address: string): number | undefined =>
    known.voters().find((voter) => voter.address === address)?.id ??
    [...image().brokers.values()].find(({ peerAddress }) => peerAddress === address)?.id;
  const toNodes = withExpectedNodeId(opened.transport, config['cluster.id'], idAt);
  const members = createPeerAuth(config, { ...opened, transport: toNodes }, { publisher, known });
  const transport = members?.transport ?? toNodes;
  const supported = supportedFeatures(config, options.features);
  const stateBudgets = new StateMemoryBudgets(opened.heapBytes ?? DEFAULT_HEAP_BYTES, opened);
  const localHealth = new OverloadTimeoutScaler(opened);
  const ports = { ...opened, transport, stateBudgets, localHealth };
  const expiry: RetentionClock = new RetentionClock(
    { ...opened, image, controller: () => controller?.controller },
    { pauses: options.pausesExpiry ?? true },
  );
  const objects = new ArchiveObjectStoreClient(opened);
  const deps = { ...ports, publisher, image, supported, known, objects, expiry };
  const measured = { ...deps, timers: localHealth.timers };
  // Calls to other nodes carry the expected cluster id. A mismatch is retried, because stale DNS
  // may have caused it. On a node's very first start, a wrong `cluster.id` is the likelier cause.
  // So such a node omits the id, and its registration fails for good instead of being retried.
  const isNew = (): boolean => directory.incarnations.length <= 1 && image().brokers.size === 0;
  const expected = (): string | undefined => (isNew() ? undefined : config['cluster.id']);
  const inCluster = { ...deps, transport: withExpectedClusterId(transport, expected) };

  // Create the components that track the cluster's metadata, and register this node in it.
  const sessionTimeoutMs = config['broker.session.timeout.ms'];
  const controllers = (): readonly string[] => known.addresses();
  const client = new ControllerClient(inCluster, { controllers, sessionTimeoutMs });
  const diskHealthCheck = new DiskHealthCheck(deps, { directory: directory.root });
  const controller = config['process.roles'].includes('controller')
    ? createController(config, measured, defaults, options)
    : undefined;
  const follower = controller === undefined ? createMetadataFollower(config, deps) : undefined;
  const names = createVoterDnsStartupCheck(config, deps, () => known.voters());
  const refused = (error: ApiError): void => {
    if (error.code === 'BROKER_DECOMMISSIONED') void markDecommissioned(config, deps).then(onFatal);
    else onFatal(new StartError('configuration', error.message));
  };
  const onCounted = watchControllerLatency(deps, config['controller.quorum.heartbeat.interval.ms']);
  const lifecycle = config['process.roles'].includes('broker')
    ? createBrokerLifecycle(config, {
        ...measured,
        client,
        diskHealthCheck,
        onCounted,
        onRoundTrip: (tookMs) => controller?.degradations.noteOwnRoundTrip(tookMs),
        onFatal: refused,
        isAddressPending: (): boolean => addressChange.pending !== undefined,
      })
    : undefined;
  const order = new StaleAdminRequestGuard(deps);
  const controllerAdmin = new ControllerAdminClient(client, { ...deps, order });
  const freshness = new MetadataFreshness({ ...deps, controller: controllerAdmin, lifecycle });
  const isServing = (): boolean => freshness.isolationReason === undefined;
  const otherNodes = new PeerNodeClient(config['node.id'], inCluster);
  const reachability = new InboundReachabilityProbe(config, { image, otherNodes, isServing });
  const timekeeper = new ClockSynchronizer(config['node.id'], { ...deps, otherNodes }, options);
  const addressChange = new IpChangeHandler(config, {
    ...deps,
    reachability,
    topicDefaults: defaults.topic,
    controller: controllerAdmin,
    quorum: controller?.quorum,
  });

  // Services for clients.
  const partitions =
    lifecycle &&
    createPartitionManager(
      config,
      { ...deps, client, lifecycle, freshness, diskHealthCheck },
      defaults.topic,
    );
  const watched = { addressChange, freshness, directory, partitions, members };
  const health = new NodeHealth({ ...watched, quorum: controller?.quorum });
  const brokerCalls = new InterBrokerCalls(brokerId(config['node.id']), inCluster);
  const below = {
    ...deps,
    controller: controllerAdmin,
    client,
    freshness,
    topicDefaults: defaults.topic,
    brokerCalls,
  };
  const mqttMapping = new MqttTopicMapping(parseMqttTopicRules(config));
  const { revocations, auditLog, admitMonitor, ...security } = createSecurity(
    config,
    { ...below, partitions, topicsOfMqttFilter: (filter) => mqttMapping.targetsOf(filter) },
    options.authorizer,
  );
  const fetchBudget = createFetchMemoryBudget(config['fetch.memory.max.bytes'], deps);
  const node = { ...below, ...security, fetchBudget, wrongClocks: () => timekeeper.wrongClocks };
  const { component: clusterServices, ...cluster } = createClusterServices(config, {
    ...node,
    defaults,
    partitions,
    lifecycle,
    health,
  });
  const services =
    lifecycle &&
    partitions &&
    createClientFacingServices(config, { ...node, ...cluster, partitions, lifecycle }, options);
  const listeners = new Listeners(config, { ...node, members, components: () => components });

  // Components start in this order, and stop in reverse. They also get metadata changes in this
  // order, so the partitions apply a change before the services that could reveal it to clients.
  const components: readonly NodeComponent[] = [
    {
      name: 'data directory',
      stop: () =>
        directory.close(partitions?.highWatermarks() ?? new Map(), partitions?.cleanEnds()),
    },
    featureCheckComponent(supported, deps, lifecycle),
    {
      name: 'known voters',
      routes: () => known.routes(),
      start: () => known.start(),
      stop: () => known.close(),
    },
    { name: 'disk health check', stop: () => diskHealthCheck.close() },
    { name: 'order of changes', start: () => order.start(), stop: () => order.stop() },
    { name: 'controller client', stop: () => client.close() },
    revocations,
    // The network listeners open before the controller starts, so that voters can reach each other.
    // They close before the controller stops, so they need two entries in this list.
    { name: 'listeners, opened', start: () => listeners.open() },
    timekeeper,
    ...(controller === undefined ? [] : [controllerComponent(controller)]),
    { name: 'listeners, closed', stop: () => listeners.close() },
    { name: 'metadata follower', start: () => follower?.start(), stop: () => follower?.close() },
    expiry,
    ...(partitions === undefined ? [] : [partitionsComponent(partitions)]),
    ...(lifecycle && partitions
      ? [loadReportsComponent(config, partitions, { ...deps, client, lifecycle })]
      : []),
    brokerCalls,
    ...(controller ? [new ArchiveController({ ...below, ...controller })] : []),
    auditLog,
    ...(services ?? []),
    clusterServices,
    metadataOverGrpc(config, { ...node, ...cluster }),
    quorumHandoverComponent(controller?.quorum, deps),
    { name: 'quorum names', start: () => names.start(), stop: () => names.close() },
    ...(lifecycle === undefined ? [] : [shutdownComponent(lifecycle, config, deps)]),
    {
      name: 'registration',
      routes: () => reachability.routes(),
      // Register in the background: finding a controller may take long, and must not block the
      // start.
      start: () => addressChange.start(() => void lifecycle?.start()),
      stop: () => addressChange.stop(),
    },
  ];
  publisher.subscribe((delta, changed) => {
    for (const component of components) component.imageChanged?.(delta, changed);
  });
  return {
    components,
    health,
    admitMonitor,
    quorum: () => controller && quorumView(controller.quorum),
  };
}
