/** MQTT and the topics that store its messages. Each test has a topic of its own. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf } from '../../lib/http.ts';
import { MqttConnection } from '../../lib/mqtt-connection.ts';
import { PERSISTENT, connectInbox } from '../../lib/mqtt-inbox.ts';
import { WITH_MQTT, mqttPorts } from '../../lib/mqtt-ports.ts';
import { until } from '../../lib/wait.ts';

const TOPICS = [
  'up',
  'down',
  'gap',
  'kept',
  'full',
  'grown',
  'small',
  'once',
  'slow',
  'work',
  'crash',
  'late',
  'early',
  'long',
];
let cluster: TestCluster, relevo: Relevo;

beforeAll(async () => {
  const rules = TOPICS.map((topic) => `${topic}/#=${topic}`).join();
  const settings = {
    ...API,
    ...LONG_TIMEOUTS,
    'mqtt.topics': rules,
    'mqtt.retained.max.bytes': 1_000_000,
  };
  cluster = await TestCluster.start({ ...WITH_MQTT, settings });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
});
afterAll(async () => {
  await relevo?.close();
  await cluster.destroy();
});

async function deviceAt(broker: number, options = {}) {
  const device = await connectInbox(mqttPorts(cluster)[broker - 1], options);
  onTestFinished(() => void device.client.end(true));
  return device;
}

/** It subscribes, and acknowledges nothing until `goOn`. */
async function stuckAt(broker: number, clientId: string, topic: string) {
  const packets = [];
  const hello = {
    clientId,
    protocolVersion: 5,
    clean: false,
    properties: { receiveMaximum: 2, sessionExpiryInterval: 600 },
  };
  let isStuck = true;
  const acknowledge = ({ messageId }) => connection.send({ cmd: 'puback', messageId });
  const connection = new MqttConnection(mqttPorts(cluster)[broker - 1], hello, (packet) => {
    packets.push(packet);
    if (!isStuck) acknowledge(packet);
  });
  onTestFinished(() => void connection.socket.destroy());
  connection.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] });
  await until('SUBACK', () => packets.some(({ cmd }) => cmd === 'suback'));
  return {
    socket: connection.socket,
    packets,
    goOn() {
      isStuck = false;
      packets.slice(2).forEach(acknowledge);
    },
    payloads: () => packets.slice(2).map(({ payload }) => String(payload)),
  };
}

