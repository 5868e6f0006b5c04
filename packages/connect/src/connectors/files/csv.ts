/** Rows of CSV (RFC 4180) as JSON objects. A quote counts only at the start of a field, so `5" disk` is a value. */
import type { FileChunk } from './chunk.ts';

const DELIMITERS = [',', '|', ';', '\t'];

export interface CsvRow {
  readonly fields: readonly string[];
  /** The index of the row's line ending, or the end of the chunk. */
  readonly end: number;
  readonly error: string | undefined;
}

/** Guesses the CSV delimiter: the most frequent of DELIMITERS in the row at `from`, not counting ", ". */
export function guessDelimiter(units: string, from: number): string {
  const [row = ''] = units
    .slice(from)
    .replace(/"[^"]*"/g, '')
    .split(/[\r\n]/, 1);
  const countOf = (each: string): number => row.replaceAll(', ', '').split(each).length - 1;
  return DELIMITERS.reduce((best, each) =>
    countOf(each) >= Math.max(1, countOf(best)) ? each : best,
  );
}

/** Parses the row that starts at `from`. With `isSpaced`, the leading spaces of each field are dropped. */
export function parseCsvRow(
  chunk: FileChunk,
  from: number,
  delimiter: string,
  isSpaced = false,
): CsvRow {
  const { units } = chunk;
  const fields: string[] = [];
  let error: string | undefined;
  for (let start = from; ;) {
    let open = start;
    while (units[open] === ' ' && delimiter !== ' ') open++;
    const isQuoted = units[open] === '"';
    const close = isQuoted ? closingQuote(units, open) : start;
    if (close < 0) return { fields, end: units.length, error: 'a quote is not closed' };
    let end = close;
    while (
      end < units.length &&
      units[end] !== delimiter &&
      units[end] !== '\n' &&
      units[end] !== '\r'
    )
      end++;
    if (isQuoted && units.slice(close + 1, end).trim() !== '')
      error = 'text follows a closing quote; write a quote in a value as ""';
    const field = isQuoted
      ? chunk
          .text(open + 1, close)
          ?.replaceAll('""', '"')
          .replace(/\r\n?/g, '\n')
      : chunk.text(isSpaced ? open : start, end);
    if (field === undefined) error = 'it is not UTF-8; set "encoding", for example to windows-1252';
    fields.push(field ?? '');
    if (units[end] !== delimiter) return { fields, end, error };
    start = end + 1;
  }
}

function closingQuote(units: string, open: number): number {
  let at = units.indexOf('"', open + 1);
  while (at >= 0 && units[at + 1] === '"') at = units.indexOf('"', at + 2);
  return at;
}

/** Returns a function that converts a CSV row to a JSON object, and throws if the row does not fit the header. */
export function csvRowToJsonConverter(
  columns: readonly string[],
): (fields: readonly string[]) => string {
  const names = columns.map((name) => name && `${JSON.stringify(name)}:`);
  const needed = columns.findLastIndex(Boolean) + 1;
  const repeated = columns.find((name, at) => name !== '' && columns.indexOf(name) < at);
  const advice = 'correct the file, or set "skipLines" (for a title), "delimiter" or "columns"';
  return (fields) => {
    if (repeated !== undefined) throw new Error(`two columns are named "${repeated}"; ${advice}`);
    if (fields.length < needed)
      throw new Error(`it has ${fields.length} of ${needed} fields; ${advice}`);
    const members: string[] = [];
    fields.forEach((field, at) => {
      if (names[at]) members.push(names[at] + JSON.stringify(field));
      // pandas and R write an index column without a name in the header. Call it `column1`.
      else if (at === 0 && field !== '' && !columns.includes('column1'))
        members.push(`"column1":${JSON.stringify(field)}`);
      else if (field.trim() !== '')
        throw new Error(`field ${at + 1} has no name in the header; ${advice}`);
    });
    return `{${members.join()}}`;
  };
}
