/** `relevo.health()`, as the probes of a service see it. */
import type { Relevo } from '@relevo/client';
import { describe, expect, test } from 'vitest';
import { outcomeOf } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const SOURCE = { group: 'crew', topics: ['jobs'], from: 'earliest' } as const;
const SETTINGS = { 'transaction.state.log.num.partitions': '1' };
const scenario = (run: (scene: QueueWorld) => Promise<void>) => queueScenario(run, 1, SETTINGS);

/** For example `live, not ready: stalled unavailable`. */
function summary(client: Relevo): string {
  const { isLive, isReady, readers, writers } = client.health({ hangingMs: 40_000 });
  const parts = [...readers, ...writers].map(({ state, problems }) =>
    [state, ...new Set(problems.map(({ cause }) => cause))].join(' '),
  );
  return `${isLive ? '' : 'not '}live, ${isReady ? '' : 'not '}ready: ${parts.join(', ')}`;
}

const until = ({ world, client }: QueueWorld, wanted: string): Promise<unknown> =>
  world.until(
    wanted,
    () => summary(client) === wanted,
    45_000,
    () => JSON.stringify(client.health()),
  );

async function staysLive({ world, client }: QueueWorld, seconds: number): Promise<void> {
  for (let n = 0; n < seconds; n++) {
    await world.sleep(1_000);
    expect(summary(client)).toMatch(/^live/);
  }
}

describe.each(['consumer', 'queue', 'processor'] as const)('a %s', (kind) => {
  test(
    'is ready when it has joined, and not live while its handler hangs',
    scenario(async (scene) => {
      const { client } = scene;
      let finish = (): void => undefined;
      void client[kind](SOURCE).run({ handler: () => new Promise<void>((end) => (finish = end)) });
      expect(summary(client)).toBe('live, not ready: starting');
      await staysLive(scene, 45);
      expect(summary(client)).toBe('live, ready: idle');
      await scene.write(1);
      await until(scene, 'live, ready: working');
      await until(scene, 'live, ready: stalled hanging');
      await until(scene, 'not live, not ready: stalled hanging');
      expect(client.health({ hangingMs: 40_000 }).reasons.join()).toMatch(
        /"crew": jobs-0 at offset 0/,
      );
      finish();
      await until(scene, 'live, ready: idle');
      const closing = client.close();
      expect(summary(client)).toMatch(/^live, not ready/);
      await closing;
    }),
  );

  test(
    'stays live while its handler waits for a cluster that is down',
    scenario(async (scene) => {
      const { client, cluster } = scene;
      let calls = 0;
      void client[kind](SOURCE).run({
        handler: async () => {
          if (calls++ === 0) cluster.process(0).pause();
          await client.producer().send({ topic: 'failed', value: '' });
          await scene.world.sleep(3_000);
        },
      });
      void scene.write(1);
      await staysLive(scene, 60);
      expect(summary(client)).toMatch(
        /^live, not ready: stalled .*unavailable.*, stalled unavailable$/,
      );
      cluster.process(0).resume();
      await staysLive(scene, 15);
      await until(scene, 'live, ready: idle');
    }),
  );

  test(
    'that has died is not live until it is replaced, unlike one that was aborted',
    scenario(async (scene) => {
      const { client, refused } = scene;
      refused.add('read group crew');
      expect(await outcomeOf(client[kind](SOURCE).run({ handler() {} }))).toBe(
        'GROUP_AUTHORIZATION_FAILED',
      );
      expect(summary(client)).toBe('not live, not ready: failed stopped');
      refused.clear();
      const abort = new AbortController();
      const running = client[kind]({ ...SOURCE, signal: abort.signal }).run({ handler() {} });
      await until(scene, 'live, ready: idle');
      abort.abort();
      await outcomeOf(running);
      expect(summary(client)).toBe('live, ready: ');
    }),
  );

  test(
    'names a record that keeps failing',
    scenario(async (scene) => {
      void scene.client[kind](SOURCE).run({
        retry: { attempts: 100, initialMs: 1_000, maxMs: 1_000 },
        handler: () => Promise.reject(new Error('out of stock')),
      });
      await scene.write(1);
      await until(scene, 'live, ready: stalled failing');
      expect(scene.client.health().readers[0].problems[0].message).toMatch(
        /offset 0.*attempts in a row have failed/,
      );
    }),
  );
});

test(
  'a dropped consumer and a misspelt topic are named, and a pause is no problem',
  scenario(async (scene) => {
    const consumer = scene.client.consumer({ topics: ['jobs'] });
    await consumer.start();
    await scene.client.consumer({ group: 'typo', topics: ['jbos'], from: 'latest' }).start();
    await scene.write(1);
    await until(scene, 'live, ready: stalled unread, stalled missing-topic');
    consumer.pause();
    expect(summary(scene.client)).toBe('live, ready: paused, stalled missing-topic');
  }),
);

test(
  'a partition without a leader makes its readers and writers unready, while other brokers answer',
  queueScenario(async (scene) => {
    const { client, cluster } = scene;
    const topic = 'single';
    await client.admin.createTopic({
      topic,
      partitions: 3,
      replicationFactor: 1,
      config: { 'min.insync.replicas': '1' },
    });
    for (const kind of ['consumer', 'queue'] as const)
      void client[kind]({ group: kind, topics: [topic], from: 'earliest' }).run({ handler() {} });
    await until(scene, 'live, ready: idle, idle');
    cluster.process(2).pause();
    void client.producer().send([0, 1, 2].map((partition) => ({ topic, partition, value: '' })));
    await staysLive(scene, 20);
    expect(summary(client)).toBe(
      'live, not ready: stalled unavailable, stalled unavailable, stalled unavailable',
    );
    cluster.process(2).resume();
    await until(scene, 'live, ready: idle, idle');
  }, 3),
);
