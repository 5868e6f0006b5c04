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

export const CASSANDRA_OFFSETS_TABLE = 'relevo_offsets';
export const CASSANDRA_OFFSETS_COLUMNS =
  '(pipeline text, topic_id text, part int, next_offset bigint, clock bigint, PRIMARY KEY (pipeline, topic_id, part))';
/** Emptying a table deletes with a timestamp this far ahead, to also remove rows that are written meanwhile. */
const REWIND_MARGIN_US = 1_000_000;

export interface CassandraSinkOffset {
  readonly offset: number;
  /** Reserves `count` consecutive write timestamps, in µs, and returns the first one. */
  reserve(count: number): Promise<number>;
  moveTo(offset: number): Promise<void>;
  readAll(): Promise<PartitionOffsets>;
  /**
   * Prepares to empty the table for a truncate event. Rewinds the other partitions to `offsets`,
   * their first records after the truncation, and returns the write timestamp for deleting the
   * rows. Returns undefined if the caller must try again later, for example because a partition is
   * still writing rows from before the truncation, which the deletion could miss.
   */
  rewindOthers(offsets: PartitionOffsets): Promise<number | undefined>;
}

export async function openCassandraOffset(
  client: Client,
  table: string,
  pipeline: string,
  from: SinkPartition,
): Promise<CassandraSinkOffset> {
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
        // The compare-and-set failed, perhaps because another task emptied the table, which raises
        // each partition's stored write timestamp (`clock`). Reload ours and try once more.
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

/** The ids of the topics from which the pipeline has written. */
export async function readCassandraSinkTopicIds(
  client: Client,
  table: string,
  pipeline: string,
): Promise<string[]> {
  const ids = new Set<string>();
  const cql = `SELECT topic_id, next_offset FROM ${table} WHERE pipeline = ?`;
  for await (const row of await client.execute(cql, [pipeline]))
    if (Number(row['next_offset']) > 0) ids.add(String(row['topic_id']));
  return [...ids];
}

/**
 * Deletes a pipeline's offsets. With IF EXISTS, Cassandra timestamps the deletion itself. If this
 * machine's clock were behind, a deletion with our own timestamp would have no effect.
 */
export async function deleteCassandraSinkOffsets(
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
