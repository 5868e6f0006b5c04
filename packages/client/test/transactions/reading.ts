import { serializers } from '@relevo/client';
import type { ConsumedRecord, Isolation } from '@relevo/client';
import type { GroupWorld } from '../group/group-world.ts';

/** All records that are in the topic now, by partition. With read_committed, this waits for open transactions. */
export async function recordsOf(
  { admin }: GroupWorld,
  topic: string,
  isolation: Isolation = 'read_committed',
): Promise<ConsumedRecord<unknown, string | null>[]> {
  const ends = await admin.admin.listOffsets({ topic });
  const partitions = ends.map(({ partition, offset: until }) => ({ topic, partition, until }));
  const consumer = admin.consumer({
    partitions,
    from: 'earliest',
    isolation,
    value: serializers.string,
  });
  const records = [];
  for await (const record of consumer) records.push(record);
  return records.sort((a, b) => a.partition - b.partition);
}

export const valuesOf = async (
  scene: GroupWorld,
  topic = 'orders',
  isolation?: Isolation,
): Promise<(string | null)[]> =>
  (await recordsOf(scene, topic, isolation)).map(({ value }) => value);

/** Waits until the group "billing" has committed the ends of all partitions of "orders". */
export async function untilCommitted(
  { admin: { admin }, world }: GroupWorld,
  withinMs = 60_000,
): Promise<void> {
  const endMs = world.nowMs + withinMs;
  for (;;) {
    await world.sleep(100);
    const partitions =
      (await admin.describeGroup('billing').catch(() => undefined))?.partitions ?? [];
    if (partitions.length === 4 && partitions.every(({ lag }) => lag === 0)) return;
    if (world.nowMs > endMs) throw new Error(`the group is behind: ${JSON.stringify(partitions)}`);
  }
}