async function sumOf(metric: string) {
  const pages = await Promise.all(
    cluster.brokers.map(async ({ httpAddress }) =>
      (await fetch(`http://${httpAddress}/metrics`)).text(),
    ),
  );
  const lines = pages
    .join('\n')
    .split('\n')
    .filter((line) => line.startsWith(metric));
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

const numbers = (length: number) => Array.from({ length }, (_, at) => String(at).padStart(4, '0'));

test.for([1, 2])('a message with QoS %i is a record when it is acknowledged', async (qos) => {
  const { client } = await deviceAt(qos, { ...PERSISTENT, clientId: `sensor-${qos}` });
  const payload = Buffer.from([0, 10, 255]);
  const properties = {
    contentType: 'x/y',
    userProperties: { unit: '°C', 'mqtt-client-id': 'other' },
  };
  await client.publishAsync('up/é', payload, { qos, properties });
  const [{ offset }] = await relevo.admin.listOffsets({ topic: 'up' });
  const records = [];
  for await (const record of relevo.consumer({
    partitions: [{ topic: 'up', partition: 0, until: offset }],
    from: 'earliest',
  }))
    records.push(record);
  const { key, value, headers } = records.at(-1);
  expect([String(key), Buffer.from(value)]).toEqual(['up/é', payload]);
  expect(headers.map((header) => header.join('='))).toEqual([
    `mqtt-qos=${qos}`,
    `mqtt-client-id=sensor-${qos}`,
    'mqtt-content-type=x/y',
    'unit=°C',
    'mqtt-user-mqtt-client-id=other',
  ]);
});

test('committed records of the SDK reach subscribers, only under names of their own topic', async () => {
  const device = await deviceAt(1);
  await device.subscribe('down/#');
  await device.subscribe('up/#');
  const producer = relevo.producer();
  const topic = 'down';
  const aborted = producer.transaction(async (tx) => {
    await tx.send({ topic, key: 'down/a', value: 'aborted' });
    throw new Error('undo');
  });
  await expect(aborted).rejects.toThrow('undo');
  const keys = ['down/a', '17', 'up/a', 'a+b', Buffer.from([255]), undefined];
  await producer.transaction((tx) =>
    keys.forEach((key, at) => void tx.send({ topic, key, value: String(at) })),
  );
  expect(await device.takeThrough('down=5')).toEqual([
    'down/a=0',
    'down/17=1',
    'down/up/a=2',
    'down=3',
    'down=4',
    'down=5',
  ]);
});

test('retention that passes a session is reported, and the device goes on after the gap', async () => {
  const options = { ...PERSISTENT, clientId: 'away' };
  const away = await deviceAt(1, options);
  await away.subscribe('gap/#');
  await away.client.endAsync();
  await until(
    'it to leave',
    async () => (await relevo.admin.mqtt.describe('away')).state === 'offline',
  );
  const sensor = await deviceAt(2);
  for (const payload of 'abcde') await sensor.publish('gap/x', payload);
  await relevo.admin.deleteRecords({ topic: 'gap', before: 3 });
  expect(await relevo.admin.mqtt.describe('away')).toMatchObject({
    missedRecords: 3,
    positions: [{ topic: 'gap', lag: 2 }, {}],
  });
  expect(await (await deviceAt(3, options)).takeThrough('gap/x=e')).toEqual(['gap/x=d', 'gap/x=e']);
  expect(await relevo.admin.mqtt.describe('away')).toMatchObject({ missedRecords: 3 });
  expect(await sumOf('relevo_mqtt_missed_records_total')).toBe(3);
  await until('the warning', () =>
    cluster.broker(3).logText().includes('deleted before an MQTT session'),
  );
});

test('retained messages outlive their records, come before newer ones, and end with their topic', async () => {
  const sensor = await deviceAt(1);
  const names = numbers(1200).map((number) => `kept/${number}`);
  await Promise.all(names.map((name) => sensor.publish(name, 'old', true)));
  const first = await deviceAt(2);
  await first.subscribe('kept/1199');
  await first.takeThrough('kept/1199=old');
  await relevo.admin.deleteRecords({ topic: 'kept', before: 'latest' });
  const device = await deviceAt(3, { properties: { receiveMaximum: 5 } });
  await device.subscribe('kept/+');
  await sensor.publish('kept/1199', 'new');
  expect(await device.takeThrough('kept/1199=new')).toEqual([
    ...names.map((name) => `${name}=old`),
    'kept/1199=new',
  ]);

  await relevo.admin.deleteTopic('kept');
  await relevo.admin.createTopic({ topic: 'kept' });
  await relevo.producer().send({ topic: 'kept', key: 'x', value: 'again' });
  await device.takeThrough('kept/x=again');
  await device.subscribe('kept/+');
  await device.publish('kept/x', 'last');
  expect(await device.takeThrough('kept/x=last')).toEqual(['kept/x=last']);
});

const RETAIN = { 'mqtt-retain': 'true' };
const post = (topic: string, records: object[]) =>
  clientOf(cluster).ok(`POST /v1/topics/${topic}/records`, { records });

test('a record is retained although no device has used its topic before', async () => {
  await relevo.admin.createTopic({ topic: 'early', partitions: 2 });
  await post('early', [{ key: 'deleted', value: 'x', headers: RETAIN }]);
  await relevo.admin.deleteRecords({ topic: 'early', before: 'latest' });
  const timestamp = Date.now() - 1_000;
  await post('early', [
    { key: 'a', value: 'old', headers: RETAIN },
    { key: 'a', value: 'new', headers: RETAIN },
    { key: 'cleared', value: 'x', headers: RETAIN },
    { key: 'cleared', value: '', headers: RETAIN },
    { key: 'plain', value: 'x' },
    // Whichever partition is scanned last, the newer record wins.
    ...[0, 1].flatMap((partition) => [
      { key: `in${partition}`, value: 'old', headers: RETAIN, partition: 1 - partition, timestamp },
      { key: `in${partition}`, value: 'new', headers: RETAIN, partition },
    ]),
  ]);
  const device = await deviceAt(1);
  await device.subscribe('early/#');
  await device.publish('early/z', 'last');
  expect(await device.takeThrough('early/z=last')).toEqual([
    'early/a=new',
    'early/in0=new',
    'early/in1=new',
    'early/z=last',
  ]);
  expect(cluster.brokers.map((broker) => broker.logText()).join()).not.toContain(
    'deleted before their retained',
  );
});

test('the first device of a topic gets the retained messages of the last 100,000 offsets', async () => {
  await relevo.admin.createTopic({ topic: 'long', partitions: 1 });
  const retained = ['outside', 'inside'].map((key) => ({ key, value: 'x', headers: RETAIN }));
  await post('long', retained);
  for (let left = 99_999; left > 0; left -= 10_000)
    await post('long', Array(Math.min(left, 10_000)).fill({ value: '' }));
  const device = await deviceAt(1);
  await device.subscribe('long/#');
  await device.publish('long/z', 'last');
  expect(await device.takeThrough('long/z=last')).toEqual(['long/inside=x', 'long/z=last']);
});

test('a retained message without room is counted, and leaves no outdated value', async () => {
  const device = await deviceAt(1);
  await device.publish('full/a', 'old', true);
  await device.publish('full/a', 'x'.repeat(1_000_001), true);
  await device.subscribe('full/#');
  await device.publish('full/b', 'last');
  expect(await device.takeThrough('full/b=last')).toEqual(['full/b=last']);
  expect(await sumOf('relevo_mqtt_retained_dropped_total')).toBe(1);
});

test('connected and offline sessions get the records of new partitions', async () => {
  const options = { ...PERSISTENT, clientId: 'sleeper' };
  const [awake, sleeper] = [await deviceAt(1), await deviceAt(2, options)];
  for (const device of [awake, sleeper]) await device.subscribe('grown/#');
  await sleeper.client.endAsync();
  await relevo.admin.createPartitions('grown', 3);
  await relevo.producer().send({ topic: 'grown', partition: 2, value: 'new' });
  for (const device of [awake, await deviceAt(3, options)])
    expect(await device.takeThrough('grown=new')).toHaveLength(1);
});

test.for([1, 2])(
  'a message with QoS %i that its topic refuses does not affect its neighbours',
  async (qos) => {
    await relevo.admin.createTopic({
      topic: 'small',
      config: { 'max.message.bytes': '2000' },
      ifNotExists: true,
    });
    const device = await deviceAt(1, { ...PERSISTENT, clientId: `large-${qos}` });
    await device.subscribe('small/#');
    const sent = ['a', 'x'.repeat(3000), 'b'].map((payload) =>
      device.client.publishAsync('small', payload, { qos }),
    );
    expect((await Promise.allSettled(sent)).map(({ status }) => status)).toEqual([
      'fulfilled',
      'rejected',
      'fulfilled',
    ]);
    expect(await device.takeThrough('small=b')).toEqual(['small=a', 'small=b']);
  },
);

test('a broker reads a record once for all its subscribers', async () => {
  const devices = await Promise.all(numbers(20).map(() => deviceAt(2)));
  for (const device of devices) await device.subscribe('once/#');
  const payload = 'x'.repeat(100_000);
  await devices[0].publish('once', payload);
  for (const device of devices) await device.takeThrough(`once=${payload}`);
  const bytes = await sumOf('relevo_topic_fetch_bytes_total{topic="once"');
  // A second read is that for retained messages.
  expect(Math.round(bytes / payload.length)).toBeOneOf([1, 2]);
});

test('a device that acknowledges nothing delays nobody, and later gets everything in order', async () => {
  const stuck = await stuckAt(1, 'stuck', 'slow/#');
  const quick = await deviceAt(1);
  await quick.subscribe('slow/#');
  const payloads = numbers(600).map((number) => number.padEnd(10_000));
  await Promise.all(payloads.map((payload) => quick.publish('slow', payload)));
  expect(await quick.takeThrough(`slow=${payloads.at(-1)}`)).toHaveLength(600);
  expect(stuck.payloads()).toHaveLength(2);
  stuck.goOn();
  await until('the last one', () => stuck.payloads().at(-1) === payloads.at(-1));
  expect(stuck.payloads().map((payload) => payload.trim())).toEqual(numbers(600));
});

test('what a member of a share has not acknowledged goes to another', async () => {
  const stuck = await stuckAt(1, 'idler', '$share/g/work/#');
  const worker = await deviceAt(2);
  await worker.subscribe('$share/g/work/#');
  for (const payload of 'abcdef') await worker.publish('work', payload);
  expect(await worker.takeThrough('work=f')).toEqual(['work=b', 'work=d', 'work=e', 'work=f']);
  stuck.socket.destroy();
  expect(await worker.takeThrough('work=c')).toEqual(['work=a', 'work=c']);
});

test('when a broker dies, the will of its device is sent, and the session goes on elsewhere', async () => {
  const options = { ...PERSISTENT, clientId: 'pump' };
  const pump = await deviceAt(3, {
    ...options,
    will: { topic: 'crash/pump', payload: 'gone', qos: 1 },
  });
  await pump.subscribe('crash/orders');
  const watcher = await deviceAt(1);
  await watcher.subscribe('crash/pump');
  const stuck = await stuckAt(3, 'valve', 'crash/valve');
  await watcher.publish('crash/valve', 'open');
  const { messageId } = await until('the delivery', () => stuck.packets[2], { everyMs: 1 });
  await cluster.broker(3).kill();
  await watcher.publish('crash/orders', 'stop');
  await watcher.takeThrough('crash/pump=gone');
  expect(await (await deviceAt(2, options)).takeThrough('crash/orders=stop')).toHaveLength(1);
  expect((await relevo.admin.mqtt.describe('pump')).lastLeft.reason).toMatch(/its broker failed/);
  const { packets } = await stuckAt(2, 'valve', 'crash/valve');
  expect(
    await until('its repeat', () => packets.find(({ cmd }) => cmd === 'publish')),
  ).toMatchObject({ messageId, dup: true });
});

test('a subscription does not wait for a topic that cannot be created, and misses none of its records', async () => {
  if (cluster.broker(3).running) await cluster.broker(3).kill();
  await until('its fencing', async () =>
    (await relevo.admin.describeCluster()).brokers.some(({ fenced }) => fenced),
  );
  const options = { ...PERSISTENT, clientId: 'early' };
  const device = await deviceAt(1, options);
  await device.subscribe('late/#');
  await device.client.endAsync();
  await relevo.admin.createTopic({ topic: 'late', replicationFactor: 2 });
  await relevo.producer().send({ topic: 'late', value: 'first' });
  expect(await (await deviceAt(2, options)).takeThrough('late=first')).toHaveLength(1);
});

test('a session that resumes while its topic is deleted keeps its position for the undo', async () => {
  const { admin } = relevo;
  const options = { clientId: 'undone', clean: false, properties: { sessionExpiryInterval: 600 } };
  const first = await deviceAt(1, options);
  await first.subscribe('kept/undone');
  await first.publish('kept/undone', 'before');
  await first.takeThrough('kept/undone=before');
  await first.publish('elsewhere', 'follows the acknowledgement');
  const { topicId } = await admin.describeTopic('kept');
  await admin.deleteTopic('kept');
  // The new connection creates the topic again.
  const second = await deviceAt(2, options);
  await admin.deleteTopic('kept', { purge: true });
  await admin.restoreTopic('kept', { topicId });
  await second.publish('kept/undone', 'after');
  expect(await second.takeThrough('kept/undone=after')).toEqual(['kept/undone=after']);
});
