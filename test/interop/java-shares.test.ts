/** Kafka's share consumer against a cluster. `kafka-tools.test.ts` has the tools for share groups. */
import { Relevo } from '@relevo/client';
import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { JAVA } from './clients.ts';
import { fromMaven, installed } from './install.ts';
import { Program } from './program.ts';
import type { AcknowledgeType } from './program.ts';
import { Stage } from './stage.ts';

const EXPLICIT = { 'share.acknowledgement.mode': 'explicit' };
/** No lock expires during a test: a job comes again only if it was released. */
const GROUP_CONFIG = {
  'share.auto.offset.reset': 'earliest',
  'share.record.lock.duration.ms': '3600000',
};
const POLL_MS = 200;
const POLLS_MAX = 300;

const found = installed("Kafka's share consumer", fromMaven('JavaShares'));
if ('missing' in found)
  console.log(`SKIPPED: Kafka's share consumer was not tested: ${found.missing}`);

let stage: Stage;
let members = 0;

/** Creates a topic with these jobs, and settings for a group of the same name. */
async function newQueue(jobs: readonly string[], partitions = 1, config = {}): Promise<string> {
  const topic = await stage.newTopic(partitions);
  await stage.write(
    topic,
    jobs.map((value, at) => ({ partition: at % partitions, key: null, value })),
  );
  await stage.program.ask('setGroupConfig', {
    group: topic,
    config: { ...GROUP_CONFIG, ...config },
  });
  return topic;
}

async function join(topic: string, config = {}, program = stage.program) {
  const member = `member-${members++}`;
  await program.ask('shareJoin', { member, group: topic, topic, config });
  return {
    /** The next jobs, as `value#deliveryCount`. */
    async next(): Promise<string[]> {
      for (let polls = 0; polls < POLLS_MAX; polls++) {
        const jobs = await program.ask('sharePoll', { member, ms: POLL_MS });
        if (jobs.length > 0)
          return jobs.map(({ value, deliveryCount }) => `${value}#${deliveryCount}`);
      }
      throw new Error(`no job arrived. The log ends with:\n${program.errors}`);
    },
    commit: (...types: AcknowledgeType[]) => program.ask('shareCommit', { member, types }),
    leave: () => program.ask('shareLeave', { member }),
  };
}

const numbered = (count: number): string[] => Array.from({ length: count }, (_, at) => `job-${at}`);
const valueOf = (job: string): string => job.replace(/#\d+$/, '');

describe.skipIf('missing' in found)("Kafka's share consumer", () => {
  beforeAll(async () => {
    if ('missing' in found) return;
    // A leader that moves forgets its locks, so a busy machine must not cause a failover.
    const cluster = await TestCluster.start({ settings: LONG_TIMEOUTS });
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    const start = (): Program => new Program(found.command, cluster.kafka);
    stage = new Stage({ client: JAVA, cluster, relevo, start, program: start() });
  });
  afterAll(async () => {
    await stage?.program.kill();
    await stage?.relevo.close();
    await stage?.cluster.destroy();
  });

  test('accepts each job once with implicit acknowledgements', async () => {
    const jobs = numbered(3000);
    const queue = await newQueue(jobs, 3);
    const worker = await join(queue);
    const got: string[] = [];
    while (got.length < jobs.length) got.push(...(await worker.next()));
    expect(got.toSorted()).toEqual(jobs.map((job) => `${job}#1`).toSorted());
    expect(await worker.commit()).toEqual([]);
    await worker.leave();
    await stage.write(queue, [{ partition: 0, key: null, value: 'new' }]);
    const successor = await join(queue);
    expect((await successor.next()).map(valueOf)).toEqual(['new']);
    await successor.leave();
  });

  test('accepts, releases, rejects and renews; failed jobs become dead letters', async () => {
    const dead = await stage.newTopic(1, { 'errors.deadletterqueue.group.enable': 'true' });
    const config = {
      'errors.deadletterqueue.topic.name': dead,
      'errors.deadletterqueue.copy.record.enable': 'true',
      'share.delivery.count.limit': '2',
    };
    const worker = await join(await newQueue(['good', 'bad', 'slow'], 1, config), EXPLICIT);
    expect(await worker.next()).toEqual(['good#1', 'bad#1', 'slow#1']);
    expect(await worker.commit('ACCEPT', 'REJECT', 'RENEW')).toEqual([]);
    expect(await worker.next()).toEqual(['slow#1']);
    expect(await worker.commit('RELEASE')).toEqual([]);
    expect(await worker.next()).toEqual(['slow#2']);
    expect(await worker.commit('RELEASE')).toEqual([]);
    const letters = (await stage.read(dead, 2)).map(({ value, headers }) => [
      value,
      new Map(headers).get(DEAD_LETTER_HEADERS.reason),
    ]);
    expect(Object.fromEntries(letters)).toEqual({ bad: 'rejected', slow: 'out-of-attempts' });
    await worker.leave();
  });

  test('eight members hold different jobs of two partitions, within their record limit', async () => {
    const queue = await newQueue(numbered(400), 2);
    const config = { 'share.acquire.mode': 'record_limit', 'max.poll.records': '5' };
    const workers = [];
    const held: string[] = [];
    while (workers.length < 8) workers.push(await join(queue, config));
    for (const worker of workers) held.push(...(await worker.next()));
    expect(new Set(held.map(valueOf)).size).toBe(40);
    for (const worker of workers) await worker.leave();
  });

  test('the job of a member that is killed or leaves comes again before its lock expires', async () => {
    const queue = await newQueue(['job']);
    const doomed = stage.start();
    try {
      expect(await (await join(queue, EXPLICIT, doomed)).next()).toEqual(['job#1']);
    } finally {
      await doomed.kill();
    }
    for (const expected of ['job#2', 'job#3']) {
      const worker = await join(queue, EXPLICIT);
      expect(await worker.next()).toEqual([expected]);
      await worker.leave();
    }
  });

  test('loses no job and repeats no accepted one when a leader is killed', async () => {
    const queue = await newQueue(numbered(300), 3);
    const worker = await join(queue, {
      'share.acquire.mode': 'record_limit',
      'max.poll.records': '10',
    });
    const [seen, accepted] = [new Set<string>(), new Set<string>()];
    for (let round = 0; seen.size < 300; round++) {
      const jobs = (await worker.next()).map(valueOf);
      expect(jobs.filter((job) => accepted.has(job))).toEqual([]);
      if (round === 10) await stage.cluster.broker(1).kill();
      const errors = await worker.commit();
      for (const job of jobs) seen.add(job);
      if (errors.length === 0) for (const job of jobs) accepted.add(job);
    }
  });
});
