/**
 * One node, built on the ports: `main.ts` runs it on a machine, `simulation` in a seeded world.
 * This file creates the parts and puts them in order; their folders say what they do.
 */
import { Objects } from '@relevo/archive/objects';
import type { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { StateBudgets } from '@relevo/base/state-budgets';
import type { ClusterImage } from '@relevo/controller/image';
import { ArchiveController } from './archive/archive-controller.ts';
import { clientServices } from './client-services.ts';
import type { Component } from './component.ts';
import { followDefaults } from './config/defaults.ts';
import { mqttRules } from './config/mqtt-config.ts';
import type { NodeConfig } from './config/node-config.ts';
import { AddressChange } from './lifecycle/address-change.ts';
import { ControllerAdminClient } from './lifecycle/admin-client.ts';
import {
  controllerComponent,
  createController,
  quorumLeadership,
} from './controller/create-controller.ts';
import { metadataOverGrpc } from './doors/grpc/grpc-door.ts';
import { ChangeOrder } from './lifecycle/change-order.ts';
import { ControllerClient } from './lifecycle/controller-client.ts';
import { controlledShutdown, createLifecycle } from './lifecycle/create-lifecycle.ts';
import { DiskHealthCheck } from './lifecycle/disk-health-check.ts';
import { watchDistance } from './lifecycle/distance-watch.ts';
import { Reachability } from './lifecycle/reachability.ts';
import { retire } from './lifecycle/retirement.ts';
import { MetadataFreshness } from './lifecycle/metadata-freshness.ts';
import { Listeners } from './listeners.ts';
import { LocalHealth } from '@relevo/base/local-health';
import { KnownVoters } from './metadata/known-voters.ts';
import { createFollower } from './metadata/metadata-follower.ts';
import { MetadataPublisher } from './metadata/metadata-publisher.ts';
import { featuresComponent, supportedFeatures } from './metadata/supported-features.ts';
import type { NodeDeps } from './node-deps.ts';
import { NodeHealth } from './node-health.ts';
import type { Node, StartOptions } from './node-types.ts';
import {
  createPartitions,
  loadReportsComponent,
  partitionsComponent,
} from './create-partitions.ts';
import { BrokerCalls } from './peers/broker-calls.ts';
import { createQuorumNames } from './metadata/quorum-names.ts';
import { quorumView } from './controller/quorum-view.ts';
import { expectingCluster } from './peers/own-cluster.ts';
import { RunningNode } from './running-node.ts';
import type { Assembled, Opened } from './running-node.ts';
import { createMembers } from './security/create-members.ts';
import { createClusterServices } from './services/core/cluster-services.ts';
import { createFetchBudget } from './services/core/fetch-budget.ts';
import { Mapping } from './services/mqtt/mapping.ts';
import { createSecurity } from './services/security/create-security.ts';
import { StartError } from './start-error.ts';

const DEFAULT_HEAP_BYTES = 4 * 1024 ** 3;

export const createNode = (config: NodeConfig, deps: NodeDeps, options: StartOptions = {}): Node =>
  new RunningNode(config, deps, (opened) => assemble(config, opened, options));

function assemble(config: NodeConfig, given: Opened, options: StartOptions): Assembled {
  const opened = { ...given, roundTripMs: config['cluster.round.trip.ms'] };
  const { settings, directory, onFatal } = opened;
  const defaults = followDefaults(settings, options.defaults);
  const topicDefaults = defaults.topic;
  const publisher = new MetadataPublisher(opened);
  publisher.subscribe((_, changed) => options.onImage?.(changed));
  publisher.subscribe((_, changed) => settings.imageChanged(changed));
  const image = (): ClusterImage => publisher.image();
  const known: KnownVoters = new KnownVoters(config, directory.root, {
    ...opened,
    dial: (address) => transport.dial(address),
    isLost: () => publisher.controller() === undefined || follower?.knowsLeader === false,
  });
  const members = createMembers(config, opened, publisher, known);
  const transport = members?.transport ?? opened.transport;
  const supported = supportedFeatures(config, options.features);
  const stateBudgets = new StateBudgets(opened.heapBytes ?? DEFAULT_HEAP_BYTES, opened);
  const ports = { ...opened, transport, stateBudgets, localHealth: new LocalHealth(opened) };
  const deps = { ...ports, publisher, image, supported, known, objects: new Objects(opened) };
  const measured = { ...deps, timers: deps.localHealth.timers };
  // A new node that meets another cluster has wrong settings, and must get the refusal that stops it.
  const isNew = (): boolean => directory.incarnations.length <= 1 && image().brokers.size === 0;
  const expected = (): string | undefined => (isNew() ? undefined : config['cluster.id']);
  const inCluster = { ...deps, transport: expectingCluster(transport, expected) };

  // Cluster metadata and membership.
  const sessionTimeoutMs = config['broker.session.timeout.ms'];
  const controllers = (): readonly string[] => known.addresses();
  const client = new ControllerClient(inCluster, { controllers, sessionTimeoutMs });
  const diskHealthCheck = new DiskHealthCheck(deps, { directory: directory.root });
  const controller = config['process.roles'].includes('controller')
    ? createController(config, measured, defaults, options)
    : undefined;
  const follower = controller === undefined ? createFollower(config, deps) : undefined;
  const names = createQuorumNames(config, deps, () => known.voters());
  const refused = (error: ApiError): void => {
    if (error.code === 'BROKER_DECOMMISSIONED') void retire(config, deps).then(onFatal);
    else onFatal(new StartError('configuration', error.message));
  };
  const onCounted = watchDistance(deps, config['controller.quorum.heartbeat.interval.ms']);
  const lifecycle = config['process.roles'].includes('broker')
    ? createLifecycle(config, {
        ...measured,
        client,
        diskHealthCheck,
        onCounted,
        onRoundTrip: (tookMs) => controller?.degradations.noteOwnRoundTrip(tookMs),
        onFatal: refused,
        isAddressPending: (): boolean => addressChange.pending !== undefined,
      })
    : undefined;
  const order = new ChangeOrder(deps);
  const controllerAdmin = new ControllerAdminClient(client, { ...deps, order });
  const freshness = new MetadataFreshness({ ...deps, controller: controllerAdmin, lifecycle });
  const isServing = (): boolean => freshness.cutOff === undefined;
  const reachability = new Reachability(config, { ...inCluster, isServing });
  const addressChange = new AddressChange(config, {
    ...deps,
    reachability,
    topicDefaults,
    controller: controllerAdmin,
    quorum: controller?.quorum,
  });

  // Services for clients.
  const partitions =
    lifecycle &&
    createPartitions(
      config,
      { ...deps, client, lifecycle, freshness, diskHealthCheck },
      topicDefaults,
    );
  const health = new NodeHealth({ addressChange, freshness, directory, partitions, members });
  const brokerCalls = new BrokerCalls(brokerId(config['node.id']), inCluster);
  const below = {
    ...deps,
    controller: controllerAdmin,
    client,
    freshness,
    topicDefaults,
    brokerCalls,
  };
  const mqttMapping = new Mapping(mqttRules(config));
  const { revocations, auditLog, admitMonitor, ...security } = createSecurity(
    config,
    { ...below, partitions, topicsOfMqttFilter: (filter) => mqttMapping.targetsOf(filter) },
    options.authorizer,
  );
  const fetchBudget = createFetchBudget(config['fetch.memory.max.bytes'], deps);
  const node = { ...below, ...security, fetchBudget };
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
    clientServices(config, { ...node, ...cluster, partitions, lifecycle }, options);
  const listeners = new Listeners(config, { ...node, members, components: () => components });

  // Components start first to last, and stop last to first. In this order, changes of the cluster
  // image reach the partitions before any client sees them.
  const components: readonly Component[] = [
    {
      name: 'data directory',
      stop: () =>
        directory.close(partitions?.highWatermarks() ?? new Map(), partitions?.cleanEnds()),
    },
    featuresComponent(supported, deps),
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
    // The listeners open before the quorum starts, because the voters must reach each other, and
    // close before it stops.
    { name: 'listeners, opened', start: () => listeners.open() },
    ...(controller === undefined ? [] : [controllerComponent(controller)]),
    { name: 'listeners, closed', stop: () => listeners.close() },
    { name: 'metadata follower', start: () => follower?.start(), stop: () => follower?.close() },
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
    quorumLeadership(controller?.quorum, deps),
    { name: 'quorum names', start: () => names.start(), stop: () => names.close() },
    ...(lifecycle === undefined ? [] : [controlledShutdown(lifecycle, config, deps)]),
    {
      name: 'registration',
      routes: () => reachability.routes(),
      // Not awaited: it may take long to find a controller, and the node is up meanwhile.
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
