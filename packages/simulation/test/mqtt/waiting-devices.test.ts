/** An MQTT device whose packets wait in a busy broker gets the same results as from an idle one. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { generate, parser } from 'mqtt-packet';
import { expect, test } from 'vitest';
import { publish, subscribe } from '../stages/mirror-devices.ts';

const REQUEST_MS = 20;
const will = { topic: 'door', payload: 'offline' };

async function start(world: SimulationWorld) {
  let broker: InjectableIoPorts;
  const cluster = new SimulatedCluster(world, {
    brokers: 1,
    settings: () => ({ 'default.replication.factor': '1', 'listener.mqtt': '0.0.0.0:1883' }),
    components: (_, ports) => {
      broker = ports;
      return [];
    },
  });
  await cluster.start();
  cluster.process(0).cpuNsPerByte = 1_000;

  /** Queues requests that keep the thread busy for `ms`. */
  const backlog = (request: string, ms: number, client: object) =>
    Promise.all(
      Array.from({ length: ms / REQUEST_MS }, () =>
        broker.threadBudget.step({ ...BROKER_INTERNAL_WORK_CLIENT, ...client }, request, () =>
          broker.crc32c(new Uint8Array(1_000 * REQUEST_MS)),
        ),
      ),
    );

  const device = async (host: string, connect: object) => {
    const { sockets } = await world.boot(host);
    const seen: string[] = [];
    const incoming = parser().on('packet', ({ cmd, payload, returnCode }) =>
      seen.push(returnCode > 0 ? 'refused' : String(payload ?? cmd)),
    );
    let socket;
    await sockets.connect(`${cluster.hosts[0]}:1883`, 1000, (opened) => {
      socket = opened;
      return {
        onBytes: (bytes) => void incoming.parse(Buffer.from(bytes)),
        onEnd: () => void seen.push('closed'),
      };
    });
    const send = (packet) => socket.send([generate({ messageId: 1, ...packet })]);
    const answered = (count = 1) => world.until('an answer', () => seen.length >= count, 20_000);
    send({ cmd: 'connect', ...connect });
    return { seen, send, answered, end: () => socket.end() };
  };

  const watcher = await device('watcher', { clientId: 'watcher' });
  watcher.send(subscribe('door'));
  await watcher.answered(2);
  return { world, backlog, device, watcher };
}

function staged(run: (stage: Awaited<ReturnType<typeof start>>) => Promise<void>) {
  const world = new SimulationWorld({ seed: 1, limitMs: 200_000 });
  return world.run(async () => run(await start(world)));
}

test.each([
  ['its id', 'sensor', [{ cmd: 'disconnect' }], ['last', 'online']],
  ['another id', 'other', [], ['last', 'offline', 'online']],
])('a device that returns with %s does not overtake its last packets', (_, id, ending, expected) =>
  staged(async ({ world, backlog, device, watcher }) => {
    const first = await device('first', { clientId: 'sensor', will });
    await first.answered();
    const done = backlog('MQTT PUBLISH', 3_000, { clientId: 'sensor', host: 'first' });
    for (const packet of [publish('last', { qos: 0 }), ...ending]) first.send(packet);
    first.end();
    (await device('second', { clientId: id, will })).send(publish('online'));
    await done;
    await world.sleep(2_000);
    expect(watcher.seen.slice(2)).toEqual(expected);
  }),
);

test('a CONNECT is accepted after a wait that is longer than its timeout', () =>
  staged(async ({ backlog, device }) => {
    void backlog('MQTT CONNECT', 13_000, { host: 'first' });
    const { seen, answered } = await device('first', { clientId: 'sensor' });
    await answered();
    expect(seen).toEqual(['connack']);
  }));

test('a CONNECT that has waited does not replace a later one', () =>
  staged(async ({ world, backlog, device }) => {
    void backlog('MQTT CONNECT', 3_000, { host: 'first' });
    const first = await device('first', { clientId: 'sensor' });
    await world.sleep(1_000);
    const second = await device('second', { clientId: 'sensor' });
    await first.answered();
    expect([first.seen, second.seen]).toEqual([['closed'], ['connack']]);
  }));
