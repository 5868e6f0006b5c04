/**
 * Committed offsets as CSV, as Kafka's kafka-consumer-groups writes and reads them, without a header:
 *
 *     orders,0,1200            one group
 *     billing,orders,0,1200    several groups
 *     "'=1+1","orders","0","7" the group =1+1
 *
 * A name that a spreadsheet would run as a formula gets a leading apostrophe, and its whole row is
 * quoted. On import, a group's apostrophe is removed only in such a row, because real names can
 * start with one too. Kafka's tool and older Relevo versions never quote the numbers.
 *
 * Files from spreadsheets are read too: with semicolons or tabs, empty rows, and a header with titles above it.
 */
import { CsvError, parse } from 'csv-parse/sync';
import { stringify } from 'csv-stringify/sync';
import { escapeControlCharacters } from '@relevo/base/printable';
import { AmbiguousQuantityError, parseNumber } from '@relevo/base/quantities';
import type { ExactOffset } from '@relevo/client';
import { CommandError } from '../exit-codes.ts';

export interface GroupOffset extends ExactOffset {
  /** The group, or undefined if the file does not name one. */
  readonly group: string | undefined;
}

const FORMULA = /^'*(?:\s*[=+\-@＝＋－＠]|[\t\r])/;
const DELIMITERS = [',', ';', '\t', '|'];

export function csvLine(fields: readonly (string | number)[]): string {
  const texts = fields.map(String);
  return stringify([texts.map((text) => (FORMULA.test(text) ? `'${text}` : text))], {
    eof: false,
    quoted: texts.some((text) => FORMULA.test(text)),
    quoted_match: /[\s;|]/,
  });
}

interface Row {
  /** The cells of the row, without empty ones at its end. */
  readonly cells: readonly string[];
  readonly line: number;
  readonly text: string;
}

/** Parses a CSV file of offsets. Throws a CommandError that names an invalid line. */
export function parseOffsetsCsv(text: string): readonly GroupOffset[] {
  const rows = rowsOf(text);
  const headerAt = rows.findIndex(({ cells }) => cells.length >= 3);
  const columns = columnsOf(rows[headerAt]);
  const found = new Map<string, GroupOffset>();
  for (const row of columns === undefined ? rows : rows.slice(headerAt + 1)) {
    const offset = offsetIn(row, columns?.map((at) => row.cells[at] ?? '') ?? row.cells);
    if (offset === undefined) continue;
    const place = [offset.partition, offset.topic, offset.group].join();
    if ((found.get(place) ?? offset).offset !== offset.offset) {
      throw refusal(row, 'gives a second offset for its partition; remove one');
    }
    found.set(place, offset);
  }
  return [...found.values()];
}

/** Parses CSV text. It tries each delimiter, and uses the one that gives the most rows with at least three cells. */
function rowsOf(text: string): readonly Row[] {
  let best: readonly Row[] | undefined;
  let failure: CsvError | undefined;
  const fitting = (rows: readonly Row[]): number =>
    rows.filter(({ cells }) => cells.length >= 3).length;
  for (const delimiter of DELIMITERS) {
    try {
      const rows = rowsWith(text, delimiter);
      if (best === undefined || fitting(rows) > fitting(best)) best = rows;
      if (fitting(rows) === rows.length) break;
    } catch (thrown) {
      if (!(thrown instanceof CsvError)) throw thrown;
      failure ??= thrown;
    }
  }
  if (best !== undefined && (failure === undefined || fitting(best) > 0)) return best;
  throw new CommandError(
    `the file is not valid CSV: ${escapeControlCharacters(failure?.message ?? '')}`,
  );
}

function rowsWith(text: string, delimiter: string): readonly Row[] {
  const parsed = parse(text, {
    delimiter,
    record_delimiter: ['\r\n', '\n', '\r'],
    info: true,
    raw: true,
    trim: true,
    relax_quotes: true,
    relax_column_count: true,
  }) as unknown as readonly { record: string[]; raw: string; info: { lines: number } }[];
  return parsed
    .map(({ record, raw, info }) => ({
      cells: record.slice(0, record.findLastIndex((cell) => cell !== '') + 1),
      line: info.lines,
      text: raw.trim(),
    }))
    .filter(({ cells }) => cells.length > 0);
}

/** Returns the column indexes of group (optional), topic, partition and offset, if `row` is a CSV header. */
function columnsOf(row: Row | undefined): readonly number[] | undefined {
  const names = row?.cells.map((cell) => cell.toLowerCase().replaceAll(/[^a-z]/g, '')) ?? [];
  const [group = -1, ...others] = [
    /^(?:consumer)?group(?:id|name)?$/,
    /^topic(?:name)?$/,
    /^partition(?:id)?$/,
    /^(?:new|current|committed)?offset$/,
  ].map((pattern) => {
    const matching = names.filter((name) => pattern.test(name));
    if (row !== undefined && matching.length > 1 && names.includes('partition')) {
      throw refusal(row, `has the columns ${matching.join(' and ')}; remove one`);
    }
    return names.indexOf(matching[0] ?? '?');
  });
  if (others.includes(-1)) return undefined;
  return group < 0 ? others : [group, ...others];
}

/** Parses the offset in one CSV row. Returns undefined if the row is a comment. */
function offsetIn(row: Row, fields: readonly string[]): GroupOffset | undefined {
  const [last = '', before = '', topic = '', group] = fields.toReversed();
  const [partition, offset] = [before, last].map((text) => wholeNumber(row, text));
  if (
    fields.length > 4 ||
    !topic ||
    group === '' ||
    partition === undefined ||
    offset === undefined
  ) {
    if (/^(?:#|sep=)/.test(row.text) && row.cells.length < 3) return undefined;
    throw refusal(row, 'is not TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET');
  }
  const isEscaped =
    row.text.endsWith('"') && group?.startsWith("'") === true && FORMULA.test(group);
  // Strip the leading apostrophes that were added to keep spreadsheets from evaluating the names.
  return {
    group: isEscaped ? group.slice(1) : group,
    topic: topic.replace(/^'-/, '-'),
    partition,
    offset,
  };
}

function wholeNumber(row: Row, text: string): number | undefined {
  const [, decimals = '', exponent] = /^\d+(?:[.,](\d+))?e\+?(\d+)$/i.exec(text) ?? [];
  if (Number(exponent) > decimals.length) {
    throw refusal(row, `has ${text}, which a spreadsheet may have rounded; write all digits`);
  }
  try {
    const number = parseNumber(text) ?? NaN;
    return Number.isSafeInteger(number) && number >= 0 ? number : undefined;
  } catch (thrown) {
    if (!(thrown instanceof AmbiguousQuantityError)) throw thrown;
    throw refusal(row, `cannot be used (${thrown.message})`);
  }
}

const refusal = ({ line, text }: Row, why: string): CommandError =>
  new CommandError(`line ${line} ${why}: ${escapeControlCharacters(text.slice(0, 100))}`);
