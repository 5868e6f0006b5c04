/** Creates the MQTT services. Every broker has them, as any may coordinate sessions. They are idle until used. */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { isTopicFrozen } from '@relevo/controller/topics/topic-state';
import { RetainedMessageShard } from '@relevo/coordination/mqtt/retained-shard';
import type {
  RetainedMessageScanPositions,
  RetainedMessageCalls,
} from '@relevo/coordination/mqtt/retained-shard';
import type {
  MqttOutboxTargetPartition,
  MqttSessionCalls,
  StoredMqttClient,
  Will,
} from '@relevo/coordination/mqtt/session-calls';
import { MqttSessionShard } from '@relevo/coordination/mqtt/session-shard';
import type { NodeComponent } from '@relevo/node/component';
import { parseMqttTopicRules } from '@relevo/node/config/mqtt-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { CoordinatorRouterDeps } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import { changedTopics } from '@relevo/node/coordinators/image-catalog';
import {
  MQTT_SHARED_SUBSCRIPTION_STREAM,
  MQTT_RETAINED_COORDINATOR_CALL,
  MQTT_SESSION_COORDINATOR_CALL,
} from '@relevo/node/peers/calls/mqtt';
import { SysTopics } from './sys-topics.ts';
import type { MqttSysTrafficCounters } from './sys-topics.ts';
import { MqttClientAdmin } from './clients.ts';
import { MqttConnectionRegistry } from './connections.ts';
import type { MqttConnectionRegistryDeps } from './connections.ts';
import { TopicFilterTrie } from './filter-tree.ts';
import { PublishBatcher } from './publish-batcher.ts';
import type { PublishBatcherDeps } from './publish-batcher.ts';
import { MqttBackingTopicStore } from './mqtt-backing-topic-store.ts';
import type { MqttBackingTopicStoreDeps } from './mqtt-backing-topic-store.ts';
import { MqttTopicMapping } from './topic-mapping.ts';
import { MqttQueueMemory } from './message-queue.ts';
import { MqttWillAndQos2TopicWriter } from './outbox-writer.ts';
import type { MqttWillAndQos2TopicWriterDeps } from './outbox-writer.ts';
import { RetainedMessages } from './retained-messages.ts';
import { MqttAuthorizer } from './rights.ts';
import { mqttSessionFrozenError } from './session-store.ts';
import { SharedSubscriptions } from './shared-subscriptions.ts';
import { ProcessStallDetector } from './process-stall-detector.ts';
import { userCatalog } from './users.ts';

export interface MqttServices {
  readonly mqtt: Pick<MqttConnectionRegistry, 'connect'>;
  readonly mqttClients: Pick<MqttClientAdmin, 'list' | 'describe' | 'delete'>;
}

type Deps = CoordinatorRouterDeps &
  Omit<MqttBackingTopicStoreDeps, 'retained' | 'mapping'> &
  Pick<MqttConnectionRegistryDeps, 'nodeId' | 'access' | 'freshness' | 'isIsolated'> &
  Pick<PublishBatcherDeps, 'leaders'> &
  Pick<MqttWillAndQos2TopicWriterDeps, 'producerIds'>;

/**
 * The segment size of MQTT's internal topics. It is small, because a new coordinator replays the
 * whole segment that is not compacted yet.
 */
const SEGMENT_BYTES = 32 * 1024 * 1024;

