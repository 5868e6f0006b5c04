/** Workers without jobs send little, and are still there when they are needed. */
import { defined } from '@relevo/base/assert';
import { expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const IDLE_MS = 6_000;

/** Sends a job, and returns who has started it, in which attempt, and after how long. */
async function runOne(scene: QueueWorld) {
  const count = scene.started.length;
  await scene.client.producer().send({ topic: 'jobs', partition: 0, key: 'k', value: 'job' });
  const sentMs = scene.world.nowMs;
  await scene.untilStarted(count + 1);
  const { by, job, atMs } = defined(scene.started[count], 'the started job');
  return { by, attempt: job.attempt, tookMs: atMs - sentMs };
}

test.for(['none', 'key'] as const)('an idle worker gets a job at once, by %s', (by) =>
  queueScenario(async (scene) => {
    scene.work(await scene.worker('a', { by }));
    for (const waitMs of [IDLE_MS, 3_700, 11_000, 30_000]) {
      await scene.world.sleep(waitMs);
      const { attempt, tookMs } = await runOne(scene);
      expect(attempt).toBe(1);
      expect(tookMs).toBeLessThan(100);
    }
  })(),
);

test(
  'idle workers that have frozen get no job, hold it up only for a moment, and work again later',
  queueScenario(async (scene) => {
    const frozen = await Promise.all(
      ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => scene.worker(name)),
    );
    for (const worker of frozen) scene.work(worker);
    await scene.world.sleep(IDLE_MS);
    for (const { process } of frozen) process.pause();
    const living = await scene.worker('living');
    scene.work(living);
    await scene.world.sleep(2_000);
    const { tookMs, ...start } = await runOne(scene);
    expect(start).toEqual({ by: 'living', attempt: 1 });
    expect(tookMs).toBeLessThan(600);
    await living.queue.close();
    for (const { process } of frozen) process.resume();
    expect((await runOne(scene)).tookMs).toBeLessThan(100);
  }),
);

test(
  'an idle worker leaves a silent leader, and returns to it',
  queueScenario(async (scene) => {
    const logged: string[] = [];
    const log = (text: string): void => void logged.push(text);
    const logger = { debug: log, info: log, warn: log, error: log };
    const hasLeft = (): boolean => logged.includes('a stream for jobs has ended');
    scene.work(await scene.worker('a', {}, { logger }));
    await scene.world.sleep(5 * IDLE_MS);
    expect(hasLeft()).toBe(false);
    scene.cluster.process(0).pause();
    await scene.world.until('the worker leaves the leader', hasLeft, 10_500);
    scene.cluster.process(0).resume();
    expect((await runOne(scene)).attempt).toBe(1);
  }),
);

test(
  'an idle worker follows a change of leader without waiting for its next heartbeat',
  queueScenario(async (scene) => {
    scene.work(await scene.worker('a'));
    await scene.world.sleep(IDLE_MS);
    const { partitions } = await scene.client.admin.describeTopic('jobs');
    await scene.cluster.stop(defined(partitions[0]?.leader, 'the leader'));
    expect((await runOne(scene)).tookMs).toBeLessThan(1_500);
  }, 3),
);

test(
  'idle workers that have joined at a broker which loses power join at another, and raise no alarm',
  queueScenario(async (scene) => {
    const workers = await Promise.all(upTo(24).map((n) => scene.worker(`worker-${n}`)));
    for (const worker of workers) scene.work(worker);
    await scene.world.sleep(1_000);
    await scene.cluster.process(0).kill({ unsynced: 'lose', silent: true });
    const alarms = new Set<string>();
    for (let look = 0; look < 250; look++) {
      await scene.world.sleep(80);
      for (const { client } of workers)
        for (const { problems } of client.health().readers)
          for (const { message } of problems) alarms.add(message);
    }
    expect([...alarms]).toEqual([]);
    const queue = await scene.queues.describe('crew');
    expect(queue.workers).toHaveLength(workers.length);
  }, 3),
);
