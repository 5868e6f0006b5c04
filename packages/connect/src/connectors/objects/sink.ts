/** The common implementation of the sinks that write files: to S3, to HDFS, or to a local folder. */
import { z } from 'zod';
import type { ConnectorContext, Sink } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { duration, size } from '../../pipeline/settings.ts';
import { named } from '../../targets/targets.ts';
import type { Targeted } from '../../targets/targets.ts';
import { compare } from './comparison.ts';
import { JSON_LINES, LINES, rememberingLast } from './formats.ts';
import type { Format } from './formats.ts';
import type { ColumnType } from './parquet.ts';
import { Spool } from './spool.ts';
import type { Row } from './spool.ts';
import type { Store } from './store.ts';
import { FileWriter } from './writer.ts';
import type { Target } from './writer.ts';

/** Records per batch. Larger batches outlive V8's minor garbage collections, which makes the heap grow. */
const BATCH_RECORDS = 250;
const UPLOADS_MAX = 2;
/** S3 copies at most 5 GB in one call. */
const FILE_BYTES_MAX = 4 * 1024 ** 3;
const TIME_FIELDS = ['{year}', '{month}', '{day}', '{hour}', '{minute}'];
const FOLDER = /^(?!\.)([\w=.-]|\{(year|month|day|hour|minute)\})+$/;

interface Settings {
  readonly format: 'jsonl' | 'parquet' | 'lines';
  readonly columns?: Readonly<Record<string, ColumnType>> | undefined;
  readonly folders: string;
  readonly maxSize: number;
  readonly maxAge: number;
}

export const FILE_SETTINGS: { [Name in keyof Required<Settings>]: z.ZodType<Settings[Name]> } = {
  format: z.enum(['jsonl', 'parquet', 'lines']).default('jsonl'),
  columns: z.record(z.string().min(1), z.enum(['string', 'int64', 'double', 'boolean'])).optional(),
  folders: z
    .string()
    .max(120)
    .refine(
      (text) => text === '' || text.split('/').every((part) => FOLDER.test(part)),
      `use names of letters, digits, "=", "-", "_" and ${TIME_FIELDS.join(', ')}, with "/" between them`,
    )
    .default('date={year}-{month}-{day}'),
  maxSize: size
    .refine((bytes) => bytes <= FILE_BYTES_MAX, 'use at most 4GiB')
    .default(64 * 1024 * 1024),
  maxAge: duration.default(60_000),
};

/** The settings that the pipeline templates for S3, HDFS and local folders share. */
export const FILE_TEMPLATE = `  format: jsonl # or parquet, or lines for the bare values
  # By the time of each record, in UTC. There are also {hour} and {minute}.
  folders: 'date={year}-{month}-{day}'
  # A file appears when it has this size or this age, or when the worker stops.
  maxSize: 64MiB
  maxAge: 1m
`;

export async function fileSink(
  store: Store,
  settings: Settings,
  { name }: ConnectorContext,
): Promise<Sink<Row> & Targeted> {
  const { folders, maxSize, maxAge } = settings;
  const format = await formatOf(settings);
  const target: Target = {
    pipeline: name,
    store,
    format,
    maxSize,
    maxAge,
    inTurn: limiter(UPLOADS_MAX),
  };
  const folderOf = rememberingLast((minutes) => {
    const parts = new Date(minutes * 60_000).toISOString().match(/\d+/g);
    return folders.replace(/\{\w+\}/g, (field) => parts?.[TIME_FIELDS.indexOf(field)] ?? '');
  });
  return {
    targets: named('writes', 'path', [store.name]),
    // A file's size is only checked between batches, so a small `maxSize` needs small batches.
    batchRecords: Math.min(BATCH_RECORDS, Math.ceil(maxSize / 1024)),
    convert: (record) => ({
      offset: record.offset,
      folder: folderOf(Math.floor(record.timestamp / 60_000)),
      line: format.line(record),
    }),
    async open(partition) {
      const writer = new FileWriter(target, partition);
      await writer.publish(partition.checkpoint);
      return writer;
    },
    check: (signal) => check(store, signal),
    verify: (verification) => compare(target, verification),
    close: async () => store.close?.(),
  };
}

async function formatOf({ format, columns }: Settings): Promise<Format> {
  if (format === 'parquet') return (await import('./parquet.ts')).parquet(columns ?? {});
  if (columns !== undefined) throw new FatalError('columns needs "format: parquet"');
  return format === 'lines' ? LINES : JSON_LINES;
}

async function check(store: Store, signal: AbortSignal): Promise<string[]> {
  new Spool().close();
  await store.check(signal);
  return [`can write to ${store.name}`];
}

function limiter(count: number): Target['inTurn'] {
  const lanes = Array.from({ length: count }, () => Promise.resolve());
  return (work) => {
    const done = Promise.resolve(lanes.shift()).then(work);
    lanes.push(done.catch(() => undefined));
    return done;
  };
}
