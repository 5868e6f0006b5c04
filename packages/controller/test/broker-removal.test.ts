import { SUPPORTED_FEATURES, highestFeatureLevels } from '#compiled/cluster/features';
import { imageHash } from '#compiled/metadata/image-hash';
import { metadataDeltaBetween } from '#compiled/replay';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { expect, test } from 'vitest';
import { Cluster, id, ids } from './cluster.ts';

const four = (): Cluster => {
  const cluster = new Cluster().start(1, 2, 3, 4);
  const features = highestFeatureLevels(SUPPORTED_FEATURES);
  cluster.run({ kind: 'activate', clusterId: 'test', features, mayLackEpochs: true });
  return cluster;
};
const removal = (broker: number, isGone = true) =>
  ({ kind: 'removeBroker', brokerId: id(broker), isGone }) as const;

test('a broker that is gone and has no replicas is forgotten; with its id, a new one can register', () => {
  const cluster = four();
  cluster.create('t', { assignment: [ids(1, 2, 3)] });
  const epoch = cluster.epoch(4);
  cluster.fence(4);
  const before = cluster.image;
  cluster.run(removal(4));
  expect([...cluster.image.brokers.keys()]).toEqual([1, 2, 3]);
  expect(
    metadataDeltaBetween(before, cluster.image).removedBrokers.map((broker) => broker.id),
  ).toEqual([4]);
  const restored = imageFromRecords(imageToRecords(cluster.image), cluster.image);
  expect(imageHash(restored)).toBe(imageHash(cluster.image));
  expect(cluster.register(4, { directoryId: 'another disk' })).toBeGreaterThan(epoch);
});

test('it is refused, with the reason, while the broker runs, starts, or has replicas', () => {
  const cluster = four();
  expect(() => cluster.run(removal(4, false))).toThrow('broker 4 is running at host-4:9093: stop');
  cluster.fence(4);
  expect(() => cluster.run(removal(4, false))).toThrow('broker 4 is running');
  cluster.create('t', { assignment: [ids(1, 2), ids(3, 4), ids(4, 1)] });
  expect(() => cluster.run(removal(4))).toThrow(
    'replicas of 2 partitions (t-1, t-2): start it again, or move',
  );
  cluster.run({ kind: 'deleteTopic', name: 't' });
  cluster.run(removal(4));
  expect(() => cluster.run(removal(4))).toThrow('4 is not registered (registered: 1, 2, 3)');
});
