/** The common implementation of the sinks that write files: to S3, to HDFS, or to a local folder. */
import { z } from 'zod';
import type { ConnectorContext, Sink } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { durationSetting, sizeSetting } from '../../pipeline/settings.ts';
import { pipelineResourcesOf, redactedUrlWithPathDigest } from '../../targets/targets.ts';
import type { ConnectorWithResources } from '../../targets/targets.ts';
import { verifySinkFiles } from './comparison.ts';
import { JSON_LINES_FORMAT, LINES_FORMAT, memoizeLast } from './formats.ts';
import type { ObjectSinkFileFormat } from './formats.ts';
import type { ParquetColumnType } from './parquet.ts';
import { SpoolFile } from './spool.ts';
import type { SpoolRow } from './spool.ts';
import type { SinkFileStore } from './store.ts';
import { FileSinkWriter } from './writer.ts';
import type { FileSinkTarget } from './writer.ts';

/** Records per batch. Larger batches outlive V8's minor garbage collections, which makes the heap grow. */
const BATCH_RECORDS = 250;
const UPLOADS_MAX = 2;
/** S3 copies at most 5 GB in one call. */
const FILE_BYTES_MAX = 4 * 1024 ** 3;
const TIME_FIELDS = ['{year}', '{month}', '{day}', '{hour}', '{minute}'];
const FOLDER = /^(?!\.)([\w=.-]|\{(year|month|day|hour|minute)\})+$/;

interface Settings {
  readonly format: 'jsonl' | 'parquet' | 'lines';
  readonly columns?: Readonly<Record<string, ParquetColumnType>> | undefined;
  readonly folders: string;
  readonly maxSize: number;
  readonly maxAge: number;
}

export const FILE_SINK_SETTINGS: { [Name in keyof Required<Settings>]: z.ZodType<Settings[Name]> } =
  {
    format: z.enum(['jsonl', 'parquet', 'lines']).default('jsonl'),
    columns: z
      .record(z.string().min(1), z.enum(['string', 'int64', 'double', 'boolean']))
      .optional(),
    folders: z
      .string()
      .max(120)
      .refine(
        (text) => text === '' || text.split('/').every((part) => FOLDER.test(part)),
        `use names of letters, digits, "=", "-", "_" and ${TIME_FIELDS.join(', ')}, with "/" between them`,
      )
      .default('date={year}-{month}-{day}'),
    maxSize: sizeSetting
      .refine((bytes) => bytes <= FILE_BYTES_MAX, 'use at most 4GiB')
      .default(64 * 1024 * 1024),
    maxAge: durationSetting.default(60_000),
  };

/** The settings that the pipeline templates for S3, HDFS and local folders share. */
export const FILE_SINK_TEMPLATE = `  format: jsonl # or parquet, or lines for the bare values
  # By the time of each record, in UTC. There are also {hour} and {minute}.
  folders: 'date={year}-{month}-{day}'
  # A file appears when it has this size or this age, or when the worker stops.
  maxSize: 64MiB
  maxAge: 1m
`;

export async function fileSink(
  store: SinkFileStore,
  settings: Settings,
  { name }: ConnectorContext,
): Promise<Sink<SpoolRow> & ConnectorWithResources> {
  const { folders, maxSize, maxAge } = settings;
  const format = await formatOf(settings);
  const target: FileSinkTarget = {
    pipeline: name,
    store,
    format,
    maxSize,
    maxAge,
    inTurn: limiter(UPLOADS_MAX),
  };
  const folderOf = memoizeLast((minutes) => {
    const parts = new Date(minutes * 60_000).toISOString().match(/\d+/g);
    return folders.replace(/\{\w+\}/g, (field) => parts?.[TIME_FIELDS.indexOf(field)] ?? '');
  });
  return {
    targets: [
      ...pipelineResourcesOf('writes', 'path', [store.name]),
      ...pipelineResourcesOf('writes', 'URL', (store.urls ?? []).map(redactedUrlWithPathDigest)),
    ],
    // A file's size is only checked between batches, so a small `maxSize` needs small batches.
    batchRecords: Math.min(BATCH_RECORDS, Math.ceil(maxSize / 1024)),
    convert: (record) => ({
      offset: record.offset,
      folder: folderOf(Math.floor(record.timestamp / 60_000)),
      line: format.line(record),
    }),
    async open(partition) {
      const writer = new FileSinkWriter(target, partition);
      await writer.publish(partition.checkpoint);
      return writer;
    },
    check: (signal) => check(store, signal),
    verify: (verification) => verifySinkFiles(target, verification),
    close: async () => store.close?.(),
  };
}

async function formatOf({ format, columns }: Settings): Promise<ObjectSinkFileFormat> {
  if (format === 'parquet') return (await import('./parquet.ts')).parquetFormat(columns ?? {});
  if (columns !== undefined) throw new FatalError('columns needs "format: parquet"');
  return format === 'lines' ? LINES_FORMAT : JSON_LINES_FORMAT;
}

async function check(store: SinkFileStore, signal: AbortSignal): Promise<string[]> {
  new SpoolFile().close();
  await store.check(signal);
  return [`can write to ${store.name}`];
}

function limiter(count: number): FileSinkTarget['inTurn'] {
  const lanes = Array.from({ length: count }, () => Promise.resolve());
  return (work) => {
    const done = Promise.resolve(lanes.shift()).then(work);
    lanes.push(done.catch(() => undefined));
    return done;
  };
}
