/** What a queue or group gets of the copies that retries and redrives write; see `job-copies.ts` in `record`. */
import { COPY_FOR_HEADER } from '@relevo/domain/queue-headers';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { isCopyForOthers } from '@relevo/record/job-copies';

type Header = ConsumedRecord['headers'][number];

const isMark = ({ key }: Header): boolean => key === COPY_FOR_HEADER;
const isMarked = ({ headers }: ConsumedRecord): boolean => headers.some(isMark);

/** Hides whom a copy is for, so that a handler cannot pass that on to a new record in the same partition. */
export const withoutCopyMark = <Item extends ConsumedRecord>(record: Item): Item =>
  isMarked(record)
    ? { ...record, headers: record.headers.filter((header) => !isMark(header)) }
    : record;

/** Leaves out the copies that are for other readers of the topic. */
export function ownRecords<Item extends ConsumedRecord>(
  records: readonly Item[],
  { topic, group }: { readonly topic: string; readonly group: string },
): readonly Item[] {
  if (!records.some(isMarked)) return records;
  return records
    .filter(
      ({ headers, partition }) =>
        !isCopyForOthers(headers.findLast(isMark)?.value, { topic, partition, group }),
    )
    .map(withoutCopyMark);
}
