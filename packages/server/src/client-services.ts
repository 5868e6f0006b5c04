/** What a broker offers to clients on top of its partitions: services, coordinators, and the doors to them. */
import { brokerId } from '@relevo/base/ids';
import type { Ports } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/topic-config';
import type { Component } from './component.ts';
import type { NodeConfig } from './config/node-config.ts';
import type { NodeSettings } from './config/node-settings.ts';
import { overHttp } from './doors/http/http-door.ts';
import { MqttDoor } from './doors/mqtt/mqtt-door.ts';
import type { ControllerAdminClient } from './lifecycle/admin-client.ts';
import type { NodeDeps } from './node-deps.ts';
import type { BrokerCalls } from './peers/broker-calls.ts';
import { createGroups } from './coordinators/create-groups.ts';
import { groupsOverGrpc } from './doors/grpc/group-door.ts';
import { recordsOverGrpc } from './doors/grpc/grpc-door.ts';
import { mirrorsOverGrpc } from './doors/grpc/mirrors-door.ts';
import { mqttClientsOverGrpc } from './doors/grpc/mqtt-admin-door.ts';
import { queuesOverGrpc } from './doors/grpc/queue-door.ts';
import { schemasOverGrpc } from './doors/grpc/schemas-door.ts';
import { transactionsOverGrpc } from './doors/grpc/transaction-door.ts';
import { overKafka } from './doors/kafka/kafka-door.ts';
import type { BrokerLifecycle } from './lifecycle/broker-lifecycle.ts';
import type { ControllerClient } from './lifecycle/controller-client.ts';
import type { Standing } from './lifecycle/standing.ts';
import type { MetadataPublisher } from './metadata/metadata-publisher.ts';
import type { StartOptions } from './node-types.ts';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import { limitedLogger } from '@relevo/base/limited-logger';
import type { Access } from './services/core/access.ts';
import type { Admin } from './services/core/admin.ts';
import type { Backups } from './services/core/backups.ts';
import type { Balancing } from './services/core/balancing.ts';
import type { TopicUndo } from './services/core/topic-undo.ts';
import type { BrokerSettings } from './services/core/broker-settings.ts';
import { callerFor } from './services/core/caller.ts';
import { createGroupServices } from './services/groups/create-group-services.ts';
import { LagHistory } from './services/groups/lag-history.ts';
import { LogOffsets } from './services/groups/log-offsets.ts';
import { createInspection } from './services/inspection/create-inspection.ts';
import type { LogDirs } from './services/core/log-dirs.ts';
import type { FetchBudget } from './services/core/fetch-budget.ts';
import type { Moves } from './services/core/moves.ts';
import { createMirrorServices } from './services/mirrors/create-mirror-services.ts';
import { createMqtt } from './services/mqtt/create-mqtt.ts';
import { QueueAdmin } from './services/queues/queue-admin.ts';
import { QueueSettings } from './services/queues/queue-settings.ts';
import { ShareSessions } from './services/queues/share-sessions.ts';
import { Workers } from './services/queues/workers.ts';
import { createRecordServices } from './services/core/record-services.ts';
import { createRelay } from './services/relay/create-relay.ts';
import { relayWork } from './services/queues/relayed-worker.ts';
import { SharesOfLeaders } from './services/queues/shares-of-leaders.ts';
import { createSchemas } from './services/schemas/create-schemas.ts';
import type { SecurityServices } from './services/security/create-security.ts';
import { createStateless } from './services/stateless/create-stateless.ts';
import type { Topics } from './services/core/topics.ts';
import { createTransactionServices } from './services/transactions/create-transaction-services.ts';
import { GroupConsumers } from './services/groups/relayed/group-consumers.ts';
import { Routing } from './services/core/routing.ts';
import { createShares } from './shares/create-shares.ts';
import { createTransactions } from './transactions/create-transactions.ts';

