/** The Parquet output format. Until its file is written, each record is buffered as a JSON array of column values. */
import { Buffer } from 'node:buffer';
import { parquetMetadataAsync, parquetReadObjects } from 'hyparquet';
import type { SchemaElement } from 'hyparquet-writer';
import { ByteWriter, ParquetWriter } from 'hyparquet-writer';
import { asDebeziumEnvelope } from '../../changes.ts';
import { FatalError, RefusedError } from '../../errors.ts';
import { isToastPlaceholder } from '../../unavailable.ts';
import {
  bufferOf,
  decode,
  isObject,
  stringifyJsonLosslessly,
  decodeUtf8IfValid,
} from '../../values.ts';
import { headersJson } from './formats.ts';
import type { ObjectSinkFileFormat, ByteRangeReader } from './formats.ts';
import { coalesceChunks } from './store.ts';
import type { ByteChunkStream } from './store.ts';

/** The size of a row group, in bytes of spooled lines. It is built in memory, and blocks the event loop. */
const ROW_GROUP_BYTES = 2 * 1024 * 1024;
const NUMBER = /^[+-]?\d+(\.\d+)?(e[+-]?\d+)?$/i;

export type ParquetColumnType = 'string' | 'int64' | 'double' | 'boolean';
type Cell = string | number | boolean | null;

const TYPES: Record<ParquetColumnType, Omit<SchemaElement, 'name'>> = {
  string: { type: 'BYTE_ARRAY', converted_type: 'UTF8' },
  int64: { type: 'INT64' },
  double: { type: 'DOUBLE' },
  boolean: { type: 'BOOLEAN' },
};

/** The parser for each column type. It returns undefined if the text is not of that type. */
const CELLS: Record<ParquetColumnType, (text: string) => Cell | undefined> = {
  string: (text) => (/\p{Surrogate}/u.test(text) ? undefined : text),
  int64: (text) =>
    /^-?\d{1,19}$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text)
      ? `${BigInt(text)}`
      : undefined,
  double: (text) => (NUMBER.test(text) && Number.isFinite(Number(text)) ? Number(text) : undefined),
  boolean: (text) => (/^(true|false)$/i.test(text) ? text.toLowerCase() === 'true' : undefined),
};

const ENVELOPE: readonly SchemaElement[] = [
  { name: 'partition', type: 'INT32' },
  { name: 'offset', type: 'INT64' },
  { name: 'timestamp', type: 'INT64', converted_type: 'TIMESTAMP_MILLIS' },
  ...['key', 'key_base64', 'value', 'value_base64', 'headers'].map((name) => ({
    name,
    ...TYPES.string,
  })),
];

/** `columns`: fields of the value that get a column of their own. */
export function parquetFormat(
  columns: Readonly<Record<string, ParquetColumnType>>,
): ObjectSinkFileFormat {
  const fields = Object.entries(columns);
  const taken = fields.find(([field]) => ENVELOPE.some(({ name }) => name === field.toLowerCase()));
  if (taken)
    throw new FatalError(
      `columns: every file has a column "${taken[0]}"; rename the field with a transform`,
    );
  const schema = [...ENVELOPE, ...fields.map(([name, type]) => ({ name, ...TYPES[type] }))];
  return {
    extension: 'parquet',
    offsetPattern: /^\[\d+,"(\d+)"/,
    line({ partition, offset, timestamp, key, value, headers }) {
      const object = fields.length > 0 ? withRowFields(decode(value)) : null;
      const own = fields.map(([name, type]) => cellOf(object, name, type));
      return JSON.stringify([
        partition,
        `${offset}`,
        `${timestamp}`,
        ...textOrBase64(key),
        ...textOrBase64(value),
        headersJson(headers),
        ...own,
      ]);
    },
    encode: (lines) => write(schema, lines),
    decode: (size, read) => linesOf(schema, size, read),
  };
}

function textOrBase64(bytes: Uint8Array | null): Cell[] {
  const text = bytes && decodeUtf8IfValid(bytes);
  return bytes && text === undefined
    ? [null, bufferOf(bytes).toString('base64')]
    : [text ?? null, null];
}

/** Lifts the row's fields out of a Debezium or Kafka Connect envelope. In a clash, the outer fields win. */
function withRowFields(value: unknown): unknown {
  if (!isObject(value)) return value;
  if (isObject(value['schema']) && isObject(value['payload']))
    return Object.assign({}, withRowFields(value['payload']), value);
  const envelope = asDebeziumEnvelope(value);
  const given = envelope?.[envelope.op === 'd' ? 'before' : 'after'];
  // In a MongoDB change event, the row is a string that holds JSON.
  const row = typeof given === 'string' ? decode(given) : given;
  if (!isObject(row)) return value;
  const known = Object.entries(row).filter(([, field]) => !isToastPlaceholder(field));
  return { ...Object.fromEntries(known), ...value };
}

function cellOf(object: unknown, name: string, type: ParquetColumnType): Cell {
  if (object === null) return null;
  if (!isObject(object)) throw new RefusedError('"columns" needs a JSON object as the value');
  const field = Object.hasOwn(object, name) ? object[name] : null;
  if (field === null || (field === '' && type !== 'string')) return null;
  const cell = CELLS[type](typeof field === 'string' ? field : stringifyJsonLosslessly(field));
  if (cell === undefined) throw new RefusedError(`the field "${name}" is not of type ${type}`);
  return cell;
}

async function* write(
  columns: readonly SchemaElement[],
  lines: ByteChunkStream,
): AsyncIterable<Uint8Array> {
  const writer = new ByteWriter();
  const optional = columns.map((column): SchemaElement => ({
    ...column,
    repetition_type: 'OPTIONAL',
  }));
  const file = new ParquetWriter({
    writer,
    schema: [{ name: 'root', num_children: columns.length }, ...optional],
  });
  for await (const group of coalesceChunks(lines, ROW_GROUP_BYTES)) {
    const rows = group
      .toString()
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as Cell[]);
    const columnData = columns.map(({ name, type }, at) => ({
      name,
      data: rows.map(({ [at]: cell }) => (type === 'INT64' && cell ? BigInt(cell) : cell)),
      // Omit min/max statistics for large columns, as they stay in memory for every row group.
      statistics: !/^(value|value_base64|headers)$/.test(name),
    }));
    await file.write({ columnData, rowGroupSize: rows.length });
    yield writer.getBytes().slice();
    writer.index = 0;
  }
  await file.finish();
  yield writer.getBytes();
}

async function* linesOf(
  columns: readonly SchemaElement[],
  size: number,
  read: ByteRangeReader,
): AsyncIterableIterator<Buffer> {
  const file = {
    byteLength: size,
    slice: async (from: number, to = size) => new Uint8Array(await read(from, to)).buffer,
  };
  const metadata = await parquetMetadataAsync(file);
  let rowEnd = 0;
  for (const { num_rows: count } of metadata.row_groups) {
    const rowStart = rowEnd;
    rowEnd += Number(count);
    for (const row of await parquetReadObjects({ file, metadata, rowStart, rowEnd })) {
      const cells = columns.map(({ name, type }) =>
        type === 'INT64' ? row[name]?.valueOf().toString() : row[name],
      );
      yield Buffer.from(JSON.stringify(cells));
    }
  }
}
