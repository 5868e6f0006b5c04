/** Drills of MQTT's coordinators. */
import { defined } from '@relevo/base/assert';
import { coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import { storedReplicaBatches } from '../checkers/log-recorder.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { MqttDevice } from '../workloads/mqtt/mqtt-device.ts';
import { SimulatedMqttClientConnection } from '../workloads/mqtt/simulated-mqtt-client-connection.ts';
import {
  MQTT_WORKLOAD_BROKER_SETTINGS,
  mqttAddressOf,
  createMqttWorkloadContext,
} from '../workloads/mqtt/mqtt-workload.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const SESSIONS = '__relevo_mqtt_sessions';
const settings = {
  ...MQTT_WORKLOAD_BROKER_SETTINGS,
  'mqtt.topics': `state=${DEFAULT_WORKLOAD_TOPIC}`,
};

export const MQTT_DRILLS: Readonly<Record<string, DrillScript>> = {
  'lagging-retained': { settings, run: laggingRetained },
  'unanswered-connect': { settings, run: unansweredConnect },
  'unstored-delivery': { settings, run: unstoredDelivery },
  'repeated-outbox': { settings, run: repeatedOutbox },
};

/** Connects a device with a will message, which makes the broker create MQTT's internal topics. */
async function connect(
  drill: FailureDrillFixture,
  name: string,
  broker: number,
  isPersistent = false,
): Promise<MqttDevice> {
  const { world, prng } = drill;
  const actor = {
    stage: createMqttWorkloadContext(world, [broker]),
    name,
    prng,
    ports: await world.boot(`${name}-${broker}`),
  };
  const device = new MqttDevice(actor, isPersistent);
  await drill.within(`${name} is connected`, device.connect({ hasWill: true }));
  return device;
}

/** A device subscribes while the coordinator of retained messages lags behind. It must still get the latest one. */
async function laggingRetained(drill: FailureDrillFixture): Promise<void> {
  await connect(drill, 'first', 0);
  const { leader: coordinator } = drill.partitionOf('__relevo_mqtt_retained');
  const leader = (coordinator + 1) % 3;
  await drill.createTopic([leader]);
  const device = await connect(drill, 'lamp', (coordinator + 2) % 3);
  const retain = (payload: string): Promise<void> => {
    device.publish({ name: 'state', payload, qos: 1, retain: true });
    return drill.until(`${payload} is acknowledged`, () => device.unanswered === 0);
  };
  await retain('old');
  await drill.world.sleep(200);
  const repair = drill.cut(coordinator, leader);
  await retain('new');
  device.subscribe('state', 1);
  await drill.world.sleep(300).then(repair);
  const { received } = defined(device.actor.stage.history.sessions[0], 'the session');
  await drill.until('the retained message arrives', () => received.length > 0);
  assertInSimulation(received[0]?.payload === 'new', 'D5: the lamp gets the old value');
}

/**
 * A broker asks the coordinator for a device's MQTT session, misses the reply, and retries after
 * the device has connected to another broker. The first connection's will must be published exactly
 * once.
 */
async function unansweredConnect(drill: FailureDrillFixture): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([0, 1, 2]);
  const { actor } = await connect(drill, 'first', 0);
  const shard = `${SESSIONS}-${coordinatorPartitionOfGroup('lamp', cluster.partitions(SESSIONS).length)}`;
  const { broker: coordinator, logEndOffset } = defined(cluster.leaderOf(shard), 'the coordinator');
  const frozen = (coordinator + 1) % 3;
  const will = { topic: 'state', payload: 'gone' };
  const link = new SimulatedMqttClientConnection(
    actor,
    mqttAddressOf(frozen),
    { cmd: 'connect', clientId: 'lamp', will },
    () => undefined,
  );
  await drill.until(
    'the session is taken',
    () => cluster.leaderOf(shard)?.logEndOffset !== logEndOffset,
  );
  link.close('silently');
  cluster.process(frozen).pause();
  world.network.breakConnections(simulatedBrokerHost(frozen), simulatedBrokerHost(coordinator));
  await connect(drill, 'lamp', coordinator);
  cluster.process(frozen).resume();
  // Wait until the keep-alive of the device's first connection has expired.
  await world.sleep(4_000);
  const records = storedReplicaBatches(
    cluster.replica(coordinator),
    `${DEFAULT_WORKLOAD_TOPIC}-0`,
  ).flatMap((batch) => batch.records);
  const { length } = records.filter(({ value }) => value === will.payload);
  assertInSimulation(length === 1, `D6: one will is due, and the log has ${length} of it`);
}

/** Creates the topic on a broker that does not coordinate the session of `lamp`, and connects that device there. */
async function connectApart(
  drill: FailureDrillFixture,
): Promise<{ lamp: MqttDevice; coordinator: number; leader: number }> {
  const { cluster } = drill;
  await connect(drill, 'first', 0);
  const shard = `${SESSIONS}-${coordinatorPartitionOfGroup('lamp', cluster.partitions(SESSIONS).length)}`;
  const { broker: coordinator } = defined(cluster.leaderOf(shard), 'the coordinator');
  const leader = (coordinator + 1) % 3;
  await drill.createTopic([leader]);
  return { lamp: await connect(drill, 'lamp', leader, true), coordinator, leader };
}

/** A device's broker cannot store the packet id of a message with QoS 2. It must not send that message meanwhile. */
async function unstoredDelivery(drill: FailureDrillFixture): Promise<void> {
  const { lamp, coordinator, leader } = await connectApart(drill);
  const sender = await connect(drill, 'sender', leader);
  lamp.subscribe('state', 2);
  await drill.until('the lamp has subscribed', () => lamp.unanswered === 0);
  const { received } = defined(lamp.actor.stage.history.sessions[0], 'the session');
  const repair = drill.cut(coordinator, leader);
  sender.publish({ name: 'state', payload: 'on', qos: 1, retain: false });
  await drill.world.sleep(400);
  assertInSimulation(
    received.length === 0,
    'D2: lamp gets a message whose packet id is not stored',
  );
  repair();
  await drill.until('the message arrives', () => received.length > 0);
}

/** A coordinator dies after it has written a message with QoS 2, but before it has noted that. Its successor writes it again. */
async function repeatedOutbox(drill: FailureDrillFixture): Promise<void> {
  const { lamp, coordinator, leader } = await connectApart(drill);
  const copies = (): number =>
    storedReplicaBatches(drill.cluster.replica(leader), `${DEFAULT_WORKLOAD_TOPIC}-0`)
      .flatMap((batch) => batch.records)
      .filter(({ key }) => key === 'state').length;
  lamp.publish({ name: 'state', payload: 'on', qos: 2, retain: false });
  const before = drill.cluster.leaderOf(`${DEFAULT_WORKLOAD_TOPIC}-0`)?.logEndOffset;
  await drill.until(
    'it is written',
    () => drill.cluster.leaderOf(`${DEFAULT_WORKLOAD_TOPIC}-0`)?.logEndOffset !== before,
  );
  await drill.kill(coordinator);
  await drill.world.sleep(8_000);
  assertInSimulation(copies() === 1, `D2: a message with QoS 2 is ${copies()} times in the log`);
}
