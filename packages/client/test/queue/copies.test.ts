/** The copy that a retry or a redrive writes concerns only its own queue or group. */
import { randomBytes } from 'node:crypto';
import { stringHeaders } from '@relevo/client';
import type { JobReceipt } from '@relevo/client';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import type { BrokerParts } from '@relevo/server/node-types';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const topic = 'jobs';
const NOISE = randomBytes(1_925);
const scenario = (run: (scene: QueueWorld) => Promise<void>): (() => Promise<void>) =>
  queueScenario(run, 1, { 'transaction.state.log.num.partitions': '1' });
const WAYS = [
  ['retry', {}],
  ['retry', { deadLetterTopic: 'failed' }],
  ['redrive', { deadLetterTopic: 'failed' }],
] as const;

/** Sends a job that "crew" rejects and "charge" accepts, and has "crew" run it again. */
async function retryInCrew(
  scene: QueueWorld,
  [how, options]: (typeof WAYS)[number],
  value: string | Uint8Array = 'order',
): Promise<JobReceipt> {
  const { queues, client, world } = scene;
  const receipt = await client.producer().send({ topic, partition: 1, key: 'k', value });
  scene.work(await scene.worker('charge', { group: 'charge' }));
  scene.work(await scene.worker('crew', options), (job) =>
    job.offset === receipt.offset ? job.reject('no luck') : job.accept('sent'),
  );
  await queues.waitForJob('crew', receipt);
  await world.sleep(500);
  await (how === 'retry' ? queues.retry('crew', receipt) : queues.redrive('crew'));
  expect(await queues.waitForJob('crew', receipt)).toMatchObject({ state: 'accepted' });
  await world.sleep(1_000);
  return receipt;
}

const offsetsOf = ({ started }: QueueWorld, worker: string): number[] =>
  started.flatMap(({ by, job }) => (by === worker ? job.offset : []));

async function readToEnd({ client }: QueueWorld, options = {}) {
  const ends = await client.admin.listOffsets({ topic });
  const partitions = ends.map(({ partition, offset: until }) => ({ topic, partition, until }));
  const records = [];
  for await (const record of client.consumer({ partitions, from: 'earliest', ...options }))
    records.push(record);
  return records;
}

test.each(WAYS)('other readers pass over the copy of a %s with %o', (...way) =>
  scenario(async (scene) => {
    const { client, queues, world } = scene;
    const seen: number[] = [];
    const group = client.consumer({ group: 'audit', topics: [topic], from: 'earliest' });
    void group.run({ handler: ({ offset }) => void seen.push(offset) });
    const processed: number[] = [];
    const processor = client.processor({ group: 'billing', topics: [topic], from: 'earliest' });
    void processor.run({ handler: ({ offset }) => void processed.push(offset) });
    await retryInCrew(scene, way);
    await world.sleep(10_000);

    expect([offsetsOf(scene, 'crew'), offsetsOf(scene, 'charge')]).toEqual([[0, 1], [0]]);
    expect([seen, processed]).toEqual([[0], [0]]);
    expect((await queues.describe('charge')).partitions).toMatchObject([{ lag: 0 }, { lag: 0 }]);
    const [, end] = await client.admin.listOffsets({ topic });
    for (const name of ['audit', 'billing'])
      expect((await client.admin.describeGroup(name)).partitions.at(-1)?.offset).toBe(end?.offset);
    expect(await readToEnd(scene)).toHaveLength(1);
    expect(await readToEnd(scene, { includeCopies: true })).toHaveLength(2);
  })(),
);

test.each(WAYS)('a job of the largest size is copied only for its queue: %s with %o', (...way) =>
  scenario(async (scene) => {
    await scene.client.admin.alterTopicConfig({ topic, set: { 'max.message.bytes': 2000 } });
    await retryInCrew(scene, way, NOISE);
    expect(offsetsOf(scene, 'charge')).toEqual([0]);
    expect(scene.started.at(-1)?.job.origin).toBe('jobs:1:0');
  })(),
);

