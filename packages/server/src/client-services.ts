/**
 * Builds what a broker offers to clients on top of its partitions: services, coordinators, and the
 * doors (protocol front ends) that call them.
 */
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { createGroupServices } from '@relevo/groups/create-group-services';
import { LagHistory } from '@relevo/groups/lag-history';
import { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import { BrokerHostedGroupConsumers } from '@relevo/groups/relayed/broker-hosted-group-consumers';
import { createHttpApiServer } from '@relevo/http-server/door/http-door';
import { createInspectionServices } from '@relevo/http-server/inspection/create-inspection';
import { createHttpConsumeServices } from '@relevo/http-server/stateless/create-stateless';
import { createKafkaProtocolServer } from '@relevo/kafka-server/kafka-door';
import { MqttProtocolServer } from '@relevo/mqtt/door/mqtt-protocol-server';
import { createMqttServices } from '@relevo/mqtt/services/create-mqtt';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import { createMirrorSnapshotChunkStore } from '@relevo/node/coordinators/create-chunks';
import { createGroupCoordinators } from '@relevo/node/coordinators/create-groups';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type { ControllerClient } from '@relevo/node/lifecycle/controller-client';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { MetadataPublisher } from '@relevo/node/metadata/metadata-publisher';
import type { NodeDeps } from '@relevo/node/node-deps';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type { SkewedMachineClock } from '@relevo/node/peers/calls/inspection';
import { createNamedJobServices } from '@relevo/queues/names/create-job-names';
import { createScheduleService } from '@relevo/queues/schedules/create-schedules';
import { findOpenDeadLetter } from '@relevo/queues/services/open-dead-letters';
import { QueueAdmin } from '@relevo/queues/services/queue-admin';
import { QueueSettingsService } from '@relevo/queues/services/queue-settings-service';
import { relayWorkerStream } from '@relevo/queues/services/relayed-worker';
import { ShareSessions } from '@relevo/queues/services/share-sessions';
import { LeaderProxyShareSource } from '@relevo/queues/services/leader-proxy-share-source';
import { WorkerStreams } from '@relevo/queues/services/worker-streams';
import { createShareServices } from '@relevo/queues/shares/create-shares';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { AccessControl } from '@relevo/services/core/access';
import type { ClusterAdminService } from '@relevo/services/core/admin';
import type { BackupService } from '@relevo/services/core/backups';
import type { BalancingService } from '@relevo/services/core/balancing';
import type { BrokerSettingsService } from '@relevo/services/core/broker-settings';
import { callerFromIdentity } from '@relevo/services/core/caller';
import { deadLetterPrincipalMayWrite } from '@relevo/services/core/owners';
import type { FetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import type { LogDirUsageService } from '@relevo/services/core/log-dir-usage-service';
import type { ReassignmentService } from '@relevo/services/core/reassignment-service';
import { createRecordServices } from '@relevo/services/core/record-services';
import { ProxyTargetBrokerChooser } from '@relevo/services/core/proxy-target-broker-chooser';
import type { DeletedTopicService } from '@relevo/services/core/deleted-topic-service';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { createIdempotentSends } from '@relevo/services/relay/create-idempotent-sends';
import { createProduceConsumeProxy } from '@relevo/services/relay/create-relay';
import { createSchemaServices } from '@relevo/services/schemas/create-schemas';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { createTransactionCoordinators } from '@relevo/transactions/coordinator/create-transactions';
import { createTransactionServices } from '@relevo/transactions/services/create-transaction-services';
import { groupsOverGrpc } from './grpc/group-door.ts';
import { recordsOverGrpc } from './grpc/grpc-door.ts';
import { mirrorsOverGrpc } from './grpc/mirrors-door.ts';
import { mqttClientsOverGrpc } from './grpc/mqtt-admin-door.ts';
import { queuesOverGrpc } from './grpc/queue-door.ts';
import { schedulesOverGrpc } from './grpc/schedules-door.ts';
import { schemaRegistryGrpcComponent } from './grpc/schemas-door.ts';
import { transactionsOverGrpc } from './grpc/transaction-door.ts';
import type { NodeStartOptions } from './node-types.ts';
import { createMirrorServices } from './mirrors/create-mirror-services.ts';
import { brokerSettingsForMirrorComparison } from './mirrors/local-settings.ts';
import { createLocalStateAccessForMirrors } from './mirrors/local-state.ts';

/** The dependencies of the services that a broker offers to clients. */
export interface ClientServicesDeps extends NodeDeps, SecurityServices {
  readonly stateBudgets: StateMemoryBudgets;
  readonly expiry: ExpiryClock;
  readonly brokerCalls: InterBrokerCalls;
  readonly image: () => ClusterImage;
  readonly publisher: MetadataPublisher;
  readonly partitions: PartitionIo;
  readonly lifecycle: BrokerLifecycle;
  readonly freshness: MetadataFreshness;
  readonly client: ControllerClient;
  readonly controller: ControllerAdminClient;
  readonly access: AccessControl;
  readonly fetchBudget: FetchMemoryBudget;
  readonly admin: ClusterAdminService;
  readonly moves: ReassignmentService;
  readonly balancing: BalancingService;
  readonly undo: DeletedTopicService;
  readonly backups: BackupService;
  readonly staleForMs: () => number | undefined;
  readonly settings: LiveNodeSettings;
  readonly brokerSettings: BrokerSettingsService;
  readonly topics: TopicMetadataService;
  readonly logs: LogDirUsageService;
  readonly topicDefaults: TopicSettings;
  readonly wrongClocks: () => readonly SkewedMachineClock[];
}

/** The basic dependencies, such as the clock and the cluster metadata, that every client service gets. */
type Environment = InjectableIoPorts &
  Pick<ClientServicesDeps, 'codecs' | 'image' | 'stateBudgets'> & {
    readonly isIsolated: () => boolean;
  };

/** The common arguments of the functions that build the broker's services and protocol handlers. */
interface Wiring {
  readonly config: NodeConfig;
  readonly node: ClientServicesDeps;
  readonly nodeId: BrokerId;
  readonly env: Environment;
}

interface Services {
  readonly schemas: ReturnType<typeof buildSchemas>;
  readonly records: ReturnType<typeof buildRecords>;
  readonly relay: ReturnType<typeof buildRelay>;
  readonly coordinators: ReturnType<typeof buildGroupCoordinators>;
  readonly transactions: ReturnType<typeof buildTransactions>;
  readonly shares: ReturnType<typeof buildShares>;
  readonly queues: ReturnType<typeof buildQueues>;
  readonly names: ReturnType<typeof buildJobNames>;
  readonly schedules: ReturnType<typeof buildSchedules>;
  readonly groups: ReturnType<typeof buildGroups>;
  readonly mirrors: ReturnType<typeof buildMirrors>;
  readonly stateless: ReturnType<typeof buildStateless>;
  readonly mqtt: ReturnType<typeof buildMqtt>;
  readonly inspection: ReturnType<typeof buildInspection>;
}

/** The already built services that another service depends on, for example `Built<'schemas' | 'records'>`. */
type Built<Name extends keyof Services> = Pick<Services, Name>;

/** Builds a broker's client-facing services and protocol handlers, and returns them in start order. */
export function createClientFacingServices(
  config: NodeConfig,
  node: ClientServicesDeps,
  options: NodeStartOptions,
): NodeComponent[] {
  const { partitions, controller, fetchBudget, brokerCalls, topics } = node;
  const env = environmentOf(node);
  const wiring = { config, node, nodeId: brokerId(config['node.id']), env };
  const built = buildServices(wiring);
  const { schemas, records, groups, inspection } = built;
  const { relay } = built.relay;
  const { namedSends, jobCalls } = built.names;
  const { transactions } = built.transactions.services;
  const { queues, workers, workerDeps } = built.queues;
  const { groupConsumers } = groups;

  const http = buildHttpDoor(wiring, built);
  const kafka = buildKafkaDoor(wiring, built);
  const work = relayWorkerStream(workers, { ...workerDeps, brokerCalls });
  const extra = options.components?.({
    image: env.image,
    partitions,
    controller,
    producerIds: records.services.producerIds,
    relay,
    fetchBudget,
    groupConsumers,
    shares: built.shares.shares,
    inspection,
    stateless: built.stateless.services,
    internalTopics: records.internalTopics,
  });
  return [
    records.component,
    relay,
    recordsOverGrpc({
      ...env,
      ...records.services,
      topics,
      relay,
      namedSends,
    }),
    schemas.component,
    schemaRegistryGrpcComponent(schemas.registry),
    ...(extra ?? []),
    built.coordinators.component,
    built.shares.component,
    built.transactions.component,
    transactionsOverGrpc(built.transactions.services),
    workers,
    queuesOverGrpc({
      groupService: groups.services.groupService,
      queues,
      jobCalls,
      jobRetries: inspection.jobRetries,
      workers,
      work,
    }),
    built.names.component,
    groups.component,
    groupsOverGrpc({ ...env, ...groups.services, topics, transactions, groupConsumers }),
    groupConsumers,
    kafka,
    built.mirrors.store,
    built.mirrors.component,
    mirrorsOverGrpc(built.mirrors.mirrors),
    built.relay.component,
    built.schedules.component,
    schedulesOverGrpc(built.schedules.schedules),
    built.stateless.component,
    built.mqtt.component,
    mqttClientsOverGrpc({ mqttClients: built.mqtt.mqttClients }),
    buildMqttDoor(wiring, built),
    ...(config['http.api'] ? [inspection.activity, http] : []),
  ];
}

function buildServices(wiring: Wiring): Services {
  const schemas = buildSchemas(wiring);
  const records = buildRecords(wiring, { schemas });
  const relay = buildRelay(wiring, { schemas, records });
  const coordinators = buildGroupCoordinators(wiring, { records });
  const transactions = buildTransactions(wiring, { records, coordinators });
  const shares = buildShares(wiring, { records, coordinators });
  const queues = buildQueues(wiring, { relay, coordinators, shares });
  const groups = buildGroups(wiring, { relay, coordinators, transactions, queues });
  const mirrors = buildMirrors(wiring, {
    shares,
    schemas,
    records,
    relay,
    coordinators,
    transactions,
  });
  const stateless = buildStateless(wiring, { schemas, records, relay, queues });
  const mqtt = buildMqtt(wiring, { records, relay });
  const names = buildJobNames(wiring, { relay, shares, queues });
  const inspection = buildInspection(wiring, {
    names,
    records,
    relay,
    coordinators,
    transactions,
    shares,
    queues,
    groups,
    stateless,
  });
  return {
    schemas,
    records,
    relay,
    coordinators,
    transactions,
    shares,
    queues,
    groups,
    mirrors,
    stateless,
    mqtt,
    inspection,
    names,
    schedules: buildSchedules(wiring, { records, relay }),
  };
}

function buildSchemas({ node, nodeId, env }: Wiring) {
  const { brokerCalls, freshness, controller, access } = node;
  const { component, payloadChecks, ...registry } = createSchemaServices({
    ...withLimitedLog(env),
    nodeId,
    access,
    freshness,
    controller,
    brokerCalls,
  });
  return { component, payloadChecks, registry };
}

function buildRecords({ config, node, env }: Wiring, built: Built<'schemas'>) {
  const { partitions, brokerCalls, lifecycle, client, controller, access, fetchBudget, topics } =
    node;
  const { payloadChecks } = built.schemas;
  const { component, internalTopics, ...services } = createRecordServices(config, {
    ...env,
    memoryBytes: node.memoryBytes,
    settings: node.settings,
    access,
    fetchBudget,
    topics,
    partitions,
    lifecycle,
    client,
    controller,
    checkFor: (caller, topicId) => payloadChecks.forBatch(caller, topicId),
  });
  const coordinatorDeps = { ...env, partitions, internalTopics, brokerCalls, expiry: node.expiry };
  return { component, services, internalTopics, coordinatorDeps };
}

function buildRelay({ config, node, env }: Wiring, built: Built<'schemas' | 'records'>) {
  const { brokerCalls, freshness, access, fetchBudget, topicDefaults } = node;
  const { payloadChecks } = built.schemas;
  const { relay, leaders } = createProduceConsumeProxy({
    ...env,
    ...built.records.services,
    brokerCalls,
    freshness,
    access,
    fetchBudget,
    topicDefaults,
    payloadChecks,
  });
  const keyed = createIdempotentSends(config, {
    ...built.records.coordinatorDeps,
    access,
    relay,
    producerIds: built.records.services.producerIds,
  });
  return { relay, leaders, ...keyed, offsets: new LogOffsetLookup({ ...env, leaders }) };
}

function buildGroupCoordinators({ config, node }: Wiring, built: Built<'records'>) {
  const { lifecycle, freshness, access, settings, topicDefaults } = node;
  const { groups, component } = createGroupCoordinators(config, {
    ...built.records.coordinatorDeps,
    lifecycle,
    freshness,
    settings,
    topicDefaults,
    mayDescribe: (actor, topic) =>
      access.allows(callerFromIdentity(actor), 'joinGroup', 'topic', topic),
  });
  access.onChange(() => groups.rightsChanged());
  return { groups, component };
}

function buildTransactions(
  { config, node, env }: Wiring,
  built: Built<'records' | 'coordinators'>,
) {
  const { partitions, brokerCalls, freshness, access } = node;
  const { produces, producerIds } = built.records.services;
  const { groups } = built.coordinators;
  const { component, ...running } = createTransactionCoordinators(config, {
    ...built.records.coordinatorDeps,
    groups,
  });
  const services = createTransactionServices(config, {
    ...env,
    ...running,
    access,
    groups,
    producerIds,
    freshness,
    partitions,
    brokerCalls,
    produces,
  });
  return { component, services, coordinators: running.coordinators };
}

function buildShares({ config, node }: Wiring, built: Built<'records' | 'coordinators'>) {
  const { lifecycle, freshness, access, fetchBudget, settings, topicDefaults } = node;
  const { producerIds } = built.records.services;
  return createShareServices(config, {
    ...built.records.coordinatorDeps,
    groups: built.coordinators.groups,
    lifecycle,
    freshness,
    settings,
    topicDefaults,
    producerIds,
    readBytes: () => fetchBudget.responses.readBytes,
    mayWrite: (actor, topic) => {
      // Called only for its side effect: a denial is recorded for the audit log and for `acl
      // suggest`.
      if (actor.user !== '') access.refusal(callerFromIdentity(actor), 'produce', 'topic', topic);
      return deadLetterPrincipalMayWrite(access, actor, topic);
    },
  });
}

function buildQueues(
  { config, node, nodeId, env }: Wiring,
  built: Built<'relay' | 'coordinators' | 'shares'>,
) {
  const { partitions, brokerCalls, freshness, controller, access, fetchBudget, topics, admin } =
    node;
  const { offsets, leaders } = built.relay;
  const { groups } = built.coordinators;
  const { shares } = built.shares;
  const queueSettings = new QueueSettingsService(config, { ...env, controller, admin, freshness });
  const queueDeps = { ...env, access, freshness, shares, queueSettings };
  const workerDeps = { ...queueDeps, nodeId, partitions, groups, fetchBudget, topics };
  const queues = new QueueAdmin({ ...workerDeps, offsets, leaders });
  const workers = new WorkerStreams(config['group.consumer.disconnect.grace.ms'], workerDeps);
  const sharesOfLeaders = new LeaderProxyShareSource({
    ...env,
    nodeId,
    brokerCalls,
    shares,
    fetchBudget,
  });
  const shareSessions = new ShareSessions(config['group.share.max.share.sessions'], {
    ...queueDeps,
    fetchBudget,
    topics,
    sharesOfLeaders,
  });
  partitions.keepDeadLetters((at, from) => findOpenDeadLetter(workerDeps, at, from));
  return { queues, workers, workerDeps, sharesOfLeaders, shareSessions };
}

function buildJobNames({ config, node }: Wiring, built: Built<'relay' | 'shares' | 'queues'>) {
  const { relay, keyedSends, nameWatchers, offsets } = built.relay;
  const { queues, workerDeps } = built.queues;
  return createNamedJobServices(config, {
    ...workerDeps,
    brokerCalls: node.brokerCalls,
    relay,
    keyedSends,
    nameWatchers,
    offsets,
    queues,
    shareCoordinators: built.shares.coordinators,
  });
}

function buildSchedules({ config, node, env }: Wiring, built: Built<'records' | 'relay'>) {
  const { access, freshness } = node;
  const { relay, keyedSends, offsets } = built.relay;
  const deps = { ...built.records.coordinatorDeps, ...withLimitedLog(env), access, freshness };
  return createScheduleService(config, { ...deps, relay, keyedSends, offsets });
}

function buildGroups(
  { config, node, env }: Wiring,
  built: Built<'relay' | 'coordinators' | 'transactions' | 'queues'>,
) {
  const { partitions, brokerCalls, freshness, access } = node;
  const { relay, offsets } = built.relay;
  const { groups } = built.coordinators;
  const { transactionAdmin } = built.transactions.services;
  const { queues } = built.queues;
  const lagHistory = new LagHistory();
  const { component, ...services } = createGroupServices(config, {
    ...env,
    partitions,
    brokerCalls,
    access,
    groups,
    offsets,
    transactionAdmin,
    deleteShareGroup: (caller, group) => queues.delete(caller, group, { keepsSettings: true }),
    lagHistory: config['http.api'] ? lagHistory : undefined,
  });
  const { groupService, groupMembers } = services;
  const groupConsumers = new BrokerHostedGroupConsumers({
    ...env,
    brokerCalls,
    access,
    freshness,
    groupService,
    groupMembers,
    offsets,
    relay,
  });
  return { component, services, lagHistory, groupConsumers };
}

function buildMirrors(
  { config, node, nodeId, env }: Wiring,
  built: Built<'schemas' | 'records' | 'relay' | 'coordinators' | 'transactions' | 'shares'>,
) {
  const { partitions, brokerCalls, freshness, controller, access, admin, securityAdmin } = node;
  const { leaders, offsets } = built.relay;
  const { groups } = built.coordinators;
  const { chunks, component: store } = createMirrorSnapshotChunkStore(
    config,
    built.records.coordinatorDeps,
  );
  const services = createMirrorServices({
    ...withLimitedLog(env),
    chunks,
    transactions: built.transactions.coordinators,
    roundTripMs: config['cluster.round.trip.ms'],
    nodeId,
    access,
    admin,
    freshness,
    controller,
    brokerCalls,
    partitions,
    leaders,
    offsets,
    groups,
    securityAdmin,
    localState: createLocalStateAccessForMirrors({
      ...built.records.coordinatorDeps,
      controller,
      access,
      queues: built.shares.coordinators,
    }),
    registryGet: node.registryGet,
    sourceLogins: node.sourceLogins,
    awsIdentityHosts: node.settings.configured['mirror.aws.identity.hosts'],
    localSettings: brokerSettingsForMirrorComparison(node.settings),
  });
  return {
    ...services,
    store,
  };
}

function buildStateless(
  { node }: Wiring,
  built: Built<'schemas' | 'records' | 'relay' | 'queues'>,
) {
  const { admin } = node;
  const { relay, offsets, keyedSends } = built.relay;
  const { workerDeps, sharesOfLeaders } = built.queues;
  const { component, ...services } = createHttpConsumeServices({
    ...built.records.coordinatorDeps,
    ...workerDeps,
    offsets,
    admin,
    sharesOfLeaders,
    relay,
    keyedSends,
    ...built.schemas.registry,
    localOffsets: built.records.services.offsets,
  });
  return { component, services };
}

function buildMqtt({ config, node, nodeId, env }: Wiring, built: Built<'records' | 'relay'>) {
  const { freshness, access, admin } = node;
  const { producerIds } = built.records.services;
  const { relay, leaders, offsets } = built.relay;
  return createMqttServices(config, {
    ...built.records.coordinatorDeps,
    ...withLimitedLog(env),
    nodeId,
    access,
    freshness,
    admin,
    relay,
    leaders,
    offsets,
    producerIds,
  });
}

function buildInspection(
  { node, nodeId, env }: Wiring,
  built: Built<
    | 'records'
    | 'relay'
    | 'coordinators'
    | 'transactions'
    | 'shares'
    | 'queues'
    | 'names'
    | 'groups'
    | 'stateless'
  >,
) {
  const { brokerCalls, freshness, publisher, access, brokerSettings, logs } = node;
  const { produces } = built.records.services;
  const { relay, leaders, offsets, keyedSends } = built.relay;
  const { groups } = built.coordinators;
  const { transactions, transactionAdmin } = built.transactions.services;
  const { shares } = built.shares;
  const { queues } = built.queues;
  const { lagHistory } = built.groups;
  const { groupService, groupAdmin } = built.groups.services;
  const { pages, recordCodec } = built.stateless.services;
  return createInspectionServices({
    ...env,
    expiry: node.expiry,
    nodeId,
    access,
    brokerCalls,
    publisher,
    freshness,
    brokerSettings,
    logs,
    wrongClocks: node.wrongClocks,
    produces,
    offsets,
    relay,
    leaders,
    keyedSends,
    pages,
    recordCodec,
    groups,
    groupService,
    groupAdmin,
    lagHistory,
    shares,
    queues,
    jobCalls: built.names.jobCalls,
    transactions,
    transactionAdmin,
  });
}

function buildHttpDoor({ config, node, env }: Wiring, built: Services) {
  const { fetchBudget, balancing, undo } = node;
  const { relay } = built.relay;
  const { transactionAdmin } = built.transactions.services;
  const { queues } = built.queues;
  const { mirrors } = built.mirrors;
  const { mqttClients } = built.mqtt;
  return createHttpApiServer({
    ...withLimitedLog(env),
    ...securityOf(node),
    ...clusterAdminOf(node),
    ...built.groups.services,
    ...built.stateless.services,
    ...built.inspection,
    ...built.schemas.registry,
    backups: node.backups,
    staleForMs: node.staleForMs,
    schedules: built.schedules.schedules,
    jobCalls: built.names.jobCalls,
    namedSends: built.names.namedSends,
    mirrors,
    config,
    balancing,
    undo,
    relay,
    produces: built.records.services.produces,
    fetchBudget,
    queues,
    transactionAdmin,
    mqttClients,
  });
}

function buildKafkaDoor({ config, node, nodeId, env }: Wiring, built: Services) {
  const { brokerCalls, access, fetchBudget, topics, settings } = node;
  const { groups } = built.coordinators;
  const { queues, shareSessions } = built.queues;
  return createKafkaProtocolServer(config, {
    ...withLimitedLog(env),
    ...securityOf(node),
    ...clusterAdminOf(node),
    ...built.records.services,
    ...built.groups.services,
    ...built.transactions.services,
    settings,
    fetchBudget,
    brokerCalls,
    queues,
    shareSessions,
    createInternal: (name) => built.records.internalTopics.coordinators.get(name)?.create(),
    sourceMoments: built.mirrors.sourceMoments,
    routing: new ProxyTargetBrokerChooser(nodeId, { ...env, access, topics, groups }),
  });
}

function buildMqttDoor({ config, node, env }: Wiring, built: Built<'mqtt' | 'records'>) {
  const { fetchBudget } = node;
  const { mqtt, traffic } = built.mqtt;
  return new MqttProtocolServer(config, {
    ...withLimitedLog(env),
    ...securityOf(node),
    mqtt,
    traffic,
    fetchBudget,
    produces: built.records.services.produces,
  });
}

function environmentOf(node: ClientServicesDeps): Environment {
  const { clock, timers, random, disk, transport, sockets, logger, metrics, memory } = node;
  const { crc32c, hmacSha256, cryptography, threadBudget, stateBudgets, codecs, image } = node;
  return {
    stateBudgets,
    clock,
    timers,
    random,
    disk,
    transport,
    sockets,
    logger,
    metrics,
    memory,
    crc32c,
    hmacSha256,
    cryptography,
    threadBudget,
    codecs,
    image,
    isIsolated: () => node.partitions.isIsolated(),
  };
}

/** Returns a copy of `env` whose logger rate-limits repeated warnings. */
const withLimitedLog = (env: Environment): Environment => ({
  ...env,
  logger: rateLimitedLogger(env),
});

function securityOf({ logins, passwords, sessions, quotas, securityAdmin }: ClientServicesDeps) {
  return { logins, passwords, sessions, quotas, securityAdmin };
}

function clusterAdminOf({ topics, admin, moves, brokerSettings, logs }: ClientServicesDeps) {
  return { topics, admin, moves, brokerSettings, logs };
}
