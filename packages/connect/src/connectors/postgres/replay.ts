/** Reads a table's change events back from the topic as upserts and deletes, so that they can be verified. */
import { sinkRowOf } from '../../changes.ts';
import type { SinkRecord } from '../../connector.ts';
import { bufferOf, decode, isObject } from '../../values.ts';
import type { Table } from './catalog.ts';
import { columnTextsOf } from './edits.ts';
import type { RowEdit } from './edits.ts';

export async function* replayChangesAsRowEdits(
  table: Table,
  read: () => AsyncIterable<readonly SinkRecord[]>,
): AsyncIterable<RowEdit[]> {
  // First find the LSN of the last truncate event, to skip older changes in all partitions.
  let truncatedLsn = -1n;
  for await (const records of read()) {
    const likely = records.filter(({ value }) => value && bufferOf(value).includes('"op":"t"'));
    for (const { op, lsn } of changesOf(table, likely))
      if (op === 't' && lsn > truncatedLsn) truncatedLsn = lsn;
  }
  for await (const records of read()) {
    const edits: RowEdit[] = [];
    for (const { record, lsn, op, before } of changesOf(table, records)) {
      if (lsn < truncatedLsn || op === 't') continue;
      const after = sinkRowOf(record);
      const removed = before ?? (after === null && decode(record.key));
      if (isObject(removed) && (after === null || table.key.length === 0))
        edits.push({ isDeletion: true, texts: columnTextsOf(table, removed) });
      if (after !== null) edits.push({ isDeletion: false, texts: columnTextsOf(table, after) });
    }
    yield edits;
  }
}

/** Yields the changes of this table only, because several tables may share a topic. */
function* changesOf(
  { schema, name }: Table,
  records: readonly SinkRecord[],
): Iterable<{ record: SinkRecord; lsn: bigint; op: unknown; before: unknown }> {
  for (const record of records) {
    const value = decode(record.value);
    const { source, op, before } = isObject(value) ? value : {};
    if (isObject(source) && source['schema'] === schema && source['table'] === name)
      yield { record, lsn: BigInt(String(source['lsn'])), op, before };
  }
}
