/** The settings of tiered storage and restore points. They have Kafka's names if Kafka has them. */
import { z } from 'zod';
import { azureSettingDefinitions } from './azure-config.ts';
import { restoreSettingDefinitions } from './restore-config.ts';
import { s3SettingDefinitions } from './s3-config.ts';
import { KIB, MIB, integerRangeSettingSchema } from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const SAFE_MAX = Number.MAX_SAFE_INTEGER;

const BUCKET = /^s3:\/\/[a-z\d][\w.-]+(\/+(?!\.\.?(\/|$))[\w.-]+)*\/*$/i;
const CONTAINER = /^azure:\/\/[a-z\d][a-z\d-]{2,62}(\/+[\w.-]*[\w-])*\/*$/i;
/**
 * Matches text that looks like a URL or a connection string, so that a mistyped bucket does not
 * become a local directory. A single letter before the colon is a Windows drive, and does not match.
 */
const LIKE_URL =
  /^\W?(?!file:\/\/)([a-z][a-z\d+.-]+:|(s3|azure)\W?\/\/|.*\b(AccountName|BlobEndpoint)=)/i;

export const isS3StoreUrl = (store: string): boolean => BUCKET.test(store);
export const isAzureStoreUrl = (store: string): boolean => CONTAINER.test(store);
/** Whether the store is a bucket of S3 or a container of Azure, and so not a directory. */
export const isCloudObjectStore = (store: string): boolean =>
  isS3StoreUrl(store) || isAzureStoreUrl(store);

const optionalText = (error: string, isValid: (given: string) => boolean): z.ZodType<string> =>
  z
    .string({ error })
    .trim()
    .refine((given) => given === '' || isValid(given), { error })
    .default('');

export const archiveSettingDefinitions = {
  'archive.store': {
    schema: optionalText(
      'must be a directory, or s3://BUCKET/PREFIX or azure://CONTAINER/PREFIX with letters, digits, dots, hyphens and underscores',
      (given) =>
        isCloudObjectStore(given) ||
        !(LIKE_URL.test(given) || /^(none|true|false|on|off)$/i.test(given)),
    ),
    text:
      'Where tiered records and restore points are kept: `s3://bucket/prefix`, ' +
      '`azure://container/prefix`, or a directory that all nodes share.',
  },
  'archive.s3.endpoint': {
    schema: optionalText(
      'must be a URL with http or https, without a login',
      (given) => /^https?:\/\/[^@?#\s]+$/i.test(given) && URL.canParse(given),
    ),
    text:
      "The URL of the S3 server, if it is not Amazon's. Without this setting, " +
      '`AWS_ENDPOINT_URL_S3` or `AWS_ENDPOINT_URL` is used.',
  },
  'archive.s3.region': {
    schema: optionalText('must be a name such as eu-west-1', (given) => /^[\w-]+$/.test(given)),
    text:
      'The region of the bucket. Without this setting, `AWS_REGION`, `AWS_DEFAULT_REGION` or ' +
      '`us-east-1` is used.',
  },
  ...s3SettingDefinitions,
  ...azureSettingDefinitions,
  ...restoreSettingDefinitions,
  'archive.secret.file': {
    schema: z.string({ error: 'must be the path of a file' }).default(''),
    text:
      'A file with a secret that encrypts the metadata of restore points, which has the password ' +
      'hashes. Further lines are earlier secrets, for older points.',
  },
  'archive.range.bytes': {
    schema: integerRangeSettingSchema(KIB, 64 * MIB).default(16 * MIB),
    text: 'A partition uploads its new records as an object of its own when they have this size.',
    scope: 'cluster',
  },
  'archive.range.ms': {
    schema: integerRangeSettingSchema(100, SAFE_MAX).default(6 * HOUR_MS),
    text:
      'A partition uploads its new records when they have waited this long, even below ' +
      '`archive.range.bytes`. Restore points do not wait for that.',
    scope: 'cluster',
  },
  'archive.cache.bytes': {
    schema: integerRangeSettingSchema(64 * KIB, SAFE_MAX).default(64 * MIB),
    defaultText: '`67108864` (64 MiB); less below 1 GiB of memory',
    text: 'Memory for records that were read from the object store.',
  },
  'archive.gc.interval.ms': {
    schema: integerRangeSettingSchema(1000, SAFE_MAX).default(6 * HOUR_MS),
    text: 'How often objects are deleted that nothing refers to. An upload that takes longer may be repeated.',
    scope: 'cluster',
  },
  'archive.scrub.interval.ms': {
    schema: integerRangeSettingSchema(0, SAFE_MAX).default(30 * DAY_MS),
    text: 'How often the cluster downloads its objects to check them. 0: never.',
    scope: 'cluster',
  },
  'archive.scrub.bytes.per.second': {
    schema: integerRangeSettingSchema(64 * KIB, SAFE_MAX).default(4 * MIB),
    text: 'Limits the downloads of `archive.scrub.interval.ms`, for the whole cluster.',
    scope: 'cluster',
  },
  'archive.heartbeat.interval.ms': {
    schema: integerRangeSettingSchema(1000, 30 * DAY_MS).default(300_000),
    text:
      'How often the cluster shows life in the store. After three missed heartbeats, its folder ' +
      'can be released.',
    scope: 'cluster',
  },
  'backup.interval.ms': {
    schema: integerRangeSettingSchema(0, SAFE_MAX).default(60_000),
    text: 'How often a restore point is made. 0: only on request.',
    scope: 'cluster',
  },
  'backup.retention.ms': {
    schema: integerRangeSettingSchema(1000, 3650 * DAY_MS).default(7 * DAY_MS),
    text: 'Restore points expire at this age, but never the latest.',
    scope: 'cluster',
  },
  'backup.restore.pause.ms': {
    schema: integerRangeSettingSchema(0, 3650 * DAY_MS).default(DAY_MS),
    text: 'After a restore, or a gap of more than a day since the cluster last ran, deletion by age waits this long. 0 ends a pause.',
    scope: 'cluster',
  },
  'erasure.deadline.ms': {
    schema: integerRangeSettingSchema(-1, SAFE_MAX).default(-1),
    text: 'Deleted, expired and compacted records leave all disks and the store within this time. -1: no promise.',
    scope: 'cluster',
  },
  'log.local.retention.ms': {
    schema: integerRangeSettingSchema(-2, SAFE_MAX).default(-2),
    text: 'The default of `local.retention.ms`.',
    scope: 'cluster',
  },
  'log.local.retention.bytes': {
    schema: integerRangeSettingSchema(-2, SAFE_MAX).default(-2),
    text: 'The default of `local.retention.bytes`.',
    scope: 'cluster',
  },
  'remote.log.manager.fetch.max.bytes.per.second': {
    schema: integerRangeSettingSchema(64 * KIB, SAFE_MAX).default(SAFE_MAX),
    text: 'Limits what a broker reads from the object store for its clients.',
    scope: 'broker',
  },
  'remote.log.manager.copy.max.bytes.per.second': {
    schema: integerRangeSettingSchema(64 * KIB, SAFE_MAX).default(SAFE_MAX),
    text: 'Limits the uploads of a broker.',
    scope: 'broker',
  },
} satisfies SettingDefinitions;

export type ArchiveConfig = SettingValues<typeof archiveSettingDefinitions>;