/** `transport` authenticates as a member of the cluster. */
export interface ClientServicesDeps extends NodeDeps, SecurityServices {
  readonly brokerCalls: BrokerCalls;
  readonly image: () => ClusterImage;
  readonly publisher: MetadataPublisher;
  readonly partitions: PartitionIo;
  readonly lifecycle: BrokerLifecycle;
  readonly standing: Standing;
  readonly client: ControllerClient;
  readonly controller: ControllerAdminClient;
  readonly access: Access;
  readonly fetchBudget: FetchBudget;
  readonly admin: Admin;
  readonly moves: Moves;
  readonly balancing: Balancing;
  readonly undo: TopicUndo;
  readonly backups: Backups;
  readonly settings: NodeSettings;
  readonly brokerSettings: BrokerSettings;
  readonly topics: Topics;
  readonly logs: LogDirs;
  readonly topicDefaults: TopicSettings;
}

/** What any service may use. Everything else is given to it by name. */
type Environment = Ports & Pick<ClientServicesDeps, 'codecs' | 'image'>;

function environmentOf(node: ClientServicesDeps): Environment {
  const { clock, timers, random, disk, transport, sockets, logger, metrics, memory } = node;
  const { crc32c, hmacSha256, cryptography, codecs, image } = node;
  return {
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
    codecs,
    image,
  };
}

