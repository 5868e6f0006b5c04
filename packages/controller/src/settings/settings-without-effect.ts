/**
 * Kafka's topic settings that Relevo does not need. Programs and tools set them when they create topics. So they are
 * accepted, stored and shown, but change nothing.
 */
import type { SettingKind } from './setting-kinds.ts';

export interface SettingWithoutEffect {
  readonly kind: SettingKind;
  /** Kafka's default. */
  readonly byDefault: string;
  /** Why the setting has no effect in Relevo. */
  readonly why: string;
}

const LONG_MAX = Number.MAX_SAFE_INTEGER;
const INT_MAX = 2 ** 31 - 1;

const integer = (
  min: number,
  byDefault: number,
  why: string,
  max: number = LONG_MAX,
): SettingWithoutEffect => ({
  kind: { type: 'integer', min, max },
  byDefault: String(byDefault),
  why,
});
const oneOf = (
  values: readonly string[],
  byDefault: string,
  why: string,
): SettingWithoutEffect => ({ kind: { type: 'oneOf', values }, byDefault, why });

const SWITCH = ['true', 'false'];
const CODECS = ['producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd'];

const AS_PRODUCED = 'Batches keep the compression of their producers.';
const UPLOADED = 'Records are uploaded early, because backups need them.';
const FLUSHED = '`flush.mode` says when records are flushed to disk.';

export const SETTINGS_WITHOUT_EFFECT: ReadonlyMap<string, SettingWithoutEffect> = new Map([
  ['compression.gzip.level', integer(-1, -1, AS_PRODUCED, 9)],
  ['compression.lz4.level', integer(1, 9, AS_PRODUCED, 17)],
  ['compression.type', oneOf(CODECS, 'producer', AS_PRODUCED)],
  ['compression.zstd.level', integer(-131_072, 3, AS_PRODUCED, 22)],
  [
    'errors.deadletterqueue.group.enable',
    oneOf(SWITCH, 'false', 'Any topic takes dead letters, if whoever names it may write there.'),
  ],
  ['file.delete.delay.ms', integer(0, 60_000, 'Old segments are deleted without a delay.')],
  ['flush.messages', integer(1, LONG_MAX, FLUSHED)],
  ['flush.ms', integer(0, LONG_MAX, FLUSHED)],
  ['internal.segment.bytes', integer(-INT_MAX - 1, -1, 'It is for the tests of Kafka.', INT_MAX)],
  [
    'message.downconversion.enable',
    oneOf(SWITCH, 'true', 'Records are sent in the format in which they are stored.'),
  ],
  ['preallocate', oneOf(SWITCH, 'false', 'Files grow as records arrive.')],
  ['remote.copy.lag.bytes', integer(-1, -1, UPLOADED)],
  ['remote.copy.lag.ms', integer(-1, 0, UPLOADED)],
  ['segment.index.bytes', integer(4, 10_485_760, 'Indexes are as large as they need.', INT_MAX)],
  ['segment.jitter.ms', integer(0, 0, 'New segments start exactly after `segment.ms`.')],
]);
