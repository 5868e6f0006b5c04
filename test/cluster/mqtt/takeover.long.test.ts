/** Devices go on at another broker when theirs freezes or dies. The simulator's drills have more such cases. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { WITH_MQTT, mqttPorts } from '../../lib/mqtt-ports.ts';
import { until } from '../../lib/wait.ts';
import { device, watch } from './door-clients.ts';

const IDS = Array.from({ length: 36 }, (_, at) => `lamp-${at}`);
const RETAINED = { qos: 1, retain: true } as const;
const WAIT = { deadlineMs: 60_000 };
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.start({ ...WITH_MQTT, settings: { 'num.partitions': 6 } });
});
afterAll(async () => {
  await cluster?.destroy();
});

const at = (broker: number, options = {}) =>
  until(
    'CONNACK',
    () => device(`mqtt://127.0.0.1:${mqttPorts(cluster)[broker - 1]}`, options),
    WAIT,
  );

/** Each device connects, and publishes its state. */
const announce = (broker: number, stem: string, state: string, optionsOf) =>
  Promise.all(
    IDS.map(async (id) => {
      const client = await at(broker, optionsOf(id));
      await client.publishAsync(`${stem}/${id}`, state, RETAINED);
      return client;
    }),
  );

async function retained(stem: string): Promise<Set<string>> {
  const got = await watch(await at(2), `${stem}/+`);
  await until('all retained messages', () => got.length >= IDS.length, WAIT);
  return new Set(got);
}

test('a frozen broker does not replace newer retained messages', async () => {
  const named = (clientId) => ({ clientId });
  const clients = await announce(1, 'state', 'first', named);
  cluster.broker(1).signal('SIGSTOP');
  clients.forEach((client, index) => client.publish(`state/${IDS[index]}`, 'old', RETAINED));
  await announce(2, 'state', 'new', named);
  cluster.broker(1).signal('SIGCONT');
  await until(
    'the old connections to end',
    () => clients.every(({ connected }) => !connected),
    WAIT,
  );
  // These follow whatever the broker still writes.
  await announce(1, 'other', 'any', () => ({}));
  expect(await retained('state')).toEqual(new Set(['new']));
});

test('the will of a device without a client id comes before its next message', async () => {
  const nameless = (id) => ({
    clientId: '',
    will: { topic: `status/${id}`, payload: 'offline', ...RETAINED },
  });
  await announce(1, 'status', 'online', nameless);
  const got = await watch(await at(3), 'status/+');
  await cluster.broker(1).kill();
  await announce(2, 'status', 'online', nameless);
  await until(
    'all wills',
    () => got.filter((state) => state === 'offline').length === IDS.length,
    WAIT,
  );
  expect(await retained('status')).toEqual(new Set(['online']));
});
