import {
  REMEMBERED_DELETED_TOPIC_IDS_MAX,
  DeletedTopicIds,
} from '#compiled/metadata/deleted-topic-ids';
import { imageHash } from '#compiled/metadata/image-hash';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { describe, expect, test } from 'vitest';
import { Cluster, creation, topicId } from './cluster.ts';

const ids = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, index) => topicId(from + index));

describe('the ids of deleted topics', () => {
  test('are the latest 10,000, however they were added', () => {
    const total = REMEMBERED_DELETED_TOPIC_IDS_MAX + 1000;
    for (const step of [1, 7, 300, total]) {
      let deleted = DeletedTopicIds.of([]);
      for (let from = 0; from < total; from += step) {
        deleted = deleted.with(ids(from, Math.min(total, from + step)));
      }
      expect([...deleted]).toEqual(ids(1000, total));
      expect(deleted.size).toBe(REMEMBERED_DELETED_TOPIC_IDS_MAX);
      expect([999, 1000, total - 1, total].map((id) => deleted.has(topicId(id)))).toEqual([
        false,
        true,
        true,
        false,
      ]);
    }
  });

  test('are in the image once a topic is deleted, and in its snapshots', () => {
    const cluster = new Cluster().start(1, 2, 3);
    cluster.run(creation('orders', 1));
    cluster.run(creation('kept', 2));
    cluster.run({ kind: 'deleteTopic', name: 'orders' });
    const { image } = cluster;
    expect([...image.deletedTopics]).toEqual([topicId(1)]);
    const restored = imageFromRecords(imageToRecords(image), image);
    expect([...restored.deletedTopics]).toEqual([topicId(1)]);
    expect(imageHash(restored)).toBe(imageHash(image));
    expect(imageHash({ ...image, deletedTopics: DeletedTopicIds.of([]) })).not.toBe(
      imageHash(image),
    );
  });

  test('are never reused', () => {
    const cluster = new Cluster().start(1, 2, 3);
    cluster.run(creation('orders', 1));
    cluster.run({ kind: 'deleteTopic', name: 'orders' });
    expect(() => cluster.run(creation('orders', 1))).toThrow(/deleted topic: use a new one/);
    expect(cluster.refusal(creation('others', 1))).toBe('INVALID_REQUEST');
  });
});
