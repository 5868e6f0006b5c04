/** The streams of the `Queues` service, as callers without the SDK use them. */
import { expect, test } from 'vitest';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import {
  QueuesService,
  leaderWorkRequest,
  openLeaderWork,
  queueSubscription,
  workRequest,
} from '@relevo/rpc/gen/client/queues';
import type { JobAcknowledgementAction } from '@relevo/rpc/gen/client/queues';
import { outcomeOf, upTo } from '../group/group-world.ts';
import { call } from './plain-call.ts';
import { queueScenario } from './queue-world.ts';

const ACCEPT: JobAcknowledgementAction = { case: 'accept', value: { result: undefined } };
const subscribe = queueSubscription({ group: 'crew', topics: ['jobs'] });

// Only the caller's broker authorizes.
test('one broker delivers the jobs of all leaders within the credit, and confirms each accept ', async () => {
  const asked = new Set<number>();
  await queueScenario(
    async (scene) => {
      await scene.write(20);
      const { say, stream, ends } = await call(scene, QueuesService.work);
      const jobs = (await say(workRequest({ subscribe, credit: 15 }))).flatMap((each) => each.jobs);
      expect(jobs).toHaveLength(15);
      expect((await scene.queues.describe('crew')).workers).toHaveLength(1);
      const answers = await say(
        workRequest({
          credit: 2,
          acknowledgements: jobs.map(({ id }) => ({ id, action: ACCEPT })),
        }),
      );
      expect(answers.flatMap(({ outcomes }) => outcomes).map(({ error }) => error)).toEqual(
        jobs.map(() => 0),
      );
      expect(answers.flatMap((each) => each.jobs)).toHaveLength(2);
      stream.end();
      await scene.world.sleep(300);
      expect(ends).toEqual(['ok']);
      expect(await scene.queues.describe('crew')).toMatchObject({
        workers: [],
        partitions: [{ held: 0 }, { held: 0 }],
      });
      expect(await scene.lag()).toBe(5);
    },
    3,
    {},
    (broker) => ({
      authorizer: {
        allows: (_, action) => {
          if (action === 'read' && broker !== 0) asked.add(broker);
          return true;
        },
      },
    }),
  )();
  expect(asked.size).toBe(0);
});

test(
  'compressed jobs arrive in messages that fit the default limit of gRPC clients',
  queueScenario(async (scene) => {
    const producer = scene.client.producer({ compression: 'gzip', batchBytes: 1_000_000 });
    await producer.send(upTo(30).map(() => ({ topic: 'jobs', value: 'x'.repeat(200_000) })));
    const answers = await (
      await call(scene, QueuesService.work)
    ).say(workRequest({ subscribe, credit: 100 }));
    expect(answers.flatMap(({ jobs }) => jobs).map(({ attempt }) => attempt)).toEqual(
      upTo(30).map(() => 1),
    );
    expect(Math.max(...answers.map(({ jobs }) => jobs.length))).toBeLessThan(10);
  }),
);

test.for(['read topic jobs', 'read group crew'])(
  'open streams take and accept no more jobs when the right to %s is gone',
  (right) =>
    queueScenario(async (scene) => {
      await scene.write(1);
      const { say, ends } = await call(scene, QueuesService.work);
      expect(await say(workRequest({ subscribe, credit: 1 }))).toHaveLength(1);
      const [idle, sdk] = [await call(scene, QueuesService.work, 'idle'), await scene.worker('a')];
      await idle.say(workRequest({ subscribe, credit: 10 }));
      const next = outcomeOf(sdk.next());
      await scene.world.sleep(1_000);
      scene.refused.add(right);
      await scene.write(30);
      expect(await say(workRequest({ acknowledgements: [{ id: 1, action: ACCEPT }] }))).toEqual([]);
      expect(await idle.say(workRequest())).toEqual([]);
      expect([...ends, ...idle.ends, await next].join()).toMatch(
        /^(\w+_AUTHORIZATION_FAILED,?){3}$/,
      );
    })(),
);

test(
  'a caller hears of a lost lock',
  queueScenario(async (scene) => {
    await scene.write(1);
    const settings = new Map([['share.record.lock.duration.ms', '500']]);
    const answers = await (
      await call(scene, QueuesService.work)
    ).say(workRequest({ subscribe: { ...subscribe, settings }, credit: 1 }));
    expect(answers).toMatchObject([{ jobs: [{ id: 1 }] }, { lost: [{ id: 1 }] }]);
  }),
);

test(
  'the job of a killed caller comes again after the grace period',
  queueScenario(async (scene) => {
    await scene.write(1);
    const { say, process } = await call(scene, QueuesService.work);
    await say(workRequest({ subscribe, credit: 1 }));
    const killedMs = scene.world.nowMs;
    await process.kill({ unsynced: 'keep' });
    expect((await (await scene.worker('b')).next()).attempt).toBe(2);
    expect(scene.world.nowMs - killedMs).toBeLessThan(3200);
  }),
);

