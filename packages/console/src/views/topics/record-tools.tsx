/** The controls around a list of records: notices about skipped records, the key format, and export. */
import type { ApiRecord, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { Select } from '../../components/fields.tsx';
import { download } from '../../components/record-detail.tsx';
import { plural } from '../../lib/format.ts';
import { recordsAsCsv, recordsAsJson } from '../../lib/record-export.ts';
import { setUrlParams, useUrlQueryParams } from '../../lib/router.ts';

type Parts = HttpRouteOutput<'searchRecords'>['skipped'];

/** Whether skipped records deserve a warning. Aborted ones do not, as no read_committed consumer gets them. */
export const hasNotableSkippedRecords = (parts: Parts): boolean =>
  parts.some(({ reason }) => reason !== 'aborted');

export function SkippedRecordsNotice({
  title,
  parts = [],
}: {
  title: string;
  parts: Parts | undefined;
}): VNode | null {
  if (parts.length === 0) return null;
  return (
    <div
      class={`skipped notice ${hasNotableSkippedRecords(parts) ? 'warning' : 'info'}`}
      role="status"
      tabIndex={0}
    >
      <b>{title}</b>
      {parts.map(({ partition, from, to, detail }) => (
        <div>
          Partition {partition}
          {to !== undefined && `, offsets ${from} to ${to - 1}`}: {detail}.
        </div>
      ))}
    </div>
  );
}

export function KeyFormat(): VNode {
  return (
    <Select
      label="Show keys as"
      name="keys"
      value={useUrlQueryParams()('keys')}
      onChange={(keys) => setUrlParams({ keys })}
      options={[
        ['', 'Detected'],
        ['typed', 'Integer or UUID'],
        ['raw', 'Stored'],
      ]}
    />
  );
}

export function ExportRecords({ records }: { records: readonly ApiRecord[] }): VNode {
  const keyFormat = useUrlQueryParams()('keys');
  const button = (format: string, content: () => string): VNode => (
    <button
      disabled={records.length === 0}
      title={`Saves the ${plural(records.length, 'record')} in this list`}
      onClick={() =>
        download(
          `${records[0]?.topic}.${format.toLowerCase()}`,
          new TextEncoder().encode(content()),
        )
      }
    >
      Export {format}
    </button>
  );
  return (
    <>
      {button('JSON', () => recordsAsJson(records))}
      {button('CSV', () => recordsAsCsv(records, keyFormat))}
    </>
  );
}
