/** Exports records as files. JSON values are not parsed, so large numbers keep all their digits. */
import type { ApiRecord } from '@relevo/http-api/api';
import { decodeBinaryKeyForDisplay } from './values.ts';

const COLUMNS = 'topic,partition,offset,timestamp,key,keyEncoding,value,valueEncoding,headers';

export const recordsAsJson = (records: readonly ApiRecord[]): string =>
  `[\n${records.map((record) => JSON.stringify(record)).join(',\n')}\n]\n`;

/** RFC 4180. The byte order mark makes spreadsheets read it as UTF-8. */
export function recordsAsCsv(records: readonly ApiRecord[], keyFormat: string): string {
  const rows = records.map((record) => {
    const { topic, partition, offset, timestamp, value, valueEncoding, headers } = record;
    const { text = record.key, type = record.keyEncoding } =
      decodeBinaryKeyForDisplay(record, keyFormat) ?? {};
    const time = new Date(timestamp).toJSON() ?? timestamp;
    return [
      topic,
      partition,
      offset,
      time,
      text,
      type,
      value,
      valueEncoding,
      JSON.stringify(headers),
    ];
  });
  return `\ufeff${[COLUMNS, ...rows.map((row) => row.map(cell).join())].join('\r\n')}\r\n`;
}

/** Formats a CSV cell. Text that a spreadsheet would run as a formula is prefixed with an apostrophe. */
function cell(value: unknown): string {
  if (typeof value !== 'string') return typeof value === 'number' ? String(value) : '';
  const isFormula = /^(\s*[=+\-@]|[\t\r])/.test(value) && !/^-\d+(\.\d+)?$/.test(value);
  return `"${isFormula ? "'" : ''}${value.replaceAll('"', '""')}"`;
}