test(
  'wrong acknowledgements get one error each, and the job stays held',
  queueScenario(async (scene) => {
    await scene.write(1);
    const { say, ends } = await call(scene, QueuesService.work);
    await say(workRequest({ subscribe, credit: 1 }));
    const outcome = async (id: number, action: JobAcknowledgementAction): Promise<string> => {
      const answers = await say(workRequest({ acknowledgements: [{ id, action }] }));
      return answers
        .flatMap(({ outcomes }) => outcomes.map(({ error }) => errorCodeFromWireNumber(error)))
        .join();
    };
    expect(
      await outcome(1, { case: 'release', value: { delayMs: 365 * 86_400_000, error: undefined } }),
    ).toBe('INVALID_REQUEST');
    expect(await outcome(1, { case: undefined })).toBe('INVALID_REQUEST');
    expect(await outcome(2, ACCEPT)).toBe('INVALID_RECORD_STATE');
    expect(await outcome(1, ACCEPT)).toBe('NONE');
    expect(await outcome(1, ACCEPT)).toBe('INVALID_RECORD_STATE');
    await say(workRequest({ subscribe }));
    expect(ends).toEqual(['INVALID_REQUEST']);
  }),
);

test(
  'nobody can accept a job that another worker holds',
  queueScenario(async (scene) => {
    await scene.write(1);
    const job = await (await scene.worker('a')).next();
    const { topicId } = await scene.client.admin.describeTopic('jobs');
    const { say } = await call(scene, QueuesService.workAtLeader);
    const range = { id: 1, action: ACCEPT, topicId, partition: 0, firstOffset: 0, lastOffset: 0 };
    const answers = await say(
      leaderWorkRequest({
        open: openLeaderWork({ ...subscribe, holder: 'thief' }),
        acknowledgements: [range, { ...range, lastOffset: 2 ** 52 }, { ...range, topicId: '?' }],
      }),
    );
    const codes = answers.flatMap(({ outcomes }) =>
      outcomes.map(({ error }) => errorCodeFromWireNumber(error)),
    );
    expect(codes).toEqual([
      'INVALID_RECORD_STATE',
      expect.stringMatching(/^INVALID/),
      expect.stringMatching(/^UNKNOWN_TOPIC/),
    ]);
    scene.refused.add('read topic failed');
    const other = { ...range, topicId: (await scene.client.admin.describeTopic('failed')).topicId };
    const [answer] = await say(leaderWorkRequest({ acknowledgements: [other] }));
    expect(errorCodeFromWireNumber(answer?.outcomes[0]?.error ?? 0)).toBe(
      'TOPIC_AUTHORIZATION_FAILED',
    );
    await job.accept();
  }),
);

test(
  'the answer to a join is repeated again after back-pressure',
  queueScenario(async (scene) => {
    const { world } = scene;
    const { say, stream, responses, ends } = await call(scene, QueuesService.join);
    expect(await say({ subscription: subscribe, memberId: 'worker' })).not.toEqual([]);
    stream.pause();
    await world.sleep(2000);
    // Without a window and a buffer, the next answer makes `send` return false.
    Object.assign(world.network, { windowBytes: 1, bufferBytesMax: 0 });
    await world.sleep(2000);
    stream.resume();
    await world.until('the answers go on', () => responses.length >= 10, 20_000);
    expect(ends).toEqual([]);
  }),
);

test(
  'a caller that misses pings keeps its job, and gets no further one until it is back',
  queueScenario(async (scene) => {
    await scene.write(1);
    const { say, process } = await call(scene, QueuesService.work);
    const jobs = (await say(workRequest({ subscribe, credit: 5 }))).flatMap((each) => each.jobs);
    process.pause();
    await scene.world.sleep(18_000);
    await scene.write(1);
    await scene.world.sleep(2000);
    const waiting = (await scene.queues.peek('crew')).filter(({ state }) => state === 'waiting');
    expect(waiting).toHaveLength(1);
    process.resume();
    const acknowledgements = jobs.map(({ id }) => ({ id, action: ACCEPT }));
    const answers = await say(workRequest({ acknowledgements }));
    expect(answers.flatMap(({ outcomes }) => outcomes)).toMatchObject([{ error: 0 }]);
    expect(answers.flatMap((each) => each.jobs)).toMatchObject([{ attempt: 1 }]);
  }),
);

test(
  'a worker with several topics is told when its queue gets order per key',
  queueScenario(async (scene) => {
    const { say } = await call(scene, QueuesService.work);
    expect(
      await say(workRequest({ subscribe: { ...subscribe, topics: ['failed', 'jobs'] } })),
    ).toEqual([]);
    await scene.queues.alter({ group: 'crew', set: { 'share.ordering': 'key' } });
    expect(await say(workRequest({}))).toMatchObject([
      { warnings: [expect.stringContaining('within each topic')] },
    ]);
  }),
);
