/** Clients leave a broker whose metadata is stale, but stay calm if no other knows more. */
import type { Transport } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

interface Watching {
  /** Alters the updates of the client's first watch. */
  readonly alter?: (update: object, first: object) => object;
}

/** Connects a client that first watches the broker `id`. `calls` lists its calls for metadata. */
async function connectAt(
  scene: Pick<QueueWorld, 'world' | 'cluster'>,
  id: number,
  { alter }: Watching = {},
) {
  const ports = await scene.world.boot('user');
  const calls: string[] = [];
  const transport: Transport = Object.create(ports.transport);
  transport.dial = (address, expected) => {
    const channel = ports.transport.dial(address, expected);
    const [call, subscribe] = [channel.call.bind(channel), channel.subscribe.bind(channel)];
    channel.call = (method, ...rest) => {
      if (method.path.endsWith('GetMetadata')) calls.push('question');
      return call(method, ...rest);
    };
    channel.subscribe = (method, request, events) => {
      if (calls.push('watch') > 1 || !alter) return subscribe(method, request, events);
      let first;
      const onMessage = (update) =>
        events.onMessage(first ? alter(update, first) : (first = update));
      return subscribe(method, request, { ...events, onMessage });
    };
    return channel;
  };
  transport.probe = ports.transport.probe.bind(ports.transport);
  const client = await Relevo.over(
    { ...ports, transport, codecs: simulatedCodecs },
    { brokers: [scene.cluster.addressOf(id)] },
  );
  const count = (kind: string): number => calls.filter((each) => each === kind).length;
  return { client, count };
}

/** An update that tells nothing new. */
const frozen = (update, { version }) => ({ ...update, version, topics: [], brokers: [] });

async function lead({ client }: QueueWorld, replicas: number[]) {
  await client.admin.moves.start({
    partitions: [0, 1].map((partition) => ({ topic: 'jobs', partition, replicas })),
  });
  await client.admin.electLeaders();
}

/** Lets one broker lead all jobs. Returns the ids with that broker first, and one that is no controller last. */
async function prepare(scene: QueueWorld): Promise<number[]> {
  await scene.queues.create('crew', { topics: ['jobs'] });
  const controller = scene.cluster.node(0)?.quorum()?.controllerId ?? 0;
  const ids = [0, 1, 2].map((step) => (controller + step) % 3);
  await lead(scene, ids);
  await scene.world.sleep(1000);
  return ids;
}

async function cutOff(scene: QueueWorld, id: number) {
  scene.cluster.isolate(id, { out: true, into: true }, ['admin']);
  await scene.world.sleep(4000);
}

async function work(client: Relevo): Promise<number[]> {
  const offsets: number[] = [];
  const queue = client.queue({ group: 'crew', topics: ['jobs'] });
  void queue.run({ by: 'key', handler: ({ offset }) => void offsets.push(offset) });
  await queue.start();
  return offsets;
}

test(
  'an idle worker that watches a cut-off broker gets the jobs of a new leader',
  queueScenario(async (scene) => {
    const [a, b, c] = await prepare(scene);
    await cutOff(scene, c);
    const { client } = await connectAt(scene, c);
    const offsets = await work(client);
    await lead(scene, [b, a, c]);
    await scene.write(2);
    await scene.world.until('the jobs are done', () => offsets.length === 2, 3000);
    expect(client.health().reasons).toEqual([]);
  }, 3),
);

test(
  'a client leaves a watch that names no controller, even if its broker does not end it',
  queueScenario(async (scene) => {
    const alter = (update, first) => ({ ...frozen(update, first), controllerId: -1 });
    const { count } = await connectAt(scene, 0, { alter });
    await scene.world.until('a second watch', () => count('watch') === 2, 3000);
    await scene.world.sleep(10_000);
    expect(count('watch')).toBe(2);
  }, 3),
);

