import { Relevo, serializers } from '@relevo/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { mqttPorts, WITH_MQTT } from '../../lib/mqtt-ports.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { compareBridges } from './bridge.ts';
import { CLIENTS, PROPERTIES, type Client } from './clients.ts';
import { compareWithMosquitto } from './comparison.ts';
import { LAYOUT } from './play.ts';

const files = await secureFiles();
let cluster: TestCluster, secure: TestCluster, relevo: Relevo;

beforeAll(async () => {
  const alone = { ...LONG_TIMEOUTS, ...files.settings, 'default.replication.factor': 1 };
  [cluster, secure] = await Promise.all([
    TestCluster.start({ ...WITH_MQTT, settings: { ...LONG_TIMEOUTS, ...LAYOUT } }),
    TestCluster.start({ ...WITH_MQTT, brokers: 1, settings: alone }),
  ]);
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
});

afterAll(async () => {
  await relevo?.close();
  await Promise.all([cluster?.destroy(), secure?.destroy()]);
});

// First, because its wildcards would find the retained messages of the other tests.
compareWithMosquitto(() => mqttPorts(cluster), '1-2');
compareBridges(() => mqttPorts(cluster));

for (const [name, client] of Object.entries(CLIENTS)) {
  if ('missing' in client) {
    console.log(`SKIPPED: nothing was tested with ${name}: ${client.missing}`);
    test.skip(`${name} is missing: ${client.missing}`, () => undefined);
    continue;
  }
  describe(`${name}, MQTT 3.1.1`, () => cases(client, 4, `${name}-4`));
  describe(`${name}, MQTT 5`, () => cases(client, 5, `${name}-5`));
}

function cases(client: Client, version: 4 | 5, home: string): void {
  const at = (broker: number) => ({ port: mqttPorts(cluster)[broker], version });
  const message = (name: string, qos: 0 | 1 | 2, retain = false) => ({
    topic: `${home}/${name}`,
    payload: `2${qos}°`,
    qos,
    retain,
  });
  const lineOf = ({ topic, payload, qos, retain }: ReturnType<typeof message>) =>
    `${topic} ${payload} ${qos} ${Number(retain)} ${version === 5 ? PROPERTIES : ''}`.trim();

  test('exchanges messages of each QoS with another broker, and with the SDK', async () => {
    const subscriber = await client.subscribe({ ...at(0), webSocket: true }, `${home}/live/+`);
    const messages = ([0, 1, 2] as const).map((qos) => message(`live/${qos}`, qos));
    await client.publish(at(1), messages);
    const producer = relevo.producer();
    await producer.send([{ topic: 'mqtt', key: `${home}/live/sdk`, value: 'record' }]);
    await producer.close();
    await receives(subscriber, [...messages.map(lineOf), `${home}/live/sdk record 1 0`]);

    const records = new Map<string, string | null>();
    for await (const { key, value } of relevo.consumer({
      topics: ['mqtt'],
      from: 'earliest',
      serializers: { key: serializers.string, value: serializers.string },
    })) {
      if (key?.startsWith(`${home}/live/`) && records.set(key, value).size > messages.length) break;
    }
    for (const { topic, payload } of messages) expect(records.get(topic)).toBe(payload);
  });

  test('leaves its will, and finds its queue and a retained message at another broker', async () => {
    const will = `${home}/will`;
    const [heir, device] = await Promise.all([
      client.subscribe(at(2), will),
      client.subscribe({ ...at(0), session: home, will }, `${home}/queued/#`),
    ]);
    await device.kill();
    await receives(heir, [`${will} gone 1 0`]);
    const messages = [message('queued', 1), message('queued/2', 2), message('state', 1, true)];
    await client.publish(at(2), messages);
    const back = await client.subscribe({ ...at(1), session: home }, `${home}/state`);
    await receives(back, messages.map(lineOf));
  });

  test('logs in over TLS, and learns that a password is wrong', async () => {
    const login = { ...ADMIN, caFile: files.settings['ssl.ca.location'] };
    const target = { port: mqttPorts(secure)[0], version, login };
    const subscriber = await client.subscribe({ ...target, webSocket: true }, `${home}/#`);
    await expect(
      client.publish({ ...target, login: { ...login, password: 'wrong' } }, [message('door', 2)]),
    ).rejects.toThrow(/bad user ?name or password/i);
    await client.publish(target, [message('door', 1)]);
    await receives(subscriber, [lineOf(message('door', 1))]);
  });
}

async function receives({ lines }: { lines: string[] }, expected: string[]): Promise<void> {
  await until('all messages', () => lines.length >= expected.length, { state: () => lines });
  expect(lines.toSorted()).toEqual(expected.toSorted());
}
