/** Large topics are created in one log entry and get their leaders in steps. */
import { NO_BROKER } from '@relevo/base/ids';
import { hasNeverHadLeader } from '#compiled/image';
import type { LiveTopic } from '#compiled/image';
import { imageHash } from '#compiled/metadata/image-hash';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { describe, expect, test } from 'vitest';
import { Cluster, DEFAULTS, ids, topicId } from './cluster.ts';

const PER_ENTRY = 4;

function three(): Cluster {
  const cluster = new Cluster({ ...DEFAULTS, firstElectionsPerEntry: PER_ENTRY });
  for (const broker of [1, 2, 3]) {
    cluster.register(broker);
    cluster.unfence(broker);
  }
  return cluster;
}

const led = (topic: LiveTopic): number[] =>
  topic.partitions.flatMap((partition, number) => (hasNeverHadLeader(partition) ? [] : [number]));

const upTo = (count: number): number[] => Array.from({ length: count }, (_, number) => number);

describe('a topic with more partitions than get leaders in one entry', () => {
  test('is created with all its partitions, and the first ones have leaders', () => {
    const cluster = three();
    const topic = cluster.create('large', { partitions: 10 });
    expect(topic.partitions.length).toBe(10);
    expect(led(topic)).toEqual(upTo(PER_ENTRY));
    for (const { replicas, isr } of topic.partitions) {
      expect(replicas.length).toBe(3);
      expect(isr.length).toBe(3);
    }
  });

  test('gets the other leaders in partition order, and they are the preferred ones', () => {
    const cluster = three();
    cluster.create('large', { partitions: 10 });
    expect(cluster.run({ kind: 'electFirst' })).toEqual({ isMore: true });
    expect(led(cluster.topic('large'))).toEqual(upTo(2 * PER_ENTRY));
    expect(cluster.run({ kind: 'electFirst' })).toEqual({ isMore: false });
    for (const { leader, replicas } of cluster.topic('large').partitions) {
      expect(leader).toBe(replicas[0]);
    }
    const entries = cluster.log.length;
    expect(cluster.run({ kind: 'electFirst' })).toEqual({ isMore: false });
    expect(cluster.log.length).toBe(entries);
  });

  test('a small topic gets all leaders at once', () => {
    const cluster = three();
    const topic = cluster.create('small', { partitions: PER_ENTRY });
    expect(led(topic)).toEqual(upTo(PER_ENTRY));
  });

  test('grows the same way', () => {
    const cluster = three();
    cluster.create('t', { partitions: 2 });
    cluster.run({ kind: 'createPartitions', topic: 't', partitions: 12, seed: 1 });
    expect(cluster.topic('t').partitions.length).toBe(12);
    expect(led(cluster.topic('t'))).toEqual(upTo(2 + PER_ENTRY));
    expect(cluster.electAllFirst()).toBe(2);
    expect(led(cluster.topic('t'))).toEqual(upTo(12));
  });

  test('a snapshot in between gives the same image, and the remaining leaders are elected', () => {
    const cluster = three();
    cluster.create('large', { partitions: 10 });
    const restored = imageFromRecords(imageToRecords(cluster.image), cluster.image);
    expect(imageHash(restored)).toBe(imageHash(cluster.image));
    cluster.image = restored;
    cluster.electAllFirst();
    expect(led(cluster.topic('large'))).toEqual(upTo(10));
  });

  test('a topic that is deleted in between is skipped', () => {
    const cluster = three();
    cluster.create('large', { partitions: 10 });
    cluster.run({ kind: 'deleteTopic', name: 'large' });
    expect(cluster.run({ kind: 'electFirst' })).toEqual({ isMore: false });
  });
});

describe('while partitions wait for their first leader', () => {
  test.each([
    ['a broker is fenced', (cluster: Cluster): void => void cluster.fence(1)],
    ['a broker registers again', (cluster: Cluster): void => void cluster.register(1)],
    [
      'a broker returns with another disk',
      (cluster: Cluster): void => {
        cluster.fence(1);
        cluster.register(1, { directoryId: 'another' });
      },
    ],
    [
      'a setting changes',
      (cluster: Cluster): void => {
        const set = new Map([['min.insync.replicas', '1']]);
        cluster.run({ kind: 'alterTopicConfig', topic: 'large', set, unset: [] });
      },
    ],
    [
      'another controller takes over',
      (cluster: Cluster): void => void cluster.run({ kind: 'activate', clusterId: 'test' }),
    ],
  ])('%s: they keep waiting, and all replicas stay in sync', (_, happens) => {
    const cluster = three();
    cluster.create('large', { partitions: 10 });
    happens(cluster);
    const { partitions } = cluster.topic('large');
    expect(led(cluster.topic('large'))).toEqual(upTo(PER_ENTRY));
    for (const { isr, leader } of partitions.slice(PER_ENTRY)) {
      expect(leader).toBe(NO_BROKER);
      expect(isr.length).toBe(3);
    }
  });

  test('only live brokers become leaders and in-sync replicas', () => {
    const cluster = three();
    cluster.create('large', { partitions: 10 });
    cluster.fence(1);
    cluster.electAllFirst();
    for (const { leader, isr } of cluster.topic('large').partitions.slice(PER_ENTRY)) {
      expect(ids(2, 3)).toContain(leader);
      expect(isr.length).toBe(2);
      expect(isr).toEqual(expect.arrayContaining(ids(2, 3)));
    }
  });

  test('a partition with only dead brokers is skipped until one of them serves', () => {
    const cluster = three();
    const assignment = [...upTo(PER_ENTRY + 1).map(() => ids(2)), ids(1), ids(3)];
    cluster.create('large', { assignment, topicId: topicId(77) });
    cluster.fence(2);
    cluster.electAllFirst();
    const { partitions } = cluster.topic('large');
    expect(partitions.slice(-3).map(({ leader }) => leader)).toEqual([NO_BROKER, ...ids(1, 3)]);
    cluster.unfence(2);
    cluster.electAllFirst();
    expect(led(cluster.topic('large'))).toEqual(upTo(PER_ENTRY + 3));
  });

  test('a user can elect a leader early', () => {
    const cluster = three();
    cluster.create('large', { partitions: 10 });
    cluster.run({ kind: 'electPreferred', topic: 'large', partitions: [9] });
    expect(led(cluster.topic('large'))).toEqual([...upTo(PER_ENTRY), 9]);
    cluster.electAllFirst();
    expect(led(cluster.topic('large'))).toEqual(upTo(10));
  });
});