export function createMqttServices(
  config: NodeConfig,
  node: Deps,
): MqttServices & { readonly traffic: MqttSysTrafficCounters; readonly component: NodeComponent } {
  const replicationSetting = 'offsets.topic.replication.factor';
  const internal = {
    brokerId: node.nodeId,
    replicationFactor: config[replicationSetting],
    segmentBytes: SEGMENT_BYTES,
    topicConfig: { 'max.message.bytes': String(BATCH_BYTES_MAX) },
  };
  const coordinators = new InternalTopicCoordinatorRouter<
    MqttSessionCalls,
    MqttOutboxTargetPartition
  >(node, {
    ...internal,
    call: MQTT_SESSION_COORDINATOR_CALL,
    partitions: 6,
    names: { feature: 'MQTT sessions', key: 'MQTT client', replicationSetting },
    newShard: () =>
      new MqttSessionShard(
        (will, client) => placeWill(deps, will, client),
        userCatalog(node.image),
        (topic) => mqttSessionFrozenError(node.image(), topic),
        mapping.topics,
        node.stateBudgets,
      ),
    notify: (lane, shard): void => outbox.wake(lane, shard),
  });
  const retained = new InternalTopicCoordinatorRouter<
    RetainedMessageCalls,
    RetainedMessageScanPositions
  >(node, {
    ...internal,
    call: MQTT_RETAINED_COORDINATOR_CALL,
    partitions: 1,
    names: { feature: 'retained MQTT messages', key: 'retained message', replicationSetting },
    newShard: (): RetainedMessageShard => {
      retainedMessages.stop();
      return new RetainedMessageShard(config['mqtt.retained.max.bytes'], node.stateBudgets);
    },
    notify: (followed): void => retainedMessages.follow(followed),
    adopted: (): void => retainedMessages.stop(),
    lost: (): void => retainedMessages.stop(),
  });
  const mapping = new MqttTopicMapping(parseMqttTopicRules(config));
  const logs = new MqttBackingTopicStore({ ...node, retained, mapping });
  const retainedMessages = new RetainedMessages({ ...node, retained, logs, mapping });
  const status: SysTopics = new SysTopics({
    ...node,
    coordinators,
    retained,
    mapping,
    devices: () => connections.devices,
  });
  const deps: Deps & MqttConnectionRegistryDeps = {
    ...node,
    coordinators,
    mapping,
    logs,
    retainedMessages,
    status,
    writes: new PublishBatcher(node),
    stalls: new ProcessStallDetector(node),
    rights: new MqttAuthorizer(node),
    subscriptions: new TopicFilterTrie(),
    feeds: new Map(),
    queueMemory: new MqttQueueMemory(),
    missedRecords: node.metrics.counter(
      'relevo_mqtt_missed_records_total',
      'Records that were deleted before an MQTT session had read them.',
    ),
    joinShare: node.brokerCalls.defineStream(MQTT_SHARED_SUBSCRIPTION_STREAM, (head, stream) =>
      shares.serve(head, stream),
    ),
  };
  const outbox = new MqttWillAndQos2TopicWriter(deps);
  const connections = new MqttConnectionRegistry(deps);
  const expirySeconds = Math.floor(config['mqtt.session.expiry.max.ms'] / 1000);
  const shares: SharedSubscriptions = new SharedSubscriptions({
    ...deps,
    connections,
    expirySeconds,
    memberInFlightMax: config['mqtt.inflight.max'],
  });
  const component: NodeComponent = {
    name: 'MQTT services',
    start: () => {
      if (config['listener.mqtt'].length > 0) deps.stalls.watch();
    },
    imageChanged: (delta) => {
      shares.dropFenced();
      if ([...changedTopics(delta)].some((topic) => mapping.isMapped(topic)))
        connections.topicsChanged();
      // A topic is frozen (read-only) while it moves to another cluster, and so are the stored MQTT
      // sessions that read it. Disconnect their clients now. Otherwise a client could try to delete
      // its session with a DISCONNECT, which has no response, and never learn that this failed.
      if (delta.reconfiguredTopics.some(({ id }) => isTopicFrozen(node.image(), id)))
        for (const session of connections.devices) session.disconnectIfTopicFrozen();
    },
    stop: async (isAbrupt) => {
      await connections.stop(isAbrupt);
      for (const part of [coordinators, retained, retainedMessages, deps.stalls, status])
        part.stop();
    },
  };
  return {
    mqtt: connections,
    traffic: status.traffic,
    mqttClients: new MqttClientAdmin({ ...deps, connections }),
    component,
  };
}

function placeWill(
  { rights, image, mapping }: MqttConnectionRegistryDeps,
  will: Will,
  { address }: StoredMqttClient,
): number | undefined {
  const { principal, clientId, host = '', name, topic } = will;
  const caller = { principal, clientId, host, address, listener: '', protocol: 'mqtt' };
  if (rights.publishRefusal(caller, name, topic) !== undefined) return undefined;
  const partitions = image().topicsByName.get(topic)?.partitions.length;
  return partitions === undefined ? will.partition : mapping.partitionOf(name, partitions);
}