const USERS: Record<string, (client: Relevo) => Promise<() => unknown>> = {
  worker: (client) => work(client).then(() => () => undefined),
  producer: async (client) => () => client.producer().send({ topic: 'jobs', value: 'v' }),
  consumer: async (client) => {
    void client
      .consumer({ group: 'team', topics: ['jobs'], from: 'latest' })
      .run({ handler: () => undefined });
    return () => undefined;
  },
};

test.for(Object.keys(USERS))(
  'a %s that hears of a new leader leaves a watch that does not',
  (name) =>
    queueScenario(async (scene) => {
      const [a, b, c] = await prepare(scene);
      const { client, count } = await connectAt(scene, c, { alter: frozen });
      const use = await USERS[name](client);
      await scene.world.sleep(2000);
      await lead(scene, [b, a, c]);
      await use();
      await scene.world.until('a second watch', () => count('watch') === 2, 3000);
      expect(client.health().reasons).toEqual([]);
    }, 3)(),
);

test(
  'an idle worker whose watch is stale gets the jobs of a topic that was created again',
  queueScenario(async (scene) => {
    const [a, b, c] = await prepare(scene);
    const alter = (update, first) => ({ ...frozen(update, first), deletedTopicIds: [] });
    const offsets = await work((await connectAt(scene, c, { alter })).client);
    await scene.world.sleep(2000);
    await scene.client.admin.deleteTopic('jobs');
    await scene.client.admin.createTopic({ topic: 'jobs', assignment: [[b, a, c]] });
    await scene.world.sleep(3000);
    await scene.write(2);
    await scene.world.until('the jobs are done', () => offsets.length === 2, 3000);
  }, 3),
);

test(
  'a worker is not ready while it reaches only a cut-off broker that leads in its metadata',
  queueScenario(async (scene) => {
    const [a, b, c] = await prepare(scene);
    await lead(scene, [c, a, b]);
    const { client } = await connectAt(scene, c);
    const offsets = await work(client);
    const mend = scene.world.cut(
      'user',
      [a, b].map((id) => scene.cluster.hostOf(id)),
    );
    await cutOff(scene, c);
    await scene.write(2);
    await scene.world.until('it is not ready', () => !client.health().isReady, 6000);
    expect(JSON.stringify(client.health().readers)).toContain('its metadata may be stale');
    for (let second = 0; second < 10; second++) {
      await scene.world.sleep(1000);
      expect(client.health()).toMatchObject({ isLive: true, isReady: false });
    }
    mend();
    await scene.world.until('the jobs are done', () => offsets.length === 2, 15_000);
    await scene.world.until('it is ready', () => client.health().isReady, 10_000);
  }, 3),
);

test('a client of a cluster without a controller connects, and rarely watches anew', async () => {
  const world = new SimulationWorld({ seed: 7 });
  await world.run(async () => {
    const settings = { 'process.roles': 'controller' };
    const cluster = new SimulatedCluster(world, {
      voters: [0],
      settings: (id) => (id === 0 ? settings : {}),
    });
    await cluster.start();
    const { admin } = await bootSimulatedClient(world, 'admin', cluster.addresses.slice(1));
    await admin.createTopic({ topic: 'jobs', partitions: 2, replicationFactor: 2 });
    await world.sleep(1000);
    await cluster.process(0).kill({ unsynced: 'keep' });
    await world.sleep(4000);
    const { client, count } = await connectAt({ world, cluster }, 1);
    await world.sleep(55_000);
    expect([client.status.state, count('watch')]).toEqual(['connected', 2]);
    expect(count('question')).toBeLessThan(15);
  });
});

test(
  'a rolling restart ends a watch only when its broker stops, and raises no alarm',
  queueScenario(async (scene) => {
    await prepare(scene);
    const { client, count } = await connectAt(scene, 0);
    await work(client);
    for (const id of scene.cluster.ids) {
      await scene.cluster.stop(id);
      await scene.cluster.start([id]);
      for (let second = 0; second < 6; second++) {
        expect(client.health().reasons).toEqual([]);
        await scene.world.sleep(1000);
      }
    }
    expect(count('watch')).toBeLessThan(8);
  }, 3),
);
