/** A restore point that counts as whole has every partition (invariant B2). */
import { ByteWriter } from '@relevo/base/bytes';
import { crc32c } from '@relevo/record/crc32c';
import { PointHeadCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import { expect, test } from 'vitest';
import { numbers, staged } from '../stages/archive-stage.ts';

test('a point has a partition whose new leader the controller has not applied yet', () =>
  staged({}, async (stage) => {
    const { admin, backups, cluster, store, world } = stage;
    const { controllerId } = await admin.describeCluster();
    const [preferred, standIn] = cluster.ids.filter((id) => id !== controllerId);
    const seenBy = (id: number) => cluster.parts(id)?.image().topicsByName.get('t')?.partitions[0];
    await admin.createTopic({ topic: 't', assignment: [[preferred, standIn, controllerId]] });
    await stage.write('t', 0, 10);
    await backups.create();
    await cluster.stop(preferred);
    await cluster.start([preferred]);
    await world.until('all are in sync', () => seenBy(controllerId)?.isr.length === 3, 10_000);

    // Leadership returns in 2 s. The store delays the point until just after that.
    const endDelay = store.intercept(({ operation, key }) =>
      operation === 'get' && key.startsWith('clusters/')
        ? { effectMs: 2300, answerMs: 2300 }
        : undefined,
    );
    const point = backups.create();
    await world.sleep(100);
    endDelay();
    const { disk } = cluster.process(controllerId);
    const { latency } = disk;
    disk.latency = { ...latency, sync: { ...latency.sync, minMs: 800 } };
    await world.until('leadership is back', () => seenBy(standIn)?.leader === preferred, 2100);
    await world.sleep(400);
    expect(seenBy(controllerId)?.leader).toBe(standIn);
    disk.latency = latency;

    await backups.restoreTopic((await point).id, { topic: 't', as: 'copy' });
    expect(await stage.read('copy')).toEqual(numbers(0, 10));
  }));

test('verify names the partitions that a stored point lacks', () =>
  staged({}, async (stage) => {
    const { admin, backups, store } = stage;
    await stage.create('kept', {});
    await admin.createTopic({ topic: 'lacking', assignment: [[1], [1]] });
    const { id } = await backups.create();
    expect((await backups.verify(id)).problems).toEqual([]);

    // Drops the list of broker 1 from the head, which follows a format byte and a checksum.
    const [key] = store.keys(`/points/${id}`);
    const stored = store.objects.get(key) ?? expect.fail('the point has no head');
    const head = PointHeadCodec.decode(stored.subarray(5));
    const partitions = head.partitions.filter((list) => !list.key.includes(`${id}-1-`));
    const body = PointHeadCodec.encode({ ...head, partitions });
    const prefix = new ByteWriter(5).int8(stored[0]).uint32(crc32c(body)).finish();
    store.objects.set(key, Uint8Array.of(...prefix, ...body));

    expect((await backups.verify(id)).problems).toEqual([
      'lacking-0: the point lacks this partition',
      'lacking-1: the point lacks this partition',
    ]);
    expect((await backups.status()).problems.join()).toContain(id);
  }));
