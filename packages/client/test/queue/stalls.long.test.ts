/** "Is it moving, and if not, why?": each kind of reader answers in `health()` and in the metrics. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { serializers } from '@relevo/client';
import type { PartHealth, Relevo } from '@relevo/client';
import { Registry } from 'prom-client';
import { describe, expect, test } from 'vitest';
import { loggerWithFields } from '../../src/client-logger.ts';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const SOURCE = { group: 'crew', topics: ['jobs'], from: 'earliest' } as const;
const FIRST = { topic: 'jobs', partition: 0, offset: 0 };
const SETTINGS = { 'transaction.state.log.num.partitions': '1' };
const FOREVER = { attempts: 100, initialMs: 100, maxMs: 100 };

const never = (): Promise<never> => new Promise(() => undefined);
const answer = (client: Relevo): PartHealth => client.health().readers[0];
const lagOf = (client: Relevo): number =>
  client.metrics().lag.reduce((sum, { records }) => sum + records, 0);

type Warning = Readonly<Record<string, unknown>>;

/** Runs with a client of its own, whose warnings are collected. */
const scenario = (run: (scene: QueueWorld, client: Relevo, warnings: Warning[]) => Promise<void>) =>
  queueScenario(
    async (scene) => {
      const warnings: Warning[] = [];
      const warn = (event: string, fields?: Warning) => void warnings.push({ event, ...fields });
      const logger: InjectableIoPorts['logger'] = loggerWithFields(
        { debug() {}, info() {}, warn, error: warn },
        {},
      );
      const { client, queue } = await scene.worker('a', {}, { logger });
      await queue.close();
      await run(scene, client, warnings);
    },
    1,
    SETTINGS,
  );

async function loop<Item>(items: AsyncIterable<Item>, handle: (item: Item) => unknown) {
  for await (const item of items) await handle(item);
}

const READERS: Record<string, (client: Relevo, handler: () => unknown) => Promise<void>> = {
  'a plain consumer': (client, handler) =>
    loop(client.consumer({ topics: ['jobs'], from: 'earliest' }), handler),
  "a group's loop": (client, handler) => loop(client.consumer(SOURCE), handler),
  "a group's handler": (client, handler) => client.consumer(SOURCE).run({ handler }),
  'a worker': (client, handler) => client.queue(SOURCE).run({ handler }),
  'a processor': (client, handler) => client.processor(SOURCE).run({ handler }),
};

describe.each([
  ['a plain consumer', { cause: 'unread' }, 1],
  ["a group's loop", { cause: 'hanging', call: 'loop' }, 1],
  ["a group's handler", { cause: 'hanging', call: 'handler' }, 1],
  ['a worker', { cause: 'hanging', call: 'handler' }, 0],
  ['a processor', { cause: 'hanging', call: 'handler' }, 1],
] as const)('%s', (kind, problem, lag) => {
  test(
    'that hangs on the last record tells the first probe since when and where',
    scenario(async (scene, client) => {
      await scene.write(1);
      void READERS[kind](client, never);
      await scene.world.sleep(40_000);
      const part = answer(client);
      expect(part).toMatchObject({ state: 'stalled', problems: [{ ...problem, ...FIRST }] });
      expect(part.oldestUnfinishedMs).toBeGreaterThan(35_000);
      expect(part.oldestUnfinishedMs).toBeLessThan(40_000);
      expect(client.metrics().readers).toEqual([part]);
      expect(lagOf(client)).toBe(lag);
    }),
  );

  test(
    'is well while a backlog shrinks slowly, and has no age once it is idle',
    scenario(async (scene, client) => {
      await scene.write(20);
      let handled = 0;
      void READERS[kind](client, () => scene.world.sleep(3_000).then(() => handled++));
      const ages: number[] = [];
      for (let second = 0; second < 65; second++) {
        await scene.world.sleep(1_000);
        const { problems, oldestUnfinishedMs = 0 } = answer(client);
        expect(problems).toEqual([]);
        ages.push(oldestUnfinishedMs);
      }
      expect(handled).toBe(20);
      expect(Math.max(...ages)).toBeGreaterThan(1_000);
      expect(Math.max(...ages)).toBeLessThan(4_000);
      expect(answer(client)).toEqual({ name: expect.any(String), state: 'idle', problems: [] });
    }),
  );
});

test(
  'Prometheus gets the age and the cause, once for readers of one name',
  scenario(async (scene, client) => {
    const registry = new Registry();
    client.registerMetrics(registry);
    await scene.write(2);
    for (let n = 0; n < 2; n++) void client.consumer(SOURCE).run({ handler: never });
    await scene.world.sleep(40_000);
    const text = await registry.metrics();
    expect(text).toMatch(/^relevo_client_oldest_unfinished_seconds{.*crew.*} 3\d/m);
    expect(text).toMatch(
      /^relevo_client_stalled{.*cause="hanging",call="handler",topic="jobs",partition="\d"} 1$/m,
    );
  }),
);

