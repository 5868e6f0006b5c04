import type { ApiRecord } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { formatRecordTime } from '../lib/format.ts';
import { recordPageUrlPath } from '../lib/router.ts';
import { InlineBytes, RecordDetail, RecordKey } from './record-detail.tsx';

export function RecordList({ records }: { records: readonly ApiRecord[] }): VNode {
  return (
    <div class="records">
      <div class="record-row" aria-hidden="true">
        <span>Partition / offset</span>
        <span>Time</span>
        <span>Key</span>
        <span>Value</span>
      </div>
      {records.map((record) => (
        <Row key={`${record.partition}/${record.offset}`} record={record} />
      ))}
    </div>
  );
}

/** Sorts records, given in read order. Timestamps can go back, so within a partition the offset decides. */
export function newestFirst(records: readonly ApiRecord[]): ApiRecord[] {
  const latestMs = new Map<number, number>();
  return records
    .map((record) => {
      const ms = Math.max(record.timestamp, latestMs.get(record.partition) ?? -Infinity);
      latestMs.set(record.partition, ms);
      return { record, ms };
    })
    .sort((a, b) => b.ms - a.ms || b.record.offset - a.record.offset)
    .map(({ record }) => record);
}

function Row({ record }: { record: ApiRecord }): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary class="record-row">
        <span>
          {record.partition} / {record.offset}
        </span>
        <span class="muted">{formatRecordTime(record.timestamp)}</span>
        <RecordKey record={record} lengthMax={80} />
        <InlineBytes
          value={record.value}
          encoding={record.valueEncoding}
          error={record.valueError}
          lengthMax={200}
        />
      </summary>
      {isOpen && (
        <RecordDetail record={record}>
          <a href={recordPageUrlPath(record)}>What became of this record?</a>
        </RecordDetail>
      )}
    </details>
  );
}
