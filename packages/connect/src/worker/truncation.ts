/**
 * Finds, in each partition, the offset that separates changes before a TRUNCATE from those after
 * it. The truncate event is in only one partition, so the others are searched by LSN. That works
 * because TRUNCATE locks the table: exactly the earlier changes have a lower LSN.
 */
import type { Relevo } from '@relevo/client';
import { asDebeziumEnvelope } from '../changes.ts';
import type { DeliveredRange, SinkRecord } from '../connector.ts';
import { FatalError } from '../errors.ts';
import { partitionRangesOf, readOffsetRangeAsSinkRecords } from '../read-topic.ts';
import type { PartitionOffsets } from '../table-sink.ts';
import { decode } from '../values.ts';
import type { RecordConverter } from './conversion.ts';

const FIRST_STEP_RECORDS = 100;

interface Origin {
  readonly table: string;
  readonly lsn: bigint;
  /** Two timestamps of the change: the database's (`source.ts_ms`) and the record's. */
  readonly timesMs: readonly [number, number];
  readonly op: string | undefined;
}

interface Deps {
  readonly relevo: Relevo;
  readonly converter: RecordConverter;
  readonly signal: AbortSignal;
}

export const sharedTableTruncateError = (topic: string): FatalError =>
  new FatalError(
    `a table in "${topic}" was truncated, but the target also has rows of other tables. Give each table a pipeline and a target of its own, or delete its rows yourself and set "onTruncate: ignore"`,
  );

/** Given the record of a truncate event, finds each partition's first offset after that truncation. */
export async function findOffsetsAfterTableTruncate(
  truncation: SinkRecord,
  deps: Deps,
): Promise<PartitionOffsets> {
  const { relevo, signal } = deps;
  const { topic, partition, offset, timestamp } = truncation;
  const [origin] = (await deps.converter.decoded([truncation])).map(originOf);
  const guesses = await relevo.admin.listOffsets({ topic, at: Math.max(0, timestamp), signal });
  const offsets = new Map<number, number>();
  for (const range of await partitionRangesOf(relevo, topic)) {
    if (origin === undefined && range.partition === partition) continue;
    if (origin === undefined)
      throw new FatalError(
        `the truncation at offset ${offset} of ${topic}-${partition} has no source.lsn, so its place in the other partitions is unknown. Empty the target, and copy the table again to a new topic that has one partition or keeps source.lsn`,
      );
    const guess = guesses.find((each) => each.partition === range.partition)?.offset ?? -1;
    let [from, until] = [guess < 0 ? range.until : guess, range.until];
    let last: number | undefined;
    for (let step = FIRST_STEP_RECORDS; last === undefined && until > range.from; step *= 2) {
      from = Math.max(range.from, from - step);
      last = await lastBefore({ ...range, from, until }, origin, deps);
      until = from;
    }
    offsets.set(range.partition, last === undefined ? range.from : last + 1);
  }
  return offsets.set(partition, offset + 1);
}

async function lastBefore(
  range: DeliveredRange,
  truncation: Origin,
  { relevo, converter, signal }: Deps,
): Promise<number | undefined> {
  let last: number | undefined;
  for await (const records of readOffsetRangeAsSinkRecords(relevo, range, signal)) {
    for (const record of await converter.decoded(records)) {
      const origin = originOf(record);
      if (record.value === null && last === record.offset - 1) last++;
      if (origin === undefined) continue;
      if (origin.table !== truncation.table) {
        if (await converter.keeps(record)) throw sharedTableTruncateError(range.topic);
      } else if (isBefore(origin, truncation)) last = record.offset;
      // Stop at the first change made after the TRUNCATE. Do not stop at a row from a table copy
      // (op 'r'), because changes from before the TRUNCATE can still follow it in the partition.
      else if (origin.op !== 'r') return last;
    }
  }
  return last;
}

/**
 * Whether a change was made before the TRUNCATE. LSNs start over on a new database server, so we go
 * by time if the database's timestamps and the records' timestamps agree on the order. Otherwise we
 * compare the LSNs.
 */
function isBefore({ lsn, op, timesMs }: Origin, truncation: Origin): boolean {
  if (lsn === truncation.lsn) return op === 't';
  const changed = Math.sign(timesMs[0] - truncation.timesMs[0]);
  const recorded = Math.sign(timesMs[1] - truncation.timesMs[1]);
  return changed !== 0 && changed === recorded ? changed < 0 : lsn < truncation.lsn;
}

function originOf({ value, timestamp }: SinkRecord): Origin | undefined {
  const envelope = asDebeziumEnvelope(decode(value));
  const { name, schema, table, lsn, ts_ms: changedMs } = envelope?.source ?? {};
  if (!/^\d+$/.test(String(lsn))) return undefined;
  return {
    table: [name, schema, table].join('\0'),
    lsn: BigInt(String(lsn)),
    timesMs: [Number(changedMs), timestamp],
    op: envelope?.op,
  };
}
