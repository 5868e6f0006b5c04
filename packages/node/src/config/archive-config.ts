/** The settings of tiered storage and restore points. They have Kafka's names if Kafka has them. */
import { z } from 'zod';
import { azureFields } from './azure-config.ts';
import type { AzureConfig } from './azure-config.ts';
import { restoreFields } from './restore-config.ts';
import type { RestoreConfig } from './restore-config.ts';
import { s3Fields } from './s3-config.ts';
import type { S3Config } from './s3-config.ts';
import { KIB, MIB, integer } from './setting-types.ts';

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

export const isS3 = (store: string): boolean => BUCKET.test(store);
export const isAzure = (store: string): boolean => CONTAINER.test(store);
/** Whether the store is a bucket of S3 or a container of Azure, and so not a directory. */
export const isBucket = (store: string): boolean => isS3(store) || isAzure(store);

const optionalText = (error: string, isValid: (given: string) => boolean): z.ZodType<string> =>
  z
    .string({ error })
    .trim()
    .refine((given) => given === '' || isValid(given), { error })
    .default('');

export const archiveFields: {
  readonly [Name in keyof ArchiveConfig]: z.ZodType<ArchiveConfig[Name]>;
} = {
  'archive.store': optionalText(
    'must be a directory, or s3://BUCKET/PREFIX or azure://CONTAINER/PREFIX with letters, digits, dots, hyphens and underscores',
    (given) =>
      isBucket(given) || !(LIKE_URL.test(given) || /^(none|true|false|on|off)$/i.test(given)),
  ),
  'archive.s3.endpoint': optionalText(
    'must be a URL with http or https, without a login',
    (given) => /^https?:\/\/[^@?#\s]+$/i.test(given) && URL.canParse(given),
  ),
  'archive.s3.region': optionalText('must be a name such as eu-west-1', (given) =>
    /^[\w-]+$/.test(given),
  ),
  ...s3Fields,
  ...azureFields,
  ...restoreFields,
  'archive.secret.file': z.string({ error: 'must be the path of a file' }).default(''),
  'archive.range.bytes': integer(KIB, 64 * MIB).default(16 * MIB),
  'archive.range.ms': integer(100, SAFE_MAX).default(6 * HOUR_MS),
  'archive.cache.bytes': integer(64 * KIB, SAFE_MAX).default(64 * MIB),
  'archive.gc.interval.ms': integer(1000, SAFE_MAX).default(6 * HOUR_MS),
  'archive.scrub.interval.ms': integer(0, SAFE_MAX).default(30 * DAY_MS),
  'archive.scrub.bytes.per.second': integer(64 * KIB, SAFE_MAX).default(4 * MIB),
  'archive.heartbeat.interval.ms': integer(1000, 30 * DAY_MS).default(300_000),
  'backup.interval.ms': integer(0, SAFE_MAX).default(60_000),
  'backup.retention.ms': integer(1000, 3650 * DAY_MS).default(7 * DAY_MS),
  'backup.restore.pause.ms': integer(0, 3650 * DAY_MS).default(DAY_MS),
  'erasure.deadline.ms': integer(-1, SAFE_MAX).default(-1),
  'log.local.retention.ms': integer(-2, SAFE_MAX).default(-2),
  'log.local.retention.bytes': integer(-2, SAFE_MAX).default(-2),
  'remote.log.manager.fetch.max.bytes.per.second': integer(64 * KIB, SAFE_MAX).default(SAFE_MAX),
  'remote.log.manager.copy.max.bytes.per.second': integer(64 * KIB, SAFE_MAX).default(SAFE_MAX),
};

export interface ArchiveConfig extends S3Config, AzureConfig, RestoreConfig {
  /**
   * Where tiered records and restore points are kept: `s3://bucket/prefix`, `azure://container/prefix`,
   * or a directory that all nodes share. Default: none.
   */
  readonly 'archive.store': string;
  /**
   * The URL of the S3 server, if it is not Amazon's. Without this setting, `AWS_ENDPOINT_URL_S3` or
   * `AWS_ENDPOINT_URL` is used. Default: none.
   */
  readonly 'archive.s3.endpoint': string;
  /**
   * The region of the bucket. Without this setting, `AWS_REGION`, `AWS_DEFAULT_REGION` or
   * `us-east-1` is used. Default: none.
   */
  readonly 'archive.s3.region': string;
  /**
   * A file with a secret that encrypts the metadata of restore points, which has the password hashes. Further lines are
   * earlier secrets, for older points. Default: none.
   */
  readonly 'archive.secret.file': string;
  /** A partition uploads its new records as an object of its own when they have this size. Default: 16 MiB. */
  readonly 'archive.range.bytes': number;
  /**
   * A partition uploads its new records when they have waited this long, even below
   * `archive.range.bytes`. Restore points do not wait for that. Default: 6 h.
   */
  readonly 'archive.range.ms': number;
  /** Memory for records that were read from the object store. Default: 64 MiB. */
  readonly 'archive.cache.bytes': number;
  /** How often objects are deleted that nothing refers to. An upload that takes longer may be repeated. Default: 6 h. */
  readonly 'archive.gc.interval.ms': number;
  /** How often the cluster downloads its objects to check them. 0: never. Default: 30 days. */
  readonly 'archive.scrub.interval.ms': number;
  /** Limits the downloads of `archive.scrub.interval.ms`, for the whole cluster. Default: 4 MiB. */
  readonly 'archive.scrub.bytes.per.second': number;
  /**
   * How often the cluster shows life in the store. After three missed heartbeats, its folder can be
   * released. Default: 300,000.
   */
  readonly 'archive.heartbeat.interval.ms': number;
  /** How often a restore point is made. 0: only on request. Default: 60,000. */
  readonly 'backup.interval.ms': number;
  /** Restore points expire at this age, but never the latest. Default: 7 days. */
  readonly 'backup.retention.ms': number;
  /** After a restore, retention and the expiry of offsets wait this long. Default: 24 h. */
  readonly 'backup.restore.pause.ms': number;
  /**
   * Deleted, expired and compacted records leave all disks and the store within this time. -1: no
   * promise. Default: -1.
   */
  readonly 'erasure.deadline.ms': number;
  /** The default of `local.retention.ms`. Default: -2. */
  readonly 'log.local.retention.ms': number;
  /** The default of `local.retention.bytes`. Default: -2. */
  readonly 'log.local.retention.bytes': number;
  /** Limits the uploads of a broker. Default: 9,007,199,254,740,991. */
  readonly 'remote.log.manager.copy.max.bytes.per.second': number;
  /**
   * Limits what a broker reads from the object store for its clients. Default:
   * 9,007,199,254,740,991.
   */
  readonly 'remote.log.manager.fetch.max.bytes.per.second': number;
}
