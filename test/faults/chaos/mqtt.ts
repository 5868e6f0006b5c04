/** Devices publish and subscribe with QoS 1 and 2, while brokers are killed and frozen, and connections break. */
import type { Figures } from '../../lib/figures.ts';
import { mqttPorts } from '../../lib/mqtt-ports.ts';
import { pause, until } from '../../lib/wait.ts';
import { checkCopy } from './copy-checker.ts';
import { brokerFaultsOf, drain, leaderOf, ROUND_MS, spread } from './fault-rounds.ts';
import { anomalyFigures, type Context } from './figures.ts';
import { clockMs } from './group-events.ts';
import { MqttDevice } from './mqtt-device.ts';
import { TopicReader, writeEnds } from './topic-reader.ts';

const TOPIC = 'mqtt';
/** The share of the devices that break their connection in a round. */
const MOVING = 0.1;

type Keyed = Parameters<typeof checkCopy>[0];
type Copy = readonly [input: Keyed, output: Keyed];

interface Options extends Record<'devices' | 'records' | 'faults', number> {
  /** In place of the faults: sends the start of the input, and resolves with its length. */
  readonly feed?: (send: (index: number) => void) => Promise<number>;
}

export async function mqtt(
  context: Context,
  { devices: count, records, faults, feed }: Options,
): Promise<Figures> {
  const { cluster, relevo, partitions, say } = context;
  const topic = { topic: TOPIC, partitions };
  await relevo.admin.createTopic({ ...topic, replicationFactor: 3 });
  const input = Array.from({ length: records }, (_, at) => {
    const [sender, turn] = [at % count, Math.floor(at / count)];
    const qos = sender % 2 === 0 ? (2 as const) : (1 as const);
    return { sender, qos, key: `qos${qos}/${sender}/${turn % 2}`, value: String(at) };
  });
  const devices: MqttDevice[] = [];
  const add = (filter: string): MqttDevice => {
    const at = devices.length;
    const device = new MqttDevice(mqttPorts(cluster), {
      clientId: `device-${at}`,
      protocolVersion: at % 4 < 2 ? 4 : 5,
      // Some leave a frozen broker, which wakes up with their old connections.
      waitLimitMs: at % 3 === 0 ? 30_000 : 1500,
      filter,
    });
    devices.push(device);
    return device;
  };
  const sum = (of: (device: MqttDevice) => number) =>
    devices.reduce((total, device) => total + of(device), 0);
  try {
    for (let at = 0; at < count; at++) add(`+/${(at + 1) % count}/#`);
    add('#');
    await until('all subscriptions', () => devices.every(({ isSubscribed }) => isSubscribed));
    const send = ({ sender, qos, key, value }: (typeof input)[number]): void =>
      devices[sender].publish({ topic: key, payload: value, qos, retain: qos === 2 });
    if (feed === undefined) await underFaults(context, { faults, devices, input }, send);
    else input.length = await feed((index) => send(input[index]));
    const copies = devices.map(({ received }, at): Copy => [
      input.filter(({ sender }) => at === count || sender === (at + 1) % count),
      received,
    ]);
    const [early, healedMs] = [sum(({ acknowledged }) => acknowledged), clockMs()];
    // Each message has a sender and two subscribers.
    const stuck = await drain(context, 3 * input.length, async () =>
      sum(({ acknowledged, values }) => acknowledged + values.size),
    );
    const drainMs = clockMs() - healedMs;

    const retained = new Map(input.filter(({ qos }) => qos === 2).map((each) => [each.key, each]));
    const late = add('qos2/#');
    await drain(context, retained.size, async () => late.values.size);
    for (const device of devices) device.stop();
    await writeEnds(relevo, topic);
    const log = await new TopicReader(relevo, topic, 'read_committed').all();
    return {
      mqttMessages: input.length,
      mqttFaults: faults,
      mqttAcknowledgedUnderFaults: early,
      mqttReconnects: sum(({ connections }) => connections - 1),
      mqttDrainMs: drainMs,
      mqttStuck: stuck,
      ...anomalyFigures('mqtt', { violations: devices.flatMap((each) => each.violations) }, say),
      ...copyFigures('mqttLog', [[input, log]], say),
      ...copyFigures('mqttSubscriber', copies, say),
      ...anomalyFigures('mqttRetained', checkCopy([...retained.values()], late.received), say),
    };
  } finally {
    for (const device of devices) device.stop();
  }
}

/** A round without a fault, then one for each. */
async function underFaults<Item>(
  context: Context,
  { faults, devices, input }: { faults: number; devices: MqttDevice[]; input: Item[] },
  send: (item: Item) => void,
): Promise<void> {
  const { cluster, relevo, say } = context;
  const endOf = (rounds: number) => Math.ceil((input.length * rounds) / (faults + 1));
  const sendRound = (round: number) =>
    spread(input.slice(endOf(round), endOf(round + 1)), (part) => part.forEach(send));
  const roles = {
    'leader of messages': () => leaderOf(relevo, TOPIC),
    'coordinator of sessions': () => leaderOf(relevo, '__relevo_mqtt_sessions'),
    'coordinator of retained messages': () => leaderOf(relevo, '__relevo_mqtt_retained'),
    controller: async () => (await relevo.admin.describeCluster()).controllerId,
  };
  const brokerFaults = brokerFaultsOf(context, { roles });
  await sendRound(0);
  for (let round = 1; round <= faults; round++) {
    // On a slow machine, the faults would otherwise be over before most messages are sent.
    await drain(context, 1, async () =>
      Math.min(1, devices.reduce((sum, each) => sum + each.acknowledged, 0) / endOf(round - 0.5)),
    );
    const { value: fault } = await brokerFaults.next();
    say(`${round} of ${faults}: ${fault.what}`);
    const moving = devices.filter(() => Math.random() < MOVING);
    await Promise.all([
      sendRound(round),
      spread(moving, (part) => part.forEach((device) => device.move())),
      pause(ROUND_MS / 2).then(fault.run),
    ]);
  }
  await cluster.ready();
}

/** A message with QoS 1 may be repeated. Its first occurrence counts for the order. */
function copyFigures(prefix: string, copies: readonly Copy[], say: Context['say']): Figures {
  const all: Record<string, string[]> = {};
  let repeats = 0;
  for (const [input, output] of copies) {
    const seen = new Set<string | null>();
    const counted = output.filter(
      ({ key, value }) => !key?.startsWith('qos1/') || (!seen.has(value) && seen.add(value)),
    );
    repeats += output.length - counted.length;
    for (const [name, cases] of Object.entries(checkCopy(input, counted)))
      all[name] = (all[name] ?? []).concat(cases);
  }
  return { ...anomalyFigures(prefix, all, say), [`${prefix}Qos1Repeats`]: repeats };
}
