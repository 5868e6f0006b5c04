/** Feature levels: finalized when all nodes support them, and required from then on. */
import { describe, expect, test } from 'vitest';
import { commonFeatureLevels, unsupportedFeatureMessage } from '#compiled/cluster/features';
import type { FeatureLevels, SupportedFeatures } from '#compiled/cluster/features';
import { EMPTY_IMAGE } from '#compiled/image';
import { imageHash } from '#compiled/metadata/image-hash';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { Cluster } from './cluster.ts';

const supports = (max: number): SupportedFeatures =>
  new Map([['metadata.version', { min: 0, max }]]);
const level = (value: number): FeatureLevels => new Map([['metadata.version', value]]);

/** All its brokers support metadata.version 0 to 1000. */
function clusterOf(...brokers: number[]): Cluster {
  const cluster = new Cluster();
  for (const broker of brokers) {
    cluster.register(broker, { supportedFeatures: supports(1000) });
    cluster.unfence(broker);
  }
  return cluster;
}

function finalize(cluster: Cluster, to: number, asked: readonly number[]): boolean {
  const brokers = asked.map((broker) => cluster.named(broker));
  return cluster.run({ kind: 'finalizeFeatures', levels: level(to), brokers }).changed;
}

describe('a level is finalized', () => {
  test('when all brokers were asked; it never falls', () => {
    const cluster = clusterOf(1, 2);
    expect(finalize(cluster, 32, [1, 2])).toBe(true);
    expect(cluster.image.features).toEqual(level(32));
    expect(finalize(cluster, 31, [1, 2])).toBe(false);
    expect(finalize(cluster, 32, [1, 2])).toBe(false);
    expect(cluster.image.features).toEqual(level(32));
  });

  test('not while a broker that serves, or has replicas, was not asked', () => {
    const cluster = clusterOf(1, 2, 3);
    cluster.create('t', { assignment: [[cluster.named(2).brokerId]] });
    cluster.fence(2, 3);
    expect(finalize(cluster, 31, [1])).toBe(false);
    // Broker 3 is fenced and has no replicas: it may never return.
    expect(finalize(cluster, 31, [1, 2])).toBe(true);
  });

  test('not if a broker has registered again since it was asked', () => {
    const cluster = clusterOf(1, 2);
    const brokers = [1, 2].map((broker) => cluster.named(broker));
    cluster.restart(2, { supportedFeatures: supports(22) });
    cluster.unfence(2);
    const { changed } = cluster.run({ kind: 'finalizeFeatures', levels: level(31), brokers });
    expect(changed).toBe(false);
  });

  test('at once in a new or forced cluster', () => {
    const cluster = new Cluster();
    cluster.run({ kind: 'activate', clusterId: 'test', features: level(31) });
    expect(cluster.image.features).toEqual(level(22));
    cluster.run({ kind: 'activate', clusterId: 'test', features: level(31), mayLackEpochs: true });
    expect(cluster.image.features).toEqual(level(31));
  });

  test('up to 22 when a controller takes over older metadata, which keeps its defaults', () => {
    const cluster = new Cluster();
    const { balancer, hasUndoByDefault } = EMPTY_IMAGE;
    cluster.image = { ...cluster.image, features: level(5), balancer, hasUndoByDefault };
    cluster.run({ kind: 'activate', clusterId: 'test', features: level(31) });
    expect(cluster.image).toMatchObject({ features: level(22), balancer, hasUndoByDefault });
  });
});

describe('afterwards', () => {
  test('a broker that does not support the level cannot register', () => {
    const cluster = clusterOf(1);
    finalize(cluster, 32, [1]);
    const register =
      (broker: number, supportedFeatures: SupportedFeatures): (() => unknown) =>
      () =>
        cluster.register(broker, { supportedFeatures });
    expect(register(2, supports(31))).toThrow(
      'broker 2: the cluster uses metadata.version 32, and this node supports 0 to 31: start the version',
    );
    expect(register(2, new Map())).toThrow('does not support it');
    expect(register(2, new Map([['metadata.version', { min: 33, max: 34 }]]))).toThrow('33 to 34');
    expect(register(2, supports(32))).not.toThrow();
  });

  test('snapshots contain the levels', () => {
    const cluster = clusterOf(1);
    finalize(cluster, 32, [1]);
    const { index, term } = cluster.image;
    const restored = imageFromRecords(imageToRecords(cluster.image), { index, term });
    expect(restored.features).toEqual(level(32));
    expect(imageHash(restored)).toBe(imageHash(cluster.image));
    expect(imageHash({ ...restored, features: level(1) })).not.toBe(imageHash(cluster.image));
  });
});

test('the common level is the lowest of the highest ones', () => {
  expect(commonFeatureLevels([supports(3), supports(2), supports(5)])).toEqual(level(2));
  expect(commonFeatureLevels([supports(3), new Map()])).toEqual(level(0));
  expect(unsupportedFeatureMessage(level(2), supports(2))).toBeUndefined();
});
