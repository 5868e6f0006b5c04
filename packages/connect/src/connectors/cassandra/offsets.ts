/**
 * Stores a sink's offsets in Cassandra, and hands out write timestamps. Cassandra keeps the write
 * with the highest timestamp, so increasing timestamps keep the records in order.
 *
 * Each topic partition has a row with its offset and a timestamp counter (`clock`), updated by
 * compare-and-set. A writer reserves one timestamp per record, writes, and then advances the
 * offset. So late writes of a replaced worker lose against those of its successor. A retry reserves
 * new timestamps: with the same ones, Cassandra would add a list's items a second time.
 */
import type { Client } from 'cassandra-driver';
import type { SinkPartition } from '../../connector.ts';
import type { PartitionOffsets } from '../../table-sink.ts';

export const OFFSETS = 'relevo_offsets';
export const OFFSETS_COLUMNS =
  '(pipeline text, topic_id text, part int, next_offset bigint, clock bigint, PRIMARY KEY (pipeline, topic_id, part))';
/** A truncation is timestamped this far in the future, to also cover what other partitions write meanwhile. */
const REWIND_MARGIN_US = 1_000_000;

export interface StoredOffset {
  readonly offset: number;
  /** Reserves `count` consecutive write timestamps, in µs, and returns the first one. */
  reserve(count: number): Promise<number>;
  moveTo(offset: number): Promise<void>;
  readAll(): Promise<PartitionOffsets>;
  /**
   * Prepares to empty the table: sets the other partitions' stored offsets back to `offsets`, and
   * returns a timestamp for the deletions that lies between all earlier and all later writes.
   * Returns undefined if a partition has not reached its offset yet, because the scan that deletes
   * the rows could miss a row that this partition is still writing.
   */
  rewindOthers(offsets: PartitionOffsets): Promise<number | undefined>;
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
  const update = `UPDATE ${table} SET next_offset = ?, clock = ? WHERE pipeline = ? AND topic_id = ? AND part = ?`;
  const ownUpdate = `${update} IF next_offset = ? AND clock = ?`;
  const trySet = async (...next: [offset: number, clock: number]): Promise<boolean> => {
    const result = await client.execute(ownUpdate, [...next, ...key, offset, clock]);
    if (result.wasApplied()) [offset, clock] = next;
    return result.wasApplied();
  };
  const set = async (...next: [offset: number, clock: number]): Promise<void> => {
    if (!(await trySet(...next))) throw new Error('another worker has written this partition');
  };
  const read = async (column: 'next_offset' | 'clock'): Promise<Map<number, number>> => {
    const cql = `SELECT part, ${column} FROM ${table} WHERE pipeline = ? AND topic_id = ?`;
    const values = new Map<number, number>();
    for await (const row of await client.execute(cql, [pipeline, from.topicId]))
      values.set(Number(row['part']), Number(row[column]));
    return values;
  };
  return {
    offset,
    async reserve(count) {
      const after = (): number => Math.max(clock, Date.now() * 1000) + count;
      if (!(await trySet(offset, after()))) {
        // The compare-and-set failed. A task that empties the table raises the timestamp counters
        // of all partitions, so reload ours and try again.
        clock = (await read('clock')).get(from.partition) ?? clock;
        await set(offset, after());
      }
      return clock - count;
    },
    moveTo: (next) => set(next, clock),
    readAll: () => read('next_offset'),
    async rewindOthers(offsets) {
      const others = [...offsets].filter(([part]) => part !== from.partition);
      const [reached, clocks] = [await read('next_offset'), await read('clock')];
      if (clocks.get(from.partition) !== clock)
        throw new Error('another worker has written this partition');
      if (others.some(([part, next]) => (reached.get(part) ?? -1) < next)) return undefined;
      const timestamp = Math.max(Date.now() * 1000, ...clocks.values()) + REWIND_MARGIN_US;
      const result = await client.batch([
        { query: ownUpdate, params: [offset, timestamp + 1, ...key, offset, clock] },
        ...others.map(([part, next]) => ({
          query: `${update} IF clock <= ?`,
          params: [next, timestamp + 1, pipeline, from.topicId, part, timestamp],
        })),
      ]);
      if (!result.wasApplied()) return undefined;
      clock = timestamp + 1;
      return timestamp;
    },
  };
}

/**
 * Deletes a pipeline's offsets. With IF EXISTS, Cassandra timestamps the deletion itself. If this
 * machine's clock were behind, a deletion with our own timestamp would have no effect.
 */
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
