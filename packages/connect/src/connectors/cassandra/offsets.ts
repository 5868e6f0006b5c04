/**
 * Cassandra keeps the write with the highest timestamp, whenever it arrives. So each partition has a row with its offset and
 * a clock, which only changes by compare-and-set. A writer reserves one timestamp for each record after the offset, writes,
 * and then moves the offset. Whatever a replaced worker still sends is older than all that its successor writes.
 *
 * A repeat gets new timestamps: with the same ones, Cassandra would add the items of a list a second time.
 */
import type { Client } from 'cassandra-driver';
import type { SinkPartition } from '../../connector.ts';

export const OFFSETS = 'relevo_offsets';
export const OFFSETS_COLUMNS =
  '(pipeline text, topic_id text, part int, next_offset bigint, clock bigint, PRIMARY KEY (pipeline, topic_id, part))';

export interface StoredOffset {
  readonly offset: number;
  /** Returns the first of `count` timestamps, in µs. */
  reserve(count: number): Promise<number>;
  moveTo(offset: number): Promise<void>;
}

export async function openOffset(
  client: Client,
  table: string,
  pipeline: string,
  from: SinkPartition,
): Promise<StoredOffset> {
  const key = [pipeline, from.topicId, from.partition];
  const found = await client.execute(
    `INSERT INTO ${table} (pipeline, topic_id, part, next_offset, clock) VALUES (?, ?, ?, ?, 0) IF NOT EXISTS`,
    [...key, from.offset],
  );
  let offset = Number(found.first()['next_offset'] ?? from.offset);
  let clock = Number(found.first()['clock'] ?? 0);
  const set = async (...next: [offset: number, clock: number]): Promise<void> => {
    const result = await client.execute(
      `UPDATE ${table} SET next_offset = ?, clock = ? WHERE pipeline = ? AND topic_id = ? AND part = ? IF next_offset = ? AND clock = ?`,
      [...next, ...key, offset, clock],
    );
    if (!result.wasApplied()) throw new Error('another worker has written this partition');
    [offset, clock] = next;
  };
  return {
    offset,
    async reserve(count) {
      const first = Math.max(clock, Date.now() * 1000);
      await set(offset, first + count);
      return first;
    },
    moveTo: (next) => set(next, clock),
  };
}

/** With conditions too, because a plain deletion would go by this machine's clock. */
export async function deleteOffsets(
  client: Client,
  table: string,
  pipeline: string,
): Promise<void> {
  for await (const row of await client.execute(
    `SELECT topic_id, part FROM ${table} WHERE pipeline = ?`,
    [pipeline],
  ))
    await client.execute(
      `DELETE FROM ${table} WHERE pipeline = ? AND topic_id = ? AND part = ? IF EXISTS`,
      [pipeline, row['topic_id'], row['part']],
    );
}
