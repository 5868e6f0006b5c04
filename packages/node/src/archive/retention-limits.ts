/**
 * Keeps restored records and offsets from expiring because this cluster has shorter default
 * retention than the backed-up one. Each restore point stores the defaults of its time. Where
 * today's are lower, the restore sets the old values explicitly.
 */
import type { RestorePointHead } from '@relevo/archive/restore-point-catalog';
import { archiveUnavailableError } from '@relevo/archive/archive-object-store-client';
import { errorMessageOf } from '@relevo/base/errors';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import { brokersEligibleForNewReplicas } from '@relevo/controller/topics/topic-commands';
import { hasRetention, topicSettings } from '@relevo/controller/settings/topic-config';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { BROKER_SETTINGS_OVERVIEW_CALL } from '../peers/calls/inspection.ts';
import type { ArchiveDeps } from './archive-deps.ts';

const OFFSETS_LIMIT = 'offsets.retention.minutes';
const LIMITS = ['log.retention.ms', 'log.retention.bytes', OFFSETS_LIMIT] as const;

/** The broker settings for the retention of records and committed offsets, by setting name. */
type Limits = ReadonlyMap<string, string>;

/** Returns this node's retention settings, or those of a live broker if this node is only a controller. */
export async function currentRetentionLimits({
  settings,
  image,
  brokerCalls,
}: ArchiveDeps): Promise<Limits> {
  const { current } = settings;
  const limits = new Map<string, string>(LIMITS.map((name) => [name, String(current[name])]));
  const id = brokersEligibleForNewReplicas(image())[0]?.id;
  if (id === undefined || current['process.roles'].includes('broker')) return limits;
  const all = await brokerCalls
    .sender(BROKER_SETTINGS_OVERVIEW_CALL)(id, id)
    .catch((error: unknown) => {
      throw archiveUnavailableError(
        `broker ${id} does not tell its settings: ${errorMessageOf(error)}`,
      );
    });
  for (const { name, value } of all) if (limits.has(name)) limits.set(name, value);
  return limits;
}

/** Returns the retention settings that would apply after restoring the backed-up metadata `source`. */
export const retentionLimitsAfterRestore = (
  own: Limits,
  image: ClusterImage,
  source: ClusterImage,
): Limits =>
  new Map(
    [...own].map(([name, value]) => [
      name,
      ofCluster(image).get(name) ?? ofCluster(source).get(name) ?? value,
    ]),
  );

/**
 * Keeps restored records from expiring early. If this cluster's default retention (`now`) is lower
 * than the backed-up cluster's (`atPoint`), sets the old value on each topic that uses the default.
 */
export function preserveRecordRetention(
  atPoint: Limits,
  restored: readonly LiveTopic[],
  now: Limits,
): { topics: LiveTopic[]; warnings: string[] } {
  const topics = restored.map((topic) => ({ ...topic, config: new Map(topic.config) }));
  const warnings: string[] = [];
  for (const setting of ['retention.ms', 'retention.bytes']) {
    const limit = `log.${setting}`;
    const before = atPoint.get(limit);
    const heirs = topics.filter(
      ({ config }) => !config.has(setting) && hasRetention(topicSettings(config)),
    );
    if (heirs.length === 0 || !isLower(now.get(limit), before)) continue;
    const names = heirs.map(({ name }) => `"${name}"`).join(', ');
    const lower = `this cluster's ${limit}=${now.get(limit)}`;
    if (before === undefined) {
      warnings.push(
        `the point does not say what ${limit} was, and ${lower} will delete the oldest records of ${names}: ` +
          `to keep them, set ${setting} on these topics before backup.restore.pause.ms ends`,
      );
    } else {
      for (const { config } of heirs) config.set(setting, before);
      warnings.push(
        `${setting}=${before} is set on ${names} as at the point, because ${lower} would keep less`,
      );
    }
  }
  return { topics, warnings };
}

/** Makes a restored cluster use the backup's `offsets.retention.minutes`, if its own default is shorter. */
export function preserveOffsetRetention(
  image: ClusterImage,
  source: ClusterImage,
  atPoint: Limits,
  now: Limits,
): { source: ClusterImage; warnings: string[] } {
  const before = atPoint.get(OFFSETS_LIMIT);
  if (!source.topicsByName.has(GROUPS_TOPIC) || !isLower(now.get(OFFSETS_LIMIT), before))
    return { source, warnings: [] };
  const lower = `this cluster's ${OFFSETS_LIMIT}=${now.get(OFFSETS_LIMIT)}`;
  // Leave `offsets.retention.minutes` unchanged and just warn, if the backup does not record its
  // old value, or if an operator has set it dynamically on this cluster.
  if (before === undefined || ofCluster(image).has(OFFSETS_LIMIT))
    return {
      source,
      warnings: [
        `the offsets of idle groups will expire by ${lower} (at the point: ${before ?? 'unknown'})`,
      ],
    };
  const kept = new Map(ofCluster(source)).set(OFFSETS_LIMIT, before);
  return {
    source: { ...source, brokerSettings: new Map(source.brokerSettings).set(ALL_BROKERS, kept) },
    warnings: [
      `${OFFSETS_LIMIT}=${before} is set on the cluster as at the point, because ${lower} would keep less`,
    ],
  };
}

const ofCluster = ({ brokerSettings }: ClusterImage): ReadonlyMap<string, string> =>
  brokerSettings.get(ALL_BROKERS) ?? new Map<string, string>();

/** Returns the default retention settings at the time of a backup. Old backups have only the dynamic settings. */
export const retentionLimitsAtBackup = (
  { retentionLimits }: RestorePointHead,
  source: ClusterImage,
): Limits => new Map([...ofCluster(source), ...retentionLimits]);

/** Whether the retention limit `one` is lower than `other`. A negative or missing value means unlimited. */
const isLower = (one = '-1', other = '-1'): boolean =>
  Number(one) >= 0 && (Number(other) < 0 || Number(one) < Number(other));
