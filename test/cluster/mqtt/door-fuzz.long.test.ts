/** Clients that send damaged packets, too many, or none, against a real broker. */
import { decodeMqttPacket } from '@relevo/mqtt/door/decode';
import { PacketFramer } from '@relevo/mqtt/door/framer';
import { MqttRefusalError } from '@relevo/mqtt/door/reasons';
import { Prng } from '@relevo/simulation/world/prng';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { firstSeed } from '../../lib/history-seeds.ts';
import { WITH_MQTT } from '../../lib/mqtt-ports.ts';
import { ONE_BROKER } from '../security/callers.ts';
import { bytesOf, device, expectServed, hello, hex, raw } from './door-clients.ts';

const PACKETS = 25_000;
const PER_CONNECTION = 50;
const random = new Prng(firstSeed());
const properties = {
  contentType: 'text',
  responseTopic: 'r',
  correlationData: Buffer.of(1),
  messageExpiryInterval: 9,
  userProperties: { a: 'b' },
};
let cluster: TestCluster, url: string;

beforeAll(async () => {
  cluster = await TestCluster.start({
    ...WITH_MQTT,
    brokers: 1,
    settings: { ...ONE_BROKER, ...LONG_TIMEOUTS },
  });
  url = `mqtt://${cluster.addressOf(1, 'mqtt')}`;
});
afterAll(() => cluster.destroy());

const samples = (name: string, version: number) =>
  [
    ...[0, 1, 2].map((qos) => ({
      cmd: 'publish',
      topic: `${name}/a`,
      payload: 'value',
      qos,
      retain: qos === 1,
      properties,
    })),
    ...['puback', 'pubrec', 'pubrel', 'pubcomp', 'disconnect'].map((cmd) => ({ cmd })),
    {
      cmd: 'subscribe',
      subscriptions: [{ topic: `${name}/+`, qos: 2 }],
      properties: { subscriptionIdentifier: 1 },
    },
    { cmd: 'unsubscribe', unsubscriptions: [`${name}/+`] },
  ].map((packet) => bytesOf({ messageId: 1, ...packet }, version));

function damaged(packet: Buffer): Buffer {
  const copy = Buffer.from(packet);
  for (let left = random.integer(1, 3); left > 0; left--)
    copy[random.integer(0, copy.length - 1)] ^= 1 << random.integer(0, 7);
  return copy;
}

/** The door reads nothing after such a packet, so each connection gets one, as its last. */
function isFinal(packet: Buffer, version: number): boolean {
  const framer = new PacketFramer();
  framer.push(packet);
  try {
    return (
      framer.next(Infinity)?.length !== packet.length ||
      ['disconnect', 'pingreq'].includes(
        decodeMqttPacket(packet, version === 5 ? '5' : '3.1.1').kind,
      )
    );
  } catch (error) {
    if (error instanceof MqttRefusalError) return true;
    throw error;
  }
}

/** Returns how many packets the door has certainly handled: it has answered a PINGREQ behind them. */
async function fuzzConnection(clientId: string): Promise<number> {
  const protocolVersion = random.pick([4, 5]);
  const connect = (id: string) =>
    hello({
      protocolVersion,
      clientId: id,
      clean: random.chance(0.8),
      will: { topic: 'will', payload: 'x', properties },
    });
  const valid = samples(clientId, protocolVersion);
  const packets: Buffer[] = [];
  let last = hex('00 00');
  while (packets.length < PER_CONNECTION) {
    const packet = damaged(random.pick(valid));
    if (isFinal(packet, protocolVersion)) last = packet;
    else packets.push(packet);
  }
  raw(url, [damaged(connect(`other ${clientId}`))])
    .socket.removeAllListeners('data')
    .end();
  const client = raw(url, [connect(clientId), ...packets, hex('c0 00')], protocolVersion);
  const isAnswered = () => client.packets.some(({ cmd }) => cmd === 'pingresp');
  client.socket.on('data', () => isAnswered() && client.socket.writable && client.socket.end(last));
  await client.closed;
  return isAnswered() ? packets.length : 0;
}

test('25,000 damaged packets, and clients without CONNECT, end only their own connections', async () => {
  const bystander = await device(url);
  const silent = [[], [hello().subarray(0, 5)], [Buffer.from('GET / HTTP/1.1\r\n')]].map(
    (bytes) => raw(url, bytes).closed,
  );
  let handled = 0;
  let connections = 0;
  await Promise.all(
    Array.from({ length: 30 }, async () => {
      while (handled < PACKETS && connections < (2 * PACKETS) / PER_CONNECTION) {
        const count = await fuzzConnection(`fuzz-${connections++}`);
        handled += count;
      }
    }),
  );
  expect(handled).toBeGreaterThanOrEqual(PACKETS);
  expect(await Promise.all(silent)).toEqual([[], [], []]);
  await expectServed(bystander);
  expect(
    cluster
      .broker(1)
      .logLines()
      .filter(({ level }) => level === 'error'),
  ).toEqual([]);
});

test('a client that asks and never reads is not read any further, until its keep-alive ends it', async () => {
  const { socket, got } = raw(url, [hello({ keepalive: 1 })]);
  await got('connack');
  const cut = new Promise((resolve) => socket.once('error', resolve));
  socket.pause().write(Buffer.alloc(64 * 2 ** 20, hex('c0 00')));
  const timer = setInterval(() => socket.write(hex('c0 00')), 100);
  expect(await cut.finally(() => clearInterval(timer))).toMatchObject({
    code: expect.stringMatching(/EPIPE|ECONNRESET/),
  });
  await expectServed(await device(url));
});