test(
  'a record that is forwarded with the headers of a copy reaches everybody',
  scenario(async (scene) => {
    await retryInCrew(scene, WAYS[0]);
    const stored = (await readToEnd(scene, { includeCopies: true })).at(-1);
    const delivered = scene.started.at(-1)?.job;
    expect(stored && stringHeaders(stored)).toHaveProperty('relevo-copy-for', 'jobs:1:crew');
    await scene.client.producer().send([
      { topic, partition: 0, value: 'elsewhere', headers: stored?.headers },
      { topic, partition: 1, value: 'next step', headers: delivered?.headers },
    ]);
    await scene.world.sleep(1_000);
    const values = scene.started.flatMap(({ by, job }) =>
      by === 'charge' ? String(job.value) : [],
    );
    expect(values.toSorted()).toEqual(['elsewhere', 'next step', 'order']);
    expect(await readToEnd(scene)).toHaveLength(3);
  }),
);

/** Reads the topic as a group over plain gRPC, for five seconds. */
async function consumeHosted({ world, cluster }: QueueWorld, group: string): Promise<number[]> {
  const offsets: number[] = [];
  const channel = (await world.boot(`plain-${group}`)).transport.dial(cluster.addressOf(0));
  const stream = channel.open(GroupAdminService.consume, {
    onMessage: ({ delivery, records }) => {
      offsets.push(...records.map(({ offset }) => offset));
      stream.send({ request: { case: 'processed', value: delivery } });
    },
    onEnd: () => undefined,
  });
  const subscription = groupSubscription({ topics: [topic] });
  const value = groupSubscribe({ group, subscription, start: 'earliest' });
  stream.send({ request: { case: 'subscribe', value } });
  await world.sleep(5_000);
  return offsets;
}

test.each([
  ['audit', { 'dead-letter.group': 'audit' }, [0]],
  ['sink.connect', { 'dead-letter.pipeline': 'sink' }, [0]],
  ['anybody', {}, [0, 1]],
])('the dead letter of a group goes back to %s', (group, named, ofOthers) => {
  const brokers: BrokerParts[] = [];
  return queueScenario(
    async (scene) => {
      const { client } = scene;
      const place = { topic, partition: '1', offset: '0' };
      const headers = Object.entries(place).map(([name, value]) => [`dead-letter.${name}`, value]);
      await client.producer().send([
        { topic, partition: 1, value: 'order' },
        { topic: 'failed', value: 'order', headers: { ...Object.fromEntries(headers), ...named } },
      ]);
      const request = {
        topic: 'failed',
        group: group === 'audit' ? group : '',
        to: [topic],
        execute: true,
      };
      await brokers[0]?.inspection.redrives.run(INTERNAL_CALLER, request);

      const own = client.consumer({ group, topics: [topic], from: 'earliest' });
      const seen: unknown[] = [];
      void own.run({ handler: (record) => void seen.push(Object.keys(stringHeaders(record))) });
      expect(await consumeHosted(scene, 'other')).toEqual(ofOthers);
      expect(seen).toEqual([[], ['relevo-origin']]);
      expect((await client.admin.describeGroup('other')).partitions.at(-1)?.offset).toBe(3);
    },
    1,
    { 'transaction.state.log.num.partitions': '1' },
    () => ({
      components: (parts) => {
        brokers.push(parts);
        return [];
      },
    }),
  )();
});

test.each(WAYS)('in a compacted topic, all get the copy, which replaces its job: %s %o', (...way) =>
  scenario(async (scene) => {
    const set = { 'cleanup.policy': 'compact' };
    await scene.client.admin.alterTopicConfig({ topic, set });
    await retryInCrew(scene, way);
    expect(await readToEnd(scene)).toHaveLength(2);
  })(),
);
