/** `relevo.close()` while handlers run or hang, and while the cluster is down. */
import type { Relevo } from '@relevo/client';
import { describe, expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from '../queue/queue-world.ts';
import { failure } from '../support.ts';
import { never, valuesIn, watchedClient } from './watched-client.ts';

const INPUT = { group: 'crew', topics: ['jobs'], from: 'earliest' } as const;
type Run = (relevo: Relevo, handler: () => Promise<void>) => Promise<void>;
const READERS: Record<string, Run> = {
  consumer: (relevo, handler) => relevo.consumer(INPUT).run({ handler }),
  worker: (relevo, handler) => relevo.queue(INPUT).run({ handler }),
  processor: (relevo, handler) => relevo.processor(INPUT).run({ handler }),
};

describe.each(Object.entries(READERS))('a %s', (kind, run) => {
  test(
    'can finish its handler with a new producer and a new consumer',
    queueScenario(async (scene) => {
      const { relevo } = await watchedClient(scene.world, scene.cluster.addresses);
      await scene.write(1);
      let read: string[] = [];
      await run(relevo, async () => {
        void relevo.close();
        await scene.world.sleep(2_000);
        await relevo.producer().send({ topic: 'failed', value: 'done' });
        read = await valuesIn(relevo, 'failed');
      });
      await relevo.close();
      expect(read).toEqual(['done']);
      expect(() => relevo.producer()).toThrow('the client is closed');
    }),
  );

  test(
    'gets all of a limit that is longer than the default',
    queueScenario(async (scene) => {
      const { relevo } = await watchedClient(scene.world, scene.cluster.addresses);
      await scene.write(1);
      await run(relevo, async () => {
        void relevo.close({ timeoutMs: 60_000 });
        await scene.world.sleep(40_000);
        await relevo.producer().send({ topic: 'failed', value: 'done' });
      });
      expect(await valuesIn(scene.client, 'failed')).toEqual(['done']);
    }),
  );

  test(
    'can finish its handler with a consumer that it has opened before',
    queueScenario(async (scene) => {
      const { relevo } = await watchedClient(scene.world, scene.cluster.addresses);
      await scene.write(1);
      await scene.write(3, 'failed');
      const read: number[] = [];
      await run(relevo, async () => {
        for await (const { offset } of relevo.consumer({ topics: ['failed'], from: 'earliest' })) {
          void relevo.close({ timeoutMs: 20_000 });
          if (read.push(offset) === 3) break;
        }
      });
      expect(read).toEqual([0, 1, 2]);
    }),
  );

  test.each(['up', 'down'])(
    'that hangs is named, and ends in time while the cluster is %s',
    (state) =>
      queueScenario(async (scene) => {
        const { world, cluster } = scene;
        const { relevo, timers } = await watchedClient(world, cluster.addresses);
        await scene.client.producer().send(upTo(2).map(() => ({ topic: 'jobs', partition: 0 })));
        let calls = 0;
        const running = run(relevo, async () => {
          if (++calls < 2) return;
          if (state === 'down') world.cut('app', cluster.hosts);
          await never();
        });
        await world.until('the handler hangs', () => calls === 2, 30_000);
        const report = await world.within('close', 810, relevo.close({ timeoutMs: 800 }));
        expect(report.unfinished).toEqual([expect.stringMatching(`${kind} .*"crew"`)]);
        await world.within('run', 100, running);
        await world.until('the process can exit', () => timers.size === 0, 1_000);
        if (state === 'down') return;
        // The successor starts at once, and gets only the unfinished record.
        void run(scene.client, async () => {
          calls++;
        });
        await world.until('the record comes again', () => calls > 2, 5_000);
        await scene.client.close();
        expect(calls).toBe(3);
      })(),
  );
});

test.each(['timeout', 'signal'])(
  'a %s ends the wait for records, and the result counts them',
  (limit) =>
    queueScenario(async ({ world, cluster }) => {
      const { relevo, timers, warnings } = await watchedClient(world, cluster.addresses);
      await relevo.producer().send({ topic: 'failed' });
      world.cut('app', cluster.hosts);
      const inFlight = failure(relevo.producer().send({ topic: 'failed' }));
      const unsent = failure(
        relevo.producer({ lingerMs: 1 }).send([{ topic: 'jobs' }, { topic: 'jobs' }]),
      );
      const stop = new AbortController();
      void world.sleep(3_000).then(() => stop.abort());
      const unlimited = relevo.close();
      const options = limit === 'signal' ? { signal: stop.signal } : { timeoutMs: 3_000 };
      const report = await world.within('close', 3_010, relevo.close(options));
      expect(report.unsent).toEqual([
        { topic: 'failed', recordCount: 1, outcomeUnknown: true },
        { topic: 'jobs', recordCount: 2, outcomeUnknown: false },
      ]);
      expect(warnings('closed before')).toMatchObject([report]);
      expect(await inFlight).toMatchObject({ code: 'CLOSED', outcomeUnknown: true });
      expect(await unsent).toMatchObject({ code: 'CLOSED', outcomeUnknown: false });
      await unlimited;
      await world.until('the process can exit', () => timers.size === 0, 1_000);
    })(),
);

test(
  'a transaction that hangs is aborted in time, and lingering records are sent',
  queueScenario(async ({ world, cluster, client }) => {
    const { relevo } = await watchedClient(world, cluster.addresses);
    const aborted = failure(
      relevo
        .producer()
        .transaction((tx) => tx.send({ topic: 'failed', value: 'half' }).then(never)),
    );
    void relevo.producer({ lingerMs: 60_000 }).send({ topic: 'failed', value: 'whole' });
    expect(await relevo.close({ timeoutMs: 5_000 })).toEqual({
      unsent: [],
      unfinished: ['a transaction'],
    });
    expect(await aborted).toMatchObject({ code: 'CLOSED' });
    expect(await world.within('reading', 1_000, valuesIn(client, 'failed'))).toEqual(['whole']);
  }),
);

test(
  'dropped readers are named when they pile up, and when closing waits for them',
  queueScenario(async (scene) => {
    const { relevo, warnings } = await watchedClient(scene.world, scene.cluster.addresses);
    await scene.write(1);
    await relevo.consumer(INPUT)[Symbol.asyncIterator]().next();
    await relevo
      .queue({ ...INPUT, group: 'staff' })
      [Symbol.asyncIterator]()
      .next();
    for (let count = 0; count < 150; count++) relevo.consumer({ topics: ['jobs'] });
    expect(warnings('many readers')).toMatchObject([{ most: 'a consumer of jobs' }]);
    void relevo.close();
    await scene.world.until('it warns', () => warnings('closing still waits').length > 0, 6_000);
    expect(warnings('closing still waits')).toMatchObject([
      { waitsFor: ['a consumer of group "crew"', 'a worker of queue "staff"'] },
    ]);
  }),
);

test(
  'a consumer that is started and dropped is named',
  queueScenario(async ({ world, cluster }) => {
    const { relevo, warnings } = await watchedClient(world, cluster.addresses);
    void relevo.consumer({ ...INPUT, group: 'idle' }).run({ handler: never });
    await relevo.consumer(INPUT).start();
    await world.until('it warns', () => warnings('nobody reads').length > 0, 45_000);
    expect(warnings('nobody reads')).toMatchObject([{ group: 'crew' }]);
  }),
);

test(
  'a handler can finish its work after it has accepted its job',
  queueScenario(async (scene) => {
    const { relevo } = await watchedClient(scene.world, scene.cluster.addresses);
    await scene.write(1);
    await relevo.queue(INPUT).run({
      handler: async (job) => {
        void relevo.close({ timeoutMs: 20_000 });
        await job.accept('result');
        await scene.world.sleep(2_000);
        await relevo.producer().send({ topic: 'failed', value: 'done' });
      },
    });
    expect(await valuesIn(scene.client, 'failed')).toEqual(['done']);
  }),
);

test(
  'a handler that has accepted its job can wait for a close without a limit',
  queueScenario(async (scene) => {
    const { relevo } = await watchedClient(scene.world, scene.cluster.addresses);
    await scene.write(1);
    const running = relevo
      .queue(INPUT)
      .run({ handler: (job) => job.accept().then(() => relevo.close()) });
    await expect(scene.world.within('run', 10_000, running)).resolves.toBeUndefined();
  }),
);

test.each(['SIGTERM', new Event('abort'), Object.assign(new Error('broken'), { code: 'EPIPE' })])(
  'as a listener, close ignores its argument: %s',
  (argument) =>
    queueScenario(async ({ client }) => {
      const listener: (argument: unknown) => Promise<unknown> = client.close.bind(
        client,
      ) as () => Promise<unknown>;
      expect(await listener(argument)).toBeUndefined();
      expect(() => client.producer()).toThrow('the client is closed');
    })(),
);
