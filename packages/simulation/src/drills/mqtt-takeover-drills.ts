/** Drills in which a device reconnects to another broker while the first still has packets from it (D10). */
import { Buffer } from 'node:buffer';
import type { Socket } from '@relevo/base/ports';
import { generate, parser } from 'mqtt-packet';
import type { IConnectPacket, Packet, QoS } from 'mqtt-packet';
import { storedReplicaBatches } from '../checkers/log-recorder.ts';
import { assertInSimulation } from '../cluster/run.ts';
import { MQTT_WORKLOAD_BROKER_SETTINGS, mqttAddressOf } from '../workloads/mqtt/mqtt-workload.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

/** Broker ids: a device connects to FIRST, and then reconnects to NEXT. LEADER leads the topic's partition. */
const [NEXT, FIRST, LEADER] = [0, 1, 2];
/** How long a drill waits for late effects. It is longer than a coordinator waits for a silent broker. */
const AFTERMATH_MS = 8_000;
const stage = {
  hasOneVoter: true,
  settings: { ...MQTT_WORKLOAD_BROKER_SETTINGS, 'mqtt.topics': `#=${DEFAULT_WORKLOAD_TOPIC}` },
};

export const MQTT_TAKEOVER_DRILLS: Readonly<Record<string, DrillScript>> = {
  'frozen-publish': { ...stage, run: frozenPublish },
  'delayed-publish': { ...stage, run: delayedPublish },
  'late-will': { ...stage, run: lateWill },
  'late-connect': { ...stage, run: lateConnect },
};

interface Device {
  /** The MQTT topic on which the device publishes its state. */
  readonly name: string;
  readonly hello: Omit<IConnectPacket, 'cmd'>;
  readonly qos?: QoS;
}

interface Link {
  readonly got: readonly (Packet['cmd'] | 'end')[];
  publish(payload: string, qos?: QoS): void;
  destroy(): void;
}

const NAMED = ([0, 1, 2] as const).flatMap((qos) =>
  [true, false].map((clean): Device => {
    const name = `lamp-${qos}-${clean}`;
    return { name, qos, hello: { clientId: name, clean } };
  }),
);

const withWill = (name: string, clientId: string, retain = true): Device => ({
  name,
  hello: { clientId, will: { topic: name, payload: 'offline', qos: 1, retain } },
});

/** A frozen broker wakes up and reads old PUBLISH packets of devices that have since reconnected elsewhere. */
async function frozenPublish(drill: FailureDrillFixture): Promise<void> {
  const devices = [...NAMED, { name: 'nameless', hello: { clientId: '' } }];
  await drill.createTopic([LEADER]);
  const links = await announce(drill, FIRST, devices, 'first');
  drill.cluster.process(FIRST).pause();
  for (const link of links) link.publish('old');
  await drill.world.sleep(1_700);
  links.at(-1)?.destroy();
  await announce(drill, NEXT, devices, 'new');
  drill.cluster.process(FIRST).resume();
  await checkEnds(drill, devices, 'new');
}

/** MQTT messages are delayed on their way to the leader until their devices have reconnected to another broker. */
async function delayedPublish(drill: FailureDrillFixture): Promise<void> {
  await drill.createTopic([LEADER]);
  const links = await announce(drill, FIRST, NAMED, 'first');
  const repair = drill.cut(FIRST, LEADER);
  for (const link of links) link.publish('old');
  await drill.world.sleep(100);
  drill.cluster.process(FIRST).pause();
  await drill.world.sleep(1_700);
  await announce(drill, NEXT, NAMED, 'new');
  repair();
  await drill.world.sleep(3_000);
  drill.cluster.process(FIRST).resume();
  await checkEnds(drill, NAMED, 'new');
}

/** Devices without a client id lose their broker and reconnect. Their wills must precede their new messages. */
async function lateWill(drill: FailureDrillFixture): Promise<void> {
  const { cluster } = drill;
  await drill.createTopic([LEADER]);
  for (const fault of ['reset', 'freeze', 'kill']) {
    const devices = [true, false].map((retain) => withWill(`${fault}-${retain}`, '', retain));
    const links = await announce(drill, FIRST, devices, 'online');
    if (fault === 'kill') await drill.kill(FIRST);
    if (fault === 'freeze') cluster.process(FIRST).pause();
    for (const link of links) link.destroy();
    await announce(drill, NEXT, devices, 'online');
    if (fault === 'freeze') cluster.process(FIRST).resume();
    await checkEnds(drill, devices, 'online offline online');
  }
}

/** A frozen broker wakes up and reads old CONNECT packets of devices that have since connected elsewhere. */
async function lateConnect(drill: FailureDrillFixture): Promise<void> {
  const devices = [withWill('a', 'a'), withWill('b', ''), withWill('c', 'c'), withWill('d', '')];
  await drill.createTopic([LEADER]);
  await announce(drill, FIRST, [withWill('other', 'other')], 'online');
  drill.cluster.process(FIRST).pause();
  const late = await Promise.all(devices.map((device) => dial(drill, FIRST, device)));
  await drill.world.sleep(1_700);
  for (const link of late.slice(2)) link.destroy();
  const links = await announce(drill, NEXT, devices, 'online');
  drill.cluster.process(FIRST).resume();
  await drill.world.sleep(2_000);
  for (const link of late) link.destroy();
  await checkEnds(drill, devices, 'online');
  assertInSimulation(
    links.every(({ got }) => !got.includes('end')),
    'D10: a late CONNECT has taken a session',
  );
}

async function dial(
  { world, prng }: FailureDrillFixture,
  broker: number,
  device: Device,
): Promise<Link> {
  const { sockets } = await world.boot(`${device.name}-${broker}`);
  const got: Link['got'][number][] = [];
  const packets = parser().on('packet', ({ cmd }) => got.push(cmd));
  let socket: Socket | undefined;
  await sockets.connect(mqttAddressOf(broker), 1_000, (opened) => {
    socket = opened;
    return {
      onBytes: (bytes) => void packets.parse(Buffer.from(bytes)),
      onEnd: () => void got.push('end'),
    };
  });
  const send = (packet: Packet): void => void socket?.send([generate(packet)]);
  send({ cmd: 'connect', ...device.hello });
  return {
    got,
    destroy: () => socket?.destroy(),
    publish: (payload, qos = device.qos ?? 1) => {
      const messageId = prng.integer(1, 0xffff);
      send({
        cmd: 'publish',
        topic: device.name,
        payload,
        qos,
        retain: true,
        dup: false,
        messageId,
      });
    },
  };
}

/** Connects each device to `broker`, publishes `state` from it, and waits for the PUBACK. */
function announce(
  drill: FailureDrillFixture,
  broker: number,
  devices: readonly Device[],
  state: string,
): Promise<Link[]> {
  return Promise.all(
    devices.map(async (device) => {
      const link = await dial(drill, broker, device);
      link.publish(state, 1);
      await drill.until(`${device.name} is ${state}`, () => link.got.includes('puback'));
      return link;
    }),
  );
}

async function checkEnds(
  drill: FailureDrillFixture,
  devices: readonly Device[],
  end: string,
): Promise<void> {
  await drill.world.sleep(AFTERMATH_MS);
  const log = storedReplicaBatches(
    drill.cluster.replica(LEADER),
    `${DEFAULT_WORKLOAD_TOPIC}-0`,
  ).flatMap(({ records }) => records);
  for (const { name } of devices) {
    const states = log.flatMap(({ key, value }) => (key === name ? value : [])).join(' ');
    assertInSimulation(states.endsWith(end), `D10: ${name} has the states "${states}"`);
  }
}
