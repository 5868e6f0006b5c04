/** What the door does with connections and packets, good and bad. */
import { once } from 'node:events';
import { Relevo } from '@relevo/client';
import { startCluster, type TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { until } from '../../lib/wait.ts';
import { bytesOf, device, expectServed, hello, hex, raw, watch } from './door-clients.ts';

let cluster: TestCluster, relevo: Relevo, url: string;

beforeAll(async () => {
  cluster = await startCluster({
    brokers: 1,
    mqtt: true,
    settings: { 'http.allowed.origins': 'https://shop.example' },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  [url] = cluster.mqttUrls;
});

afterAll(async () => {
  await relevo?.close();
  await cluster.stop();
});

const publish = (topic: string, payload: string | Buffer, more = {}) =>
  bytesOf({ cmd: 'publish', topic, payload, ...more });
const subscribe = (topic: string, qos = 0) =>
  bytesOf({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] });
const DISCONNECT = bytesOf({ cmd: 'disconnect' });
const limit = (clientId: string, name: string, rate: number) =>
  relevo.admin.security.setQuotas({ quotas: [{ clientId, name, rate }] });

test('a bad packet ends only its own connection, with the reason', async () => {
  const bystander = await device(url);
  const cases = [
    ['30 ffffff7f', 0x95, '268435460 bytes'],
    ['30 ffffffff', 0x81, 'more than four bytes'],
    ['30 04 0001ff 00', 0x81, 'not UTF-8'],
    ['30 06 0003eda080 00', 0x81, 'not UTF-8'],
    ['30 04 000100 00', 0x81, 'U+0000'],
    ['30 04 00011b 00', 0x81, 'control character'],
    ['30 04 000123 00', 0x90, 'no topic name'],
    ['30 03 0000 00', 0x90, 'no topic name'],
    ['30 03 000561', 0x81, 'within a field'],
    ['36 06 000161 0001 00', 0x81, 'QoS is 3'],
    ['38 04 000161 00', 0x81, 'DUP'],
    ['32 06 000161 0000 00', 0x82, 'packet id'],
    ['30 06 000161 02 0b01', 0x81, 'not allowed here'],
    ['30 08 000161 04 0101 0101', 0x82, 'twice'],
    ['30 06 000161 01 0101', 0x81, 'longer than announced'],
    ['30 07 000161 03 230041', 0x94, '1 to 64'],
    ['30 06 0000 03 230001', 0x82, 'is not set'],
    ['80 07 0001 00 000161 00', 0x81, '0x80'],
    ['82 07 0001 00 000161 40', 0x81, 'reserved'],
    ['82 08 0001 00 00022361 00', 0x8f, 'no filter'],
    ['82 03 0001 00', 0x82, 'at least one'],
    ['c0 01 00', 0x81, 'after its last field'],
    ['e0 07 00 05 1100000001', 0x82, 'session expiry'],
    [hello().toString('hex'), 0x82, 'only one CONNECT'],
  ] as const;
  await Promise.all(
    cases.map(async ([bytes, reasonCode, words]) => {
      expect(await raw(url, [hello(), hex(bytes)]).closed, bytes).toMatchObject([
        { cmd: 'connack', reasonCode: 0 },
        {
          cmd: 'disconnect',
          reasonCode,
          properties: { reasonString: expect.stringContaining(words) },
        },
      ]);
    }),
  );
  await expectServed(bystander);
});

test.each([
  ['an unknown protocol level', hex('10 0c 00044d515454 06 02 0000 0000'), 4, [{ returnCode: 1 }]],
  [
    'a persistent session without an id',
    hex('10 0c 00044d515454 04 00 0000 0000'),
    4,
    [{ returnCode: 2 }],
  ],
  ['a long id', hello({ clientId: 'x'.repeat(1025) }), 5, [{ reasonCode: 0x85 }]],
  [
    'enhanced authentication',
    hello({ properties: { authenticationMethod: 'GS2-KRB5' } }),
    5,
    [{ reasonCode: 0x8c }],
  ],
  [
    'a will with a wildcard',
    hello({ will: { topic: '#', payload: 'x' } }),
    5,
    [{ reasonCode: 0x90 }],
  ],
  ['a header of 256 MB', hex('10 ffffff7f'), 5, []],
  ['PINGREQ', hex('c0 00'), 5, []],
])('a connection that starts with %s is refused', async (_, bytes, version, answer) => {
  expect(await raw(url, [bytes], version).closed).toMatchObject(answer);
});

test('CONNACK tells the limits; aliases and the maximum size of the client are kept to', async () => {
  const properties = { topicAlias: 64 };
  const { got } = raw(url, [
    hello({ properties: { sessionExpiryInterval: 2 ** 32 - 1, maximumPacketSize: 100 } }),
    subscribe('alias'),
    publish('alias', 'x'.repeat(100), { properties }),
    publish('', 'fits', { properties }),
  ]);
  expect((await got('connack')).properties).toEqual({
    assignedClientIdentifier: expect.stringMatching(/^auto-/),
    sessionExpiryInterval: 30 * 86_400,
    receiveMaximum: 1024,
    topicAliasMaximum: 64,
    maximumPacketSize: 2 ** 20,
  });
  expect(await got('publish')).toMatchObject({ topic: 'alias', payload: Buffer.from('fits') });
});

test.each([1, 1500, 10_000])(
  '%i messages and DISCONNECT count, although the client closes without waiting for CONNACK',
  async (count) => {
    const topic = `hasty/${count}`;
    const watcher = await device(url);
    const got = await watch(watcher, topic);
    const sent = Array.from({ length: count }, (_, at) => String(at));
    raw(url, [
      hello({ clientId: topic, will: { topic, payload: 'will' } }),
      ...sent.map((one) => publish(topic, one)),
      DISCONNECT,
    ]).socket.end();
    await until('all messages', () => got.length >= count, { state: () => got.length });
    await watcher.publishAsync(topic, 'end');
    await until('the end', () => got.includes('end'));
    expect(got).toEqual([...sent, 'end']);
  },
);

test('a producer waits for its quota, and only its own silence counts for the keep-alive', async () => {
  await limit('chatty', 'producer_byte_rate', 1000);
  const wills = await watch(await device(url), 'gone');
  const startMs = performance.now();
  const { closed } = raw(url, [
    hello({ clientId: 'chatty', keepalive: 1, will: { topic: 'gone', payload: 'chatty' } }),
    publish('a', Buffer.alloc(3000)),
    publish('a', '', { qos: 1, messageId: 1 }),
  ]);
  expect(await closed).toMatchObject([{ cmd: 'connack' }, { cmd: 'puback' }, { reasonCode: 0x8d }]);
  expect(performance.now() - startMs).toBeGreaterThan(3400);
  await until('the will', () => wills.includes('chatty'));
});

test('a subscriber waits for its quota, and connections are refused above theirs', async () => {
  await limit('greedy', 'consumer_byte_rate', 200_000);
  await limit('greedy', 'connection_creation_rate', 0.6);
  const client = await device(url, { clientId: 'greedy' });
  const startMs = performance.now();
  await expectServed(client);
  expect(performance.now() - startMs).toBeGreaterThan(480);
  const again = [1, 2, 3].map(() => raw(url, [hello({ clientId: 'greedy' }), DISCONNECT]).closed);
  expect(await Promise.all(again)).toContainEqual([]);
});

test('a subscriber that does not read is sent only a part, delays nobody, and gets the rest later', async () => {
  const sentCount = async () =>
    Number(
      /^relevo_mqtt_sent_total\S* (\d+)/m.exec(
        await (await fetch(`${cluster.httpUrl}/metrics`)).text(),
      )?.[1],
    );
  const slow = raw(url, [hello(), subscribe('bulk', 1)]);
  await slow.got('suback');
  slow.socket.pause();
  const before = await sentCount();
  const other = await device(url);
  for (let at = 0; at < 40; at++)
    await other.publishAsync('bulk', Buffer.alloc(500_000), { qos: 1 });
  await expectServed(other);
  expect((await sentCount()) - before).toBeLessThan(30);
  let acknowledged = 2;
  slow.socket.resume().on('data', () => {
    for (const { messageId } of slow.packets.slice(acknowledged))
      slow.socket.write(bytesOf({ cmd: 'puback', messageId }));
    acknowledged = slow.packets.length;
  });
  await slow.got('publish', 40);
});

async function webSocket(protocols = ['mqttv3.1', 'mqtt'], headers = {}) {
  const socket = new WebSocket(url.replace('mqtt', 'ws'), protocols, { headers });
  await once(socket, 'open');
  onTestFinished(() => socket.terminate());
  return socket;
}

test('WebSocket messages need not align with packets, and must be binary', async () => {
  const watcher = await device(url.replace('mqtt', 'ws'), { protocolVersion: 4 });
  await expectServed(watcher);
  const got = await watch(watcher, 'cut');
  const socket = await webSocket();
  const bytes = Buffer.concat([hello(), publish('cut', 'one'), publish('cut', 'two')]);
  for (let at = 0; at < bytes.length; at += 7) socket.send(bytes.subarray(at, at + 7));
  await until('both', () => got.join() === 'one,two');
  socket.send('text');
  expect((await once(socket, 'close'))[0]).toBe(1003);
});

test('a WebSocket needs the subprotocol, and no foreign page', async () => {
  for (const origin of ['https://shop.example', 'http://localhost:5173'])
    await webSocket(['mqtt'], { origin });
  await webSocket(['mqtt'], { origin: 'https://192.0.2.1:1883', host: '192.0.2.1:1883' });
  for (const headers of [
    { origin: 'https://other.example' },
    { origin: 'null' },
    { origin: 'http://other.example:1883', host: 'other.example:1883' },
  ]) {
    await expect(webSocket(['mqtt'], headers)).rejects.toThrow('403');
  }
  await expect(webSocket([])).rejects.toThrow('400');
  expect(await (await fetch(url.replace('mqtt', 'http'))).text()).toContain(
    'this port serves mqtt',
  );
});

test('a broker that stops says so', async () => {
  const { got, closed } = raw(url, [hello()]);
  await got('connack');
  await cluster.restart(1);
  expect((await closed).at(-1)).toMatchObject({ cmd: 'disconnect', reasonCode: 0x8b });
});

test('a WebSocket message that arrives slowly counts for the keep-alive, and pings do not', async () => {
  const got = await watch(await device(url), 'photo');
  const [slow, idle] = [await webSocket(), await webSocket()];
  slow.send(hello({ keepalive: 1 }));
  await once(slow, 'message');
  idle.send(hello({ keepalive: 2 }));
  const bytes = publish('photo', Buffer.alloc(500_000));
  let sent = 0;
  const timer = setInterval(() => {
    slow.send(bytes.subarray(sent, (sent += 500)), { fin: false });
    idle.ping(Buffer.alloc(125));
  }, 100);
  onTestFinished(() => clearInterval(timer));
  await once(idle, 'close');
  clearInterval(timer);
  expect(slow.readyState).toBe(WebSocket.OPEN);
  slow.send(bytes.subarray(sent));
  await until('the message', () => got[0]?.length === 500_000);
});
