/**
 * The settings of topics, queues and brokers that say how long or how much is kept. A slip in one of them deletes data,
 * so the command line and the console say in words what such a change means.
 */
import { durationText, parseQuantity, unitOfSetting } from '@relevo/base/quantities';

/** For each setting that is a duration or a size, what it keeps. */
const KEPT: ReadonlyMap<string, string> = new Map([
  ['retention.ms', 'records'],
  ['retention.bytes', 'records'],
  ['log.retention.ms', 'records'],
  ['log.retention.bytes', 'records'],
  ['local.retention.ms', 'records on the disks'],
  ['local.retention.bytes', 'records on the disks'],
  ['log.local.retention.ms', 'records on the disks'],
  ['log.local.retention.bytes', 'records on the disks'],
  ['group.protects.retention.ms', 'records that a group or queue still needs'],
  ['group.protects.retention.bytes', 'records that a group or queue still needs'],
  ['delete.retention.ms', 'tombstones'],
  ['min.compaction.lag.ms', 'replaced records'],
  ['max.compaction.lag.ms', 'replaced records'],
  ['share.result.retention.ms', 'the results of jobs'],
  ['deleted.topic.retention.ms', 'deleted topics'],
  ['backup.retention.ms', 'restore points'],
  ['backup.restore.pause.ms', 'expired records after a restore or a long stop'],
  ['offsets.retention.minutes', 'the offsets of idle temporary and Kafka groups'],
]);

const CLEANUP_POLICY = 'cleanup.policy';
const PROTECTS = 'group.protects.retention';
const DELETED_PARTITIONS = 'deleted.topic.partitions.max';

/** For each switch, what it means to turn it off. */
const SWITCHED_OFF: ReadonlyMap<string, string> = new Map([
  ['remote.storage.enable', 'deletes the records that are only in the object store'],
]);

/** A setting with its value in effect, and its next value. The values may have units, as in `7d`. */
export interface SettingChange {
  readonly name: string;
  readonly before: string;
  readonly after: string;
}

/**
 * Says in words how a change makes the cluster keep less, such as "retention.ms keeps records for 7 ms instead of for
 * 7 d". Undefined if it keeps as much or more, or if the setting is about something else.
 */
export function retentionReductionText({ name, before, after }: SettingChange): string | undefined {
  const meaning = lossOf(name, before.trim().toLowerCase(), after.trim().toLowerCase());
  return meaning === undefined ? undefined : `${name} ${meaning}`;
}

/** Says in words what a duration or size keeps, such as "retention.ms keeps records for 7 ms". Undefined for other settings. */
export function retentionText(name: string, value: string): string | undefined {
  const limit = retentionLimit(name, value);
  return limit === undefined
    ? undefined
    : `${name} keeps ${KEPT.get(name)} ${limitText(name, limit)}`;
}

/** Whether a change of this setting can make the cluster keep less. */
export const concernsRetention = (name: string): boolean =>
  KEPT.has(name) ||
  SWITCHED_OFF.has(name) ||
  name === CLEANUP_POLICY ||
  name === PROTECTS ||
  name === DELETED_PARTITIONS;

function lossOf(name: string, before: string, after: string): string | undefined {
  if (name === CLEANUP_POLICY) {
    const isAdded = (policy: string): boolean => after.includes(policy) && !before.includes(policy);
    if (isAdded('delete')) return 'lets old records expire, even the latest of a key';
    return isAdded('compact') ? 'keeps only the latest record of each key' : undefined;
  }
  if (name === PROTECTS && before === 'true' && after !== 'true')
    return 'lets records expire that a group has not read';
  if (name === PROTECTS && before === 'queues' && after === 'false')
    return 'lets unfinished jobs and dead letters expire';
  if (before === 'true' && after === 'false') return SWITCHED_OFF.get(name);
  const [was, will] = [retentionLimit(name, before), retentionLimit(name, after)];
  if (name === DELETED_PARTITIONS && Number(after) < Number(before))
    return `keeps ${after} partitions of deleted topics instead of ${before}`;
  if (was === undefined || will === undefined || will >= was) return undefined;
  return `keeps ${KEPT.get(name)} ${limitText(name, will)} instead of ${limitText(name, was)}`;
}

/**
 * Returns how long (in ms) or how much (in bytes) a value of a setting keeps, or Infinity for no limit. Undefined if the
 * setting is about something else, or the value is not a quantity. Throws an AmbiguityError for a value such as `1.500`.
 */
export function retentionLimit(name: string, value: string): number | undefined {
  const unit = KEPT.has(name) ? unitOfSetting(name) : undefined;
  const amount = unit === undefined ? undefined : parseQuantity(value, unit);
  if (amount === undefined) return undefined;
  if (amount < 0 || amount >= Number.MAX_SAFE_INTEGER) return Infinity;
  return unit === 'min' ? amount * 60_000 : amount;
}

function limitText(name: string, limit: number): string {
  if (limit === Infinity) return 'without a limit';
  return unitOfSetting(name) === 'bytes'
    ? `up to ${String(limit).replaceAll(/\B(?=(\d{3})+$)/g, ',')} bytes per partition`
    : `for ${durationText(limit).replace(/ 0 \w+$|\.0(?= s$)/, '')}`;
}
