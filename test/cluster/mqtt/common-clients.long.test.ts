/** What widespread clients expect of a broker: MQTT.js, Home Assistant, Sparkplug and health checks. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { PERSISTENT } from '../../lib/mqtt-inbox.ts';
import { WITH_MQTT, mqttPorts } from '../../lib/mqtt-ports.ts';
import { until } from '../../lib/wait.ts';
import { bytesOf, device, expectServed, hello, hex, raw, watch } from './door-clients.ts';

const IN_FLIGHT = 150;
const STATES = Array.from({ length: 4_000 }, (_, at) => `home/${String(at).padStart(4, '0')}`);
const WAIT = { deadlineMs: 30_000 };
let cluster: TestCluster, url: string;

beforeAll(async () => {
  const settings = {
    ...LONG_TIMEOUTS,
    'default.replication.factor': 1,
    'mqtt.topics': 'spBv1.0/#=sparkplug:2+4',
    'mqtt.inflight.max': IN_FLIGHT,
  };
  cluster = await TestCluster.start({ ...WITH_MQTT, brokers: 1, settings });
  url = `mqtt://127.0.0.1:${mqttPorts(cluster)[0]}`;
});
afterAll(() => cluster?.destroy());

const subscribe = (topics: string[], version = 5, messageId = 1) =>
  bytesOf(
    { cmd: 'subscribe', messageId, subscriptions: topics.map((topic) => ({ topic, qos: 1 })) },
    version,
  );

async function retain(names: string[]) {
  const client = await device(url);
  await Promise.all(
    names.map((name) => client.publishAsync(name, 'state', { qos: 1, retain: true })),
  );
  return client;
}

test.for([
  { count: 1_001, stem: 'few' },
  { count: 10_000, stem: '灯'.repeat(40) },
])('MQTT.js reconnects with $count subscriptions', async ({ count, stem }) => {
  const client = await device(url, { protocolVersion: 4, reconnectPeriod: 50 });
  const filters = Array.from({ length: count }, (_, at) => `${stem}/${at}`);
  for (let at = 0; at < count; at += 1_000)
    await client.subscribeAsync(filters.slice(at, at + 1_000));
  let granted;
  client.on('packetreceive', (packet) => (granted ??= packet.granted)).stream.destroy();
  expect(await until('SUBACK', () => granted, WAIT)).toEqual(filters.map(() => 0));
  await client.unsubscribeAsync(filters);
  await expectServed(client);
});

test.for([
  { how: 'in one packet', packets: [STATES] },
  { how: 'one by one', packets: STATES.map((name) => [name]) },
  { how: 'by a wildcard', packets: [['home/#']] },
])('a live message does not wait for retained ones, subscribed $how', async ({ packets }) => {
  const sender = await retain(STATES);
  const client = await device(url, { protocolVersion: 4 });
  const got = await watch(client, 'bell');
  // Without acknowledgements, most of the retained messages are still to come when the bell rings.
  const write = client.stream.write.bind(client.stream);
  const subscribed = Promise.all(
    packets.map((filters) => client.subscribeAsync(filters, { qos: 1 })),
  );
  const held = [];
  client.stream.write = (bytes) => held.push(bytes) > 0;
  await subscribed;
  await sender.publishAsync('bell', 'ring', { qos: 1 });
  await sender.publishAsync(STATES.at(-1), 'newer', { qos: 1 });
  const last = [];
  client.on('message', (name, payload) => name === STATES.at(-1) && last.push(String(payload)));
  await until('a full window', () => got.length >= 100, WAIT);
  client.stream.write = write;
  for (const bytes of held) client.stream.write(bytes);
  await until('all messages', () => got.length === STATES.length + 2, WAIT);
  expect(got.indexOf('ring')).toBeLessThan(1_500);
  expect(last).toEqual(['state', 'newer']);
});

test('a resumed session gets the rest of its retained messages, once', async () => {
  const names = STATES.slice(0, 500);
  await retain(names);
  const options = {
    clientId: 'hub',
    clean: false,
    properties: { sessionExpiryInterval: 60, receiveMaximum: 20 },
  };
  const first = raw(url, [hello(options), subscribe(names)]);
  await first.got('publish', 20);
  const second = raw(url, [hello({ ...options, properties: {} })]);
  await second.got('publish', names.length);
  expect(second.packets.slice(1).map(({ topic }) => topic)).toEqual(names);
});

test('a publish with QoS 2 succeeds if its PUBCOMP is lost', async () => {
  const got = await watch(await device(url), 'once');
  const client = await device(url, { ...PERSISTENT, clientId: 'meter', reconnectPeriod: 50 });
  const { stream } = client;
  client.on('packetsend', ({ cmd }) => {
    if (cmd === 'pubrel')
      stream
        .unpipe()
        .once('data', () => stream.destroy())
        .resume();
  });
  await client.publishAsync('once', 'first', { qos: 2 });
  await client.publishAsync('once', 'last', { qos: 1 });
  await until('the last one', () => got.includes('last'), WAIT);
  expect([stream.destroyed, got]).toEqual([true, ['first', 'last']]);
});

const OLD = { protocolId: 'MQIsdp', protocolVersion: 3 } as const;

test.for(['mqtt', 'ws'])('MQTT 3.1 is served over %s', async (scheme) => {
  await expectServed(await device(url.replace('mqtt', scheme), OLD));
});

test('MQTT 3.1 has no Session Present, and marks all repeats with DUP', async () => {
  const connect = hello({ ...OLD, clientId: 'plc', clean: false });
  await raw(url, [connect], 3).got('connack');
  const { got, packets } = raw(url, [connect, hex('8a 06 0001 000161 01'), hex('6a 02 0002')], 3);
  await got('pubcomp');
  expect(packets).toMatchObject([
    { returnCode: 0, sessionPresent: false },
    { granted: [1] },
    { messageId: 2 },
  ]);
});

test('mqtt.inflight.max limits the deliveries that are not acknowledged', async () => {
  await retain(STATES.slice(0, 2 * IN_FLIGHT));
  const { got, packets, socket } = raw(
    url,
    [hello({ protocolVersion: 4 }), subscribe(['home/#'], 4)],
    4,
  );
  await got('publish', IN_FLIGHT);
  socket.write(subscribe(['other'], 4, 2));
  await got('suback', 2);
  expect(packets.filter(({ cmd }) => cmd === 'publish')).toHaveLength(IN_FLIGHT);
});

test('the messages and the will of a Sparkplug node share a partition', async () => {
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  onTestFinished(() => relevo.close());
  await relevo.admin.createTopic({ topic: 'sparkplug', partitions: 8 });
  const nodes = ['a', 'b', 'c', 'd'];
  for (const node of nodes) {
    const will = { topic: `spBv1.0/plant/NDEATH/${node}`, payload: node };
    const client = await device(url, { ...PERSISTENT, clientId: node, will });
    await client.publishAsync(`spBv1.0/plant/NBIRTH/${node}`, node, { qos: 2 });
    await client.publishAsync(`spBv1.0/plant/DDATA/${node}/pump`, node, { qos: 1 });
    client.stream.destroy();
  }
  const records = [];
  for await (const record of relevo.consumer({ topics: ['sparkplug'], from: 'earliest' }))
    if (records.push(record) === 3 * nodes.length) break;
  expect(new Set(records.map(({ value, partition }) => `${String(value)} ${partition}`)).size).toBe(
    nodes.length,
  );
  expect(new Set(records.map(({ partition }) => partition)).size).toBeGreaterThan(1);
  expect(records.map(({ key }) => String(key))).toContain('spBv1.0/plant/DDATA/a/pump');
});

test('$SYS/broker/ has values at once, but not for a leading wildcard', async () => {
  const client = await retain(['kept']);
  const values = {};
  client.on('message', (name, payload, packet) => {
    if (packet.retain) values[name.replace('$SYS/broker/', '')] = String(payload);
  });
  await client.subscribeAsync(['+/broker/#', 'kept']);
  await until('the retained message', () => values.kept, WAIT);
  expect(values).toEqual({ kept: 'state' });
  await client.subscribeAsync('$SYS/#');
  const positive = expect.stringMatching(/^[1-9]\d*$/);
  await expect
    .poll(() => values, { timeout: 30_000 })
    .toMatchObject({
      version: expect.stringMatching(/^relevo version \d/),
      uptime: expect.stringMatching(/^\d+ seconds$/),
      'clients/connected': positive,
      'clients/total': positive,
      'messages/received': positive,
      'publish/messages/sent': positive,
      'bytes/sent': positive,
      'subscriptions/count': positive,
      'retained messages/count': positive,
    });
});
