/**
 * Feature levels (KIP-584). A feature is something that all nodes must understand before any of them uses it: a new kind
 * of metadata record, a new internal message. Every node supports a range of levels for each feature. The controller
 * finalizes a level when all nodes support it, so a rolling upgrade needs no extra step. Levels never fall: afterwards, a
 * node that does not support them refuses to start.
 *
 * Level 0 means that the cluster does not use the feature.
 */

/** The finalized levels, by feature. A missing feature has level 0. */
export type FeatureLevels = ReadonlyMap<string, number>;

/** The levels of a feature that a node can work with; both limits are included. */
export interface FeatureLevelRange {
  readonly min: number;
  readonly max: number;
}

/** What a node supports, by feature. A missing feature is only supported at level 0. */
export type SupportedFeatures = ReadonlyMap<string, FeatureLevelRange>;

/**
 * The format of the metadata log, and the messages between nodes.
 *
 * - 0 to 21: versions before 0.5. Their data still opens.
 * - 22: version 0.5.
 * - 23: unfinished work is kept: lasting offsets of groups, exact states of failed and deleted jobs,
 *   and retention that counts from a record's arrival; `folderTenure` records; subnets in
 *   ACLs; `endedSession` records.
 */
export const METADATA_VERSION = 'metadata.version';

/**
 * No broker serves below this level, so no code asks for a lower one. A controller raises older
 * metadata to it when it becomes active, which needs a full stop of the older nodes.
 */
export const OLDEST_RUNNING_LEVEL = 22;

/** From this feature level on, brokers store and report what keeps the unfinished work of groups and queues. */
export const KEPT_WORK_LEVEL = 23;

/** From this feature level on, all brokers enforce subnets in ACLs, and refuse tokens that were logged out. */
export const SUBNETS_AND_LOG_OUTS_LEVEL = 23;

/** From this feature level on, all brokers know the versions of requests that Kafka 4.4 has added. */
export const KAFKA_4_4_LEVEL = 23;

/** Whether the cluster writes a history into its folder in the object store, which needs `folderTenure` records. */
export const supportsFolderHistory = ({
  features,
}: {
  readonly features: FeatureLevels;
}): boolean => finalizedFeatureLevel(features, METADATA_VERSION) >= KEPT_WORK_LEVEL;

/** The range of levels that this version of Relevo supports for each feature. */
export const SUPPORTED_FEATURES: SupportedFeatures = new Map([
  [METADATA_VERSION, { min: OLDEST_RUNNING_LEVEL, max: 23 }],
]);

export const finalizedFeatureLevel = (levels: FeatureLevels, feature: string): number =>
  levels.get(feature) ?? 0;

/** The highest supported level of each feature. */
export const highestFeatureLevels = (supported: SupportedFeatures): FeatureLevels =>
  new Map([...supported].map(([name, { max }]) => [name, max]));

/** The highest level of each feature that all the given nodes support. */
export function commonFeatureLevels(all: readonly SupportedFeatures[]): FeatureLevels {
  const [first, ...others] = all;
  const levels = new Map(highestFeatureLevels(first ?? new Map<string, FeatureLevelRange>()));
  for (const other of others) {
    for (const [name, level] of levels) {
      levels.set(name, Math.min(level, other.get(name)?.max ?? 0));
    }
  }
  return levels;
}

/**
 * Returns a message that names a feature level of the cluster that a node does not support, or
 * undefined if the node supports all `levels`.
 */
export function unsupportedFeatureMessage(
  levels: FeatureLevels,
  supported: SupportedFeatures,
): string | undefined {
  for (const [name, level] of levels) {
    const { min, max } = supported.get(name) ?? { min: 0, max: 0 };
    if (level < min || level > max) {
      const range = max === 0 ? 'does not support it' : `supports ${min} to ${max}`;
      return `the cluster uses ${name} ${level}, and this node ${range}`;
    }
  }
  return undefined;
}

export const UNSUPPORTED_FEATURE_UPGRADE_HINT =
  'start the version of Relevo that the other nodes run, and remove metadata.version.max if it is set';