describe('a call that never returns is named:', () => {
  const broken = { ...serializers.string, deserialize: () => JSON.parse('{') };
  test.for([
    ['onAssigned', { onAssigned: never }],
    ['onInvalidRecord', { value: broken, onInvalidRecord: never }],
  ] as const)('%s', ([call, options]) =>
    scenario(async (scene, client, warnings) => {
      await scene.write(1);
      void client.consumer({ ...SOURCE, ...options }).run({ handler() {} });
      await scene.world.sleep(35_000);
      expect(answer(client).problems).toMatchObject([{ cause: 'hanging', call }]);
      expect(client.health({ hangingMs: 30_000 }).isLive).toBe(false);
      expect(warnings).toMatchObject([{ call }]);
    })(),
  );

  test(
    'onRevoked, which also keeps the consumer from reading its next partitions',
    scenario(async (scene, client) => {
      const options = { ...SOURCE, onRevoked: never, rebalanceTimeoutMs: 5_000 };
      void client.consumer(options).run({ handler() {} });
      await scene.world.sleep(2_000);
      const other = scene.client.consumer(SOURCE);
      await other.start();
      await scene.world.sleep(10_000);
      await other.close();
      await scene.world.sleep(30_000);
      expect(answer(client).problems).toMatchObject([{ cause: 'hanging', call: 'onRevoked' }]);
    }),
  );
});

test(
  'a consumer says that it waits for an offset that an open transaction holds',
  scenario(async (scene, client) => {
    await scene.write(1);
    // Each member freezes at another point of its commit, and some between their offsets and the end.
    const groups = upTo(12).map((n) => `group-${n}`);
    for (const [n, group] of groups.entries()) {
      const { client: own, process } = await scene.worker(group);
      const consumer = own.consumer({ ...SOURCE, group, autoCommit: false });
      await consumer[Symbol.asyncIterator]().next();
      const producer = own.producer({ transactionTimeoutMs: 120_000 });
      await producer.transaction((tx) => tx.send({ topic: 'failed', value: '' }));
      producer.transaction(() => undefined, { consumer }).catch(() => undefined);
      await scene.world.sleep(n);
      process.pause();
    }
    for (const group of groups) void client.consumer({ ...SOURCE, group }).run({ handler() {} });
    await scene.world.sleep(60_000);
    const { isReady, readers } = client.health();
    expect(isReady).toBe(true);
    expect(readers.flatMap(({ problems }) => problems)).toContainEqual(
      expect.objectContaining({ cause: 'transaction', topic: 'jobs' }),
    );
  }),
);

describe.each(['consumer', 'queue', 'processor'] as const)('a failing %s', (kind) => {
  test(
    'logs the stack of each kind of error once, and keeps its text out of probes and metrics',
    scenario(async (scene, client, warnings) => {
      let calls = 0;
      function charge(): never {
        if (calls++ % 2 === 0) throw new TypeError('no card for alice');
        throw new RangeError('alice is over her limit');
      }
      await scene.write(1);
      void client[kind](SOURCE).run({ retry: FOREVER, handler: charge });
      await scene.world.sleep(8_000);
      expect(answer(client).problems).toMatchObject([{ cause: 'failing', ...FIRST }]);
      expect(JSON.stringify([client.health(), client.metrics()])).not.toContain('alice');
      expect(warnings.flatMap(({ stack }) => stack ?? [])).toEqual([
        expect.stringMatching(/^TypeError: no card.*\n +at .*charge/),
        expect.stringMatching(/^RangeError: alice.*\n +at .*charge/),
      ]);
    }),
  );
});

describe.each(['consumer', 'processor'] as const)('a %s', (kind) => {
  test(
    'that a record has stopped names the record, but not what the error quotes',
    scenario(async (scene, client) => {
      await scene.write(1);
      const handler = () => Promise.reject(new Error('no card for alice'));
      const running = client[kind](SOURCE).run({ retry: { attempts: 5 }, handler });
      expect(await outcomeOf(running)).toBe('HANDLER_FAILED');
      expect(answer(client).problems).toMatchObject([{ cause: 'stopped', ...FIRST }]);
      expect(JSON.stringify(client.health())).not.toContain('alice');
    }),
  );

  test(
    'whose record fails slowly again and again stays live',
    scenario(async (scene, client) => {
      await scene.write(1);
      const handler = () => scene.world.sleep(5_000).then(() => Promise.reject(new Error('down')));
      void client[kind](SOURCE).run({ retry: FOREVER, handler });
      await scene.world.sleep(48_000);
      expect(client.health({ hangingMs: 30_000 }).isLive).toBe(true);
      expect(answer(client).problems).toMatchObject([{ cause: 'failing' }]);
      expect(answer(client).oldestUnfinishedMs).toBeGreaterThan(43_000);
    }),
  );
});

