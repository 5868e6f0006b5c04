/** Drills of MQTT's coordinators. */
import { defined } from '@relevo/base/assert';
import { groupPartition } from '@relevo/domain/groups-topic';
import { storedLog } from '../checkers/log-recorder.ts';
import { check } from '../cluster/run.ts';
import { hostOf } from '../cluster/simulated-cluster.ts';
import { MqttDevice } from '../workloads/mqtt/mqtt-device.ts';
import { MqttLink } from '../workloads/mqtt/mqtt-link.ts';
import { MQTT_SETTINGS, mqttAddressOf, mqttStage } from '../workloads/mqtt/mqtt-workload.ts';
import { TOPIC } from '../workloads/workload.ts';
import type { Drill, DrillScript } from './drill.ts';

const SESSIONS = '__relevo_mqtt_sessions';
const settings = { ...MQTT_SETTINGS, 'mqtt.topics': `state=${TOPIC}` };

export const MQTT_DRILLS: Readonly<Record<string, DrillScript>> = {
  'lagging-retained': { settings, run: laggingRetained },
  'unanswered-connect': { settings, run: unansweredConnect },
};

/** Connects a device with a will message, which makes the broker create MQTT's internal topics. */
async function connect(drill: Drill, name: string, broker: number): Promise<MqttDevice> {
  const { world, prng } = drill;
  const actor = {
    stage: mqttStage(world, [broker]),
    name,
    prng,
    ports: await world.boot(`${name}-${broker}`),
  };
  const device = new MqttDevice(actor, false);
  await drill.within(`${name} is connected`, device.connect({ hasWill: true }));
  return device;
}

/** A device subscribes while the coordinator of retained messages lags behind. It must still get the latest one. */
async function laggingRetained(drill: Drill): Promise<void> {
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
  check(received[0]?.payload === 'new', 'D5: the lamp gets the old value');
}

/**
 * A broker asks the coordinator for a device's MQTT session, misses the reply, and retries after
 * the device has connected to another broker. The first connection's will must be published exactly
 * once.
 */
async function unansweredConnect(drill: Drill): Promise<void> {
  const { world, cluster } = drill;
  await drill.createTopic([0, 1, 2]);
  const { actor } = await connect(drill, 'first', 0);
  const shard = `${SESSIONS}-${groupPartition('lamp', cluster.partitions(SESSIONS).length)}`;
  const { broker: coordinator, logEndOffset } = defined(cluster.leaderOf(shard), 'the coordinator');
  const frozen = (coordinator + 1) % 3;
  const will = { topic: 'state', payload: 'gone' };
  const link = new MqttLink(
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
  world.network.breakConnections(hostOf(frozen), hostOf(coordinator));
  await connect(drill, 'lamp', coordinator);
  cluster.process(frozen).resume();
  // Wait until the keep-alive of the device's first connection has expired.
  await world.sleep(4_000);
  const records = storedLog(cluster.replica(coordinator), `${TOPIC}-0`).flatMap(
    (batch) => batch.records,
  );
  const { length } = records.filter(({ value }) => value === will.payload);
  check(length === 1, `D6: one will is due, and the log has ${length} of it`);
}
