/** No job that is ready waits for ever. */
import { expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld, TextJob } from './queue-world.ts';

const rateLimit = { max: 10, perMs: 1_000 };
const answer429 = (job: TextJob) =>
  job.value?.startsWith('A') ? job.postpone({ delayMs: 1_000 }) : undefined;
const valuesOf = ({ started }: QueueWorld) => new Set(started.map(({ job }) => job.value));

const sendOfA = ({ client }: QueueWorld, more: object = {}) =>
  client
    .producer()
    .send(upTo(30).map((n) => ({ topic: 'jobs', partition: 0, value: `A${n}`, ...more })));

test(
  "one customer's postponed jobs do not starve another's under a rate limit",
  queueScenario(async (scene) => {
    await sendOfA(scene);
    await scene.client.producer().send({ topic: 'jobs', partition: 0, value: 'B' });
    scene.work(await scene.worker('a', { rateLimit }), answer429);
    await scene.untilStarted(1);
    await scene.world.sleep(5_500);
    expect(valuesOf(scene).size).toBe(31);
  }),
);

test(
  'urgent jobs that are due still come before new jobs of a lower priority',
  queueScenario(async (scene) => {
    await sendOfA(scene);
    const topics = ['jobs', 'failed'];
    scene.work(await scene.worker('a', { topics, prioritized: true, rateLimit }), answer429);
    await scene.untilStarted(20);
    await scene.client.producer().send({ topic: 'failed', value: 'B' });
    await scene.untilStarted(70);
    expect([valuesOf(scene).size, valuesOf(scene).has('B')]).toEqual([30, false]);
  }),
);