/** The components, in the order in which they start. This is one long function, so that all wiring can be read in one place. */
export function clientServices(
  config: NodeConfig,
  node: ClientServicesDeps,
  options: StartOptions,
): Component[] {
  const { partitions, brokerCalls, lifecycle, standing, client, controller, publisher } = node;
  const { access, fetchBudget, topics, admin, settings, brokerSettings, topicDefaults } = node;
  const { moves, balancing, undo, logs, logins, passwords, sessions, quotas, securityAdmin } = node;
  const nodeId = brokerId(config['node.id']);
  const env = environmentOf(node);
  const withLimitedLog = (): Environment => ({ ...env, logger: limitedLogger(env) });

  // Records, and their schemas.
  const {
    component: schemaComponent,
    payloadChecks,
    ...registry
  } = createSchemas({
    ...withLimitedLog(),
    nodeId,
    access,
    standing,
    controller,
    brokerCalls,
  });
  const {
    component: recordComponent,
    internalTopics,
    ...records
  } = createRecordServices(config, {
    ...env,
    access,
    fetchBudget,
    topics,
    partitions,
    lifecycle,
    client,
    controller,
    checkFor: (caller, topicId) => payloadChecks.forBatch(caller, topicId),
  });
  const { produces, producerIds } = records;
  const { relay, leaders } = createRelay({
    ...env,
    ...records,
    brokerCalls,
    standing,
    access,
    fetchBudget,
    topicDefaults,
    payloadChecks,
  });
  const offsets = new LogOffsets({ ...env, leaders });

  // Coordinators, and the services on top of them.
  const coordinatorDeps = { ...env, partitions, internalTopics, brokerCalls };
  const { groups, component: groupCoordinators } = createGroups(config, {
    ...coordinatorDeps,
    lifecycle,
    standing,
    settings,
    topicDefaults,
    mayDescribe: (actor, topic) => access.allows(callerFor(actor), 'joinGroup', 'topic', topic),
  });
  access.onChange(() => groups.rightsChanged());
  const { component: transactionCoordinators, ...running } = createTransactions(config, {
    ...coordinatorDeps,
    groups,
  });
  const transactionServices = createTransactionServices(config, {
    ...env,
    ...running,
    access,
    groups,
    producerIds,
    standing,
    partitions,
    brokerCalls,
    produces,
  });
  const { transactions, transactionAdmin } = transactionServices;
  const { shares, component: sharePartitions } = createShares(config, {
    ...coordinatorDeps,
    lifecycle,
    standing,
    settings,
    topicDefaults,
    producerIds,
    readBytes: () => fetchBudget.responses.readBytes,
    mayWrite: (actor, topic) => !access.refusal(callerFor(actor), 'produce', 'topic', topic),
  });
  const queueSettings = new QueueSettings(config, { ...env, controller, admin, standing });
  const queueDeps = { ...env, access, standing, shares, queueSettings };
  const workerDeps = { ...queueDeps, nodeId, partitions, groups, fetchBudget, topics };
  const queues = new QueueAdmin({ ...queueDeps, groups, offsets });
  const workers = new Workers(config['group.consumer.disconnect.grace.ms'], workerDeps);
  const sharesOfLeaders = new SharesOfLeaders({ ...env, nodeId, brokerCalls, shares, fetchBudget });
  const shareSessions = new ShareSessions(config['group.share.max.share.sessions'], {
    ...queueDeps,
    fetchBudget,
    topics,
    sharesOfLeaders,
  });
  const lagHistory = new LagHistory();
  const { component: groupComponent, ...groupServices } = createGroupServices(config, {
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
  const { groupService, groupMembers, groupAdmin } = groupServices;
  const groupConsumers = new GroupConsumers({
    ...env,
    brokerCalls,
    access,
    standing,
    groupService,
    groupMembers,
    offsets,
    relay,
  });

  const { mirrors, component: mirrorHost } = createMirrorServices({
    ...withLimitedLog(),
    nodeId,
    access,
    admin,
    standing,
    controller,
    brokerCalls,
    partitions,

    leaders,
    offsets,
    groups,
    securityAdmin,
    slices: registry.slices,
    registryGet: node.registryGet,
  });

  // HTTP, MQTT and the console.
  const { component: statelessComponent, ...stateless } = createStateless(config, {
    ...coordinatorDeps,
    ...workerDeps,
    offsets,
    admin,
    sharesOfLeaders,
    relay,
    producerIds,
    ...registry,
    localOffsets: records.offsets,
  });
  const {
    component: mqttComponent,
    mqtt,
    traffic,
    mqttClients,
  } = createMqtt(config, {
    ...coordinatorDeps,
    ...withLimitedLog(),
    nodeId,
    access,
    standing,
    admin,
    relay,
    leaders,
    offsets,
    producerIds,
  });
  const inspection = createInspection({
    ...env,
    nodeId,
    access,
    brokerCalls,
    publisher,
    standing,
    brokerSettings,
    logs,
    produces,
    offsets,
    relay,
    leaders,
    pages: stateless.pages,
    recordCodec: stateless.recordCodec,
    groups,
    groupService,
    groupAdmin,
    lagHistory,
    shares,
    queues,
    transactions,
    transactionAdmin,
  });

  // Doors.
  const security = { logins, passwords, sessions, quotas, securityAdmin };
  const cluster = { topics, admin, moves, brokerSettings, logs };
  const http = overHttp({
    ...withLimitedLog(),
    ...security,
    ...cluster,
    ...groupServices,
    ...stateless,
    ...inspection,
    ...registry,
    backups: node.backups,
    mirrors,
    config,
    balancing,
    undo,
    relay,
    fetchBudget,
    queues,
    transactionAdmin,
    mqttClients,
  });
  const kafka = overKafka(config, {
    ...withLimitedLog(),
    ...security,
    ...cluster,
    ...records,
    ...groupServices,
    ...transactionServices,
    settings,
    fetchBudget,
    brokerCalls,
    queues,
    shareSessions,
    routing: new Routing(nodeId, { ...env, access, topics, groups }),
  });
  const work = relayWork(workers, { ...workerDeps, brokerCalls });
  const extra = options.components?.({
    image: env.image,
    partitions,
    controller,
    producerIds,
    relay,
    fetchBudget,
    groupConsumers,
    shares,
    inspection,
    stateless,
    internalTopics,
  });
  return [
    recordComponent,
    relay,
    recordsOverGrpc({ ...env, ...records, topics, relay }),
    schemaComponent,
    schemasOverGrpc(registry),
    ...(extra ?? []),
    groupCoordinators,
    sharePartitions,
    transactionCoordinators,
    transactionsOverGrpc(transactionServices),
    workers,
    queuesOverGrpc({ groupService, queues, workers, work }),
    groupComponent,
    groupsOverGrpc({ ...env, ...groupServices, topics, transactions, groupConsumers }),
    groupConsumers,
    kafka,
    mirrorHost,
    mirrorsOverGrpc(mirrors),
    statelessComponent,
    mqttComponent,
    mqttClientsOverGrpc({ mqttClients }),
    new MqttDoor(config, { ...withLimitedLog(), ...security, mqtt, traffic, fetchBudget }),
    ...(config['http.api'] ? [inspection.activity, http] : []),
  ];
}
