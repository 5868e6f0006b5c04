/** A cluster restore that takes several entries of the metadata log, and is cut off between them. */
import { expect, test } from 'vitest';
import { decideRestoreFromPoint } from '#compiled/archive/restore-commands';
import { KEPT_WORK_LEVEL, METADATA_VERSION } from '#compiled/cluster/features';
import type { RestoreFromPoint } from '#compiled/commands';
import { NO_ARCHIVE_POINTER } from '#compiled/parts/archive';
import { Cluster } from './cluster.ts';

function interrupted() {
  const old = new Cluster().start(1);
  const topics = [5000, 1].map((partitions, at) =>
    old.create(`t${at}`, { partitions, replicationFactor: 1 }),
  );
  const fresh = new Cluster().start(1);
  const scope = { generation: 'fresh', round: 0 };
  const times = { roundMs: 0, pausedUntilMs: 0, versionBase: 0 };
  fresh.apply([
    { kind: 'featureLevel', name: METADATA_VERSION, level: KEPT_WORK_LEVEL },
    { kind: 'archiveChange', ...scope, ...times, restoredFrom: '', firstProducerSerial: 0 },
  ]);
  const restore = (point: string): RestoreFromPoint => ({
    kind: 'restoreFromPoint',
    scope,
    topics: topics.map((source) => ({
      source,
      topicId: source.id,
      name: source.name,
      pointers: source.partitions.map(() => NO_ARCHIVE_POINTER),
      timeline: { id: source.id, ancestors: [] },
    })),
    cluster: { source: old.image, restoredFrom: point, pausedUntilMs: 0, versionBase: 0 },
    isHidden: false,
    seed: 0,
  });
  const { records, splits = [] } = decideRestoreFromPoint(
    fresh.image,
    restore('a'),
    fresh.defaults,
  );
  fresh.apply(records.slice(0, splits[0]));
  expect([...fresh.image.topicsByName.keys()]).toEqual(['t0']);
  return { fresh, restore };
}

test('an interrupted restore goes on with its own point, and only while no client has added a topic', () => {
  const { fresh, restore } = interrupted();
  const half = fresh.image;
  expect(() => fresh.run(restore('b'))).toThrow(/partly restored.*backup restore a --execute/);
  fresh.create('other', { replicationFactor: 1 });
  expect(() => fresh.run(restore('a'))).toThrow('has the topic "other"');

  fresh.image = half;
  fresh.run(restore('a'));
  expect([...fresh.image.topicsByName.keys()]).toEqual(['t0', 't1']);
  expect(fresh.image.archive).toMatchObject({ restoredFrom: 'a', restoringFrom: undefined });
  expect(() => fresh.run(restore('b'))).toThrow('was restored from the point a');
});
