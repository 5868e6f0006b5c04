/** Several replicas of a compacted partition lose sectors at once, and repair each other. */
import { defined } from '@relevo/base/assert';
import { offsetFileName } from '@relevo/log/files/file-names';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';
import type { TestClient } from '../../../server/test/partitions/partition-world.ts';
import { ALL, leading } from '../../../server/test/partitions/replicated-world.ts';
import { TransactionWriter } from '../../../server/test/partitions/transaction-writer.ts';

const VALUE = 'x'.repeat(5000);
const BATCH_BYTES = 5074;
const SECTOR = new Uint8Array(512);

type Place = readonly [broker: number, segment: number, batch: number];

async function write(client: TestClient, prefix: string, count: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    const builder = new BatchBuilder();
    builder.append(`${prefix}${100 + index}`, VALUE, NO_HEADERS, client.ports.clock.wallMs());
    const batch = builder.build({}, client.ports.crc32c);
    expect(await client.produce(1, 'orders', batch)).toMatchObject({ error: 0 });
  }
}

test.each<{ name: string; ids: number[]; places: Place[] }>([
  {
    name: 'in different segments',
    ids: [1, 2, 3],
    places: [
      [1, 0, 3],
      [2, 1, 3],
      [3, 2, 3],
    ],
  },
  {
    name: 'in turn in one segment',
    ids: [1, 2],
    places: [
      [1, 0, 1],
      [2, 0, 4],
      [1, 0, 7],
      [2, 0, 10],
    ],
  },
  {
    name: 'next to each other',
    ids: [1, 2],
    places: [
      [1, 0, 1],
      [2, 0, 2],
      [2, 0, 3],
      [1, 0, 4],
    ],
  },
])('sectors are lost $name, after markers were removed', async ({ ids, places }) => {
  const world = new PartitionWorld(1, { scrub: { intervalMs: 1000, bytesPerSecond: 2 ** 24 } });
  await world.run(async () => {
    await world.boot(...ALL);
    world.upgrade();
    world.createTopic('orders', [ids], {
      'cleanup.policy': 'compact',
      'segment.bytes': '65536',
      'min.cleanable.dirty.ratio': '0.01',
      'delete.retention.ms': '1000',
      'min.insync.replicas': String(ids.length - 1),
    });
    await leading(world, 1);
    const client = await world.client();
    const writer = await TransactionWriter.start(world, client);
    await write(client, 'a', 40);
    for (let count = 0; count < 3; count++) await writer.transaction('t', 'commit');
    await write(client, 'b', 30);
    const hasRemovedMarkers = (id: number): boolean =>
      world.partition(id, 'orders').log.compaction.markersRemovedBelow > 0;
    await world.world.until('markers are removed', () => ids.every(hasRemovedMarkers), 90_000);
    await world.world.sleep(1000);
    const before = await client.values(1, 'orders');

    for (const [id, segment, batch] of places) {
      const { baseOffset } = defined(
        world.partition(id, 'orders').log.segments[segment],
        'a segment',
      );
      const path = `/data/orders-0/${offsetFileName(baseOffset, '.log')}`;
      world.process(id).disk.overwrite(path, SECTOR, batch * BATCH_BYTES);
    }
    await world.world.sleep(20_000);
    for (const id of ids) {
      expect(world.broker(id).manager.status()).toMatchObject({ damaged: [], repairedSegments: 1 });
    }
    expect(await client.values(world.state('orders').leader, 'orders')).toEqual(before);
  });
});