test(
  'a consumer that pauses after a failure, and a worker whose jobs are delayed, are well',
  scenario(async (scene, client) => {
    const consumer = client.consumer({ ...SOURCE, group: 'careful' });
    const handler = (): never => {
      consumer.pause();
      throw new Error('too many requests');
    };
    void consumer.run({ retry: FOREVER, handler });
    void client.queue(SOURCE).run({ handler: (job) => job.release({ delayMs: 100_000 }) });
    await scene.write(4);
    await scene.world.sleep(40_000);
    const { readers } = client.health();
    expect(readers).toMatchObject([
      { state: 'paused', problems: [] },
      { state: 'idle', problems: [] },
    ]);
    expect(readers.flatMap(({ oldestUnfinishedMs }) => oldestUnfinishedMs ?? [])).toEqual([]);
  }),
);

test(
  'an idle member that is cut off from its coordinator alone says so',
  queueScenario(
    async (scene) => {
      const { cluster, world } = scene;
      const { client, queue } = await scene.worker('a');
      await queue.close();
      await client.consumer(SOURCE).start();
      const { coordinator } = await scene.client.admin.describeGroup('crew');
      await client.close();
      const others = cluster.ids.filter((id) => id !== coordinator);
      await scene.client.admin.createTopic({ topic: 'quiet', assignment: [others] });
      const cut = await scene.worker('cut');
      await cut.queue.close();
      void cut.client.consumer({ ...SOURCE, topics: ['quiet'] }).run({ handler() {} });
      await world.sleep(5_000);
      world.network.setBlocked(cluster.hostOf(coordinator), 'cut', true);
      await world.sleep(55_000);
      expect(cut.client.health()).toMatchObject({
        isLive: true,
        isReady: false,
        readers: [
          { problems: [{ cause: 'unavailable', message: expect.stringMatching(/coordinator/) }] },
        ],
      });
    },
    3,
    SETTINGS,
  ),
);

test(
  'a processor whose transactions keep timing out is stalled since the first of them',
  queueScenario(
    async (scene) => {
      const { client, cluster, world } = scene;
      await client.admin.createTopic({ topic: 'out', config: { 'min.insync.replicas': 3 } });
      void client.processor({ ...SOURCE, transactionTimeoutMs: 3_000 }).run({
        async handler(_record, { send }) {
          await world.sleep(1_500);
          send({ topic: 'out', value: 'v' });
        },
      });
      await world.sleep(3_000);
      await cluster.stop(2);
      await scene.write(1);
      await world.sleep(30_000);
      expect(answer(client).problems).toMatchObject([{ cause: 'unavailable' }]);
      expect(answer(client).oldestUnfinishedMs).toBeGreaterThan(25_000);
      await cluster.start([2]);
      await world.sleep(15_000);
      expect(answer(client)).toMatchObject({ state: 'idle', problems: [] });
    },
    3,
    SETTINGS,
  ),
);

test(
  'no reader has a problem while brokers and members restart in turn',
  queueScenario(
    async (scene) => {
      const { client, cluster, world } = scene;
      const start = (to: Relevo): void => {
        for (const kind of ['consumer', 'queue', 'processor'] as const)
          void to[kind]({ ...SOURCE, group: kind }).run({ handler: () => world.sleep(200) });
      };
      start(client);
      await scene.write(300);
      await world.sleep(3_000);
      const seen = new Set<string>();
      let isOver = false;
      const probing = (async () => {
        for (let probes = 0; !isOver && probes < 1_000; probes++) {
          const { isLive, isReady, readers } = client.health();
          seen.add(JSON.stringify([isLive, isReady, readers.flatMap(({ problems }) => problems)]));
          await world.sleep(250);
        }
      })();
      for (const broker of [0, 1, 2]) {
        const other = await scene.worker(`other-${broker}`);
        start(other.client);
        await cluster.stop(broker);
        await world.sleep(4_000);
        await cluster.start([broker]);
        await world.sleep(4_000);
        await other.client.close();
      }
      isOver = true;
      await probing;
      expect([...seen]).toEqual(['[true,true,[]]']);
    },
    3,
    SETTINGS,
  ),
);
