/** MQTT devices, and a producer and a consumer of the SDK on the same topics. */
import { partitionName } from '@relevo/base/ids';
import { failOnAnomalies } from '../../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerHost } from '../../cluster/simulated-cluster.ts';
import type { SimulationWorld } from '../../world/simulation-world.ts';
import { repeatUntilStopped } from '../rig.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import { bootActor, createWorkloadContext, pollUntilNothingMissing } from '../workload-context.ts';
import {
  mqttAnomalies,
  isMqttMessageAcknowledged,
  outOfOrderMqttWrites,
  outstandingMqttDeliveries,
} from './check-mqtt.ts';
import { splitMqttPayloadOrigin } from './mqtt-history.ts';
import type { MqttHistory, MqttWorkloadContext, SentMqttMessage } from './mqtt-history.ts';
import {
  runMqttConnectOnceDevice,
  runMqttRetainedReader,
  runMqttSensor,
  runMqttSubscriber,
  runMqttSharedSubscriber,
} from './roles.ts';

const PORT = 1883;
const TOPICS = ['mqtt', 'plant'];
export const MQTT_WORKLOAD_BROKER_SETTINGS: Readonly<Record<string, string>> = {
  'listener.mqtt': `0.0.0.0:${PORT}`,
  'mqtt.topics': '+/sensor-b/#=plant',
};
const LOOK_MS = 200;

export const mqttAddressOf = (id: number): string => `${simulatedBrokerHost(id)}:${PORT}`;

export const createMqttWorkloadContext = (
  world: SimulationWorld,
  brokers: readonly number[],
): MqttWorkloadContext => ({
  ...createWorkloadContext(world, brokers.map(mqttAddressOf)),
  history: { sent: [], sessions: [], wills: [], log: new Map() },
});

/** Starts the MQTT workload. The returned function waits for all expected deliveries, and checks them. */
export async function startMqttWorkload(
  rig: SimulatedClusterFixture,
): Promise<() => Promise<void>> {
  const { world, cluster, client } = rig;
  const prng = world.prng.split('mqtt');
  const stage = createMqttWorkloadContext(world, cluster.ids);
  const { history } = stage;
  // Accept timestamps in the future, because faults make the wall clocks jump.
  const config = { 'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER };
  for (const topic of TOPICS)
    await client.admin.createTopic({ topic, partitions: prng.integer(1, 2), config });

  const roles = {
    sensor: runMqttSensor,
    subscriber: runMqttSubscriber,
    dashboard: runMqttRetainedReader,
    beacon: runMqttConnectOnceDevice,
    ...(prng.chance(0.4) && { worker: runMqttSharedSubscriber }),
  };
  const busy = new Set<string>();
  for (const [kind, role] of Object.entries(roles)) {
    for (const name of [`${kind}-a`, `${kind}-b`]) {
      busy.add(name);
      bootActor({ stage, name, prng }, (actor) => role(actor, () => busy.delete(name)));
    }
  }
  const devices = [...busy];
  const stopProducer = produce(rig, history);
  // Sometimes do not wait, so that faults hit the creation of MQTT's internal topics.
  await world.sleep(prng.pick([0, 500, 500]));

  return async () => {
    stage.phase = 'ending';
    const values = new Map<string, string[]>();
    const unread = TOPICS.map((topic) => follow(rig, topic, history, values));
    await stopProducer();
    const missing = (): string[] => [
      ...[...busy].map((name) => `${name} is not served`),
      ...unread.flatMap((partitions) => partitions()),
      ...outstandingMqttDeliveries(history),
    ];
    await pollUntilNothingMissing(stage, LOOK_MS, missing, () => mqttAnomalies(history));
    failOnAnomalies(mqttAnomalies(history));
    failOnAnomalies(outOfOrderMqttWrites(values.values(), history.wills));
    for (const name of devices) await world.process(name).kill({ unsynced: 'keep' });
    world.tally.acknowledged += history.sent.filter(isMqttMessageAcknowledged).length;
    for (const { outcome } of history.wills) world.count(`checked: MQTT wills, ${outcome}`);
    for (const { qos, retain } of history.sessions.flatMap(({ received }) => received))
      world.count(`checked: MQTT deliveries, ${retain ? 'retained' : `QoS ${qos}`}`);
  };
}

function produce(
  { world, client }: SimulatedClusterFixture,
  { sent }: MqttHistory,
): () => Promise<void> {
  const producer = client.producer({ deliveryTimeoutMs: 2 * LIVENESS_TIMEOUT_MS });
  return repeatUntilStopped(async () => {
    const [name, payload] = [`data/sdk/${sent.length % 2}`, `m${sent.length}`];
    const message: SentMqttMessage = {
      name,
      payload,
      qos: 1,
      retain: false,
      sentMs: world.nowMs,
      acknowledgedMs: Infinity,
    };
    sent.push(message);
    await producer.send({ topic: 'mqtt', key: name, value: payload });
    message.acknowledgedMs = world.nowMs;
    await world.sleep(400);
  });
}

/** Consumes a topic in the background. The returned function lists the partitions not yet read to their end. */
function follow(
  { world, cluster, client }: SimulatedClusterFixture,
  topic: string,
  { log }: MqttHistory,
  values: Map<string, string[]>,
): () => string[] {
  const ends = cluster.partitions(topic).map(() => 0);
  const read = async (): Promise<void> => {
    for await (const { key, value, partition, offset } of client.consumer({
      topics: [topic],
      from: 'earliest',
    })) {
      const [name, text] = [partitionName(topic, partition), String(value ?? '')];
      log.set(String(key), [...(log.get(String(key)) ?? []), splitMqttPayloadOrigin(text).payload]);
      values.set(name, [...(values.get(name) ?? []), text]);
      ends[partition] = offset + 1;
    }
  };
  read().catch((error: unknown) => world.fail(error));
  return () =>
    ends.flatMap((end, partition) => {
      const name = partitionName(topic, partition);
      return cluster.leaderOf(name)?.logEndOffset === end
        ? []
        : `${name} is read only up to ${end}`;
    });
}
