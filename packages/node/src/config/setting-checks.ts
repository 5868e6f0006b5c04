/**
 * The checks that a change of dynamic broker settings must pass before it is committed. They throw
 * ApiErrors.
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { closestSpelling } from '@relevo/base/closest-spelling';
import type { AlterBrokerSettings } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { ALL_BROKERS } from '@relevo/controller/parts/broker-settings';
import type { BrokerSettingsState } from '@relevo/controller/parts/broker-settings';
import { validateTextLength } from '@relevo/controller/parts/limits';
import { PARTITIONS_PER_TOPIC_MAX } from '@relevo/controller/topics/topic-commands';
import { TOPIC_SETTING_NAMES } from '@relevo/controller/settings/topic-config';
import { DYNAMIC_SETTINGS, isDynamicSetting } from './dynamic-settings.ts';
import { securityConfigErrors } from './listener-security.ts';
import { CONFIG_KEYS, parseSetting } from './node-config.ts';
import type { NodeConfig } from './node-config.ts';
import { resolveNodeSettings } from './live-node-settings.ts';

/** Checks a setting's new dynamic value. Returns why it would break the running cluster, or false if it is safe. */
type Rule = (value: number, image: ClusterImage) => string | false;
type Rules = Readonly<Partial<Record<keyof NodeConfig, Rule>>>;

/**
 * Refuses a limit so low that it would lock all clients out. A restart would not help, because the
 * value is stored in the metadata.
 */
const lockout: Rule = (value) =>
  value < 10 && 'must be at least 10, or no client could change it again';
const retention: Rule = (value) =>
  value === 0 && 'would delete the records of all topics at once: use -1 for no limit';

const RULES: Rules = {
  'max.calls': lockout,
  'max.calls.per.connection': lockout,
  'log.retention.ms': retention,
  'num.partitions': (value) =>
    value > PARTITIONS_PER_TOPIC_MAX &&
    `must be at most ${PARTITIONS_PER_TOPIC_MAX}, the limit of a topic`,
  'default.replication.factor': (value, { brokers }) =>
    value > brokers.size &&
    `must be at most ${brokers.size}, the number of brokers, or topics could not be created`,
};

/**
 * Limits on dynamic settings that are stricter than Kafka's. For compatibility, they do not apply
 * to changes made through the Kafka protocol.
 */
const OWN_RULES: Rules = {
  'max.connections': lockout,
  'message.max.bytes': (value) =>
    value < 100 && 'must be at least 100 bytes, or hardly any record could be written',
  'log.retention.bytes': retention,
};

/**
 * Java's Long.MAX_VALUE, which means "no limit" in Kafka's settings, as MAX_SAFE_INTEGER does here.
 */
export const JAVA_LONG_MAX = '9223372036854775807';

export type BrokerSettingsEdit = Pick<AlterBrokerSettings, 'brokerId' | 'set' | 'unset'>;

/** Validates each setting in a change of broker settings. Returns the change with its values normalized. */
export function validateBrokerSettingsChange(
  { brokerId, set, unset }: BrokerSettingsEdit,
  image: ClusterImage,
): BrokerSettingsEdit {
  for (const name of unset) {
    if (set.has(name)) {
      throw new ApiError('INVALID_REQUEST', `${name} cannot be both set and unset in one request`);
    }
    // Validate the name only if the setting is not stored. A stored setting can always be removed,
    // even if this version of Relevo does not know it.
    if (image.brokerSettings.get(brokerId)?.has(name) !== true) changeableKey(name, brokerId);
  }
  const values = [...set].map(
    ([name, given]) => [name, storedValue(changeableKey(name, brokerId), given, image)] as const,
  );
  return { brokerId, set: new Map(values), unset };
}

/**
 * Checks new values of broker settings against Relevo's own rules, which are stricter than Kafka's.
 * Changes that arrive through the Kafka protocol skip this check.
 */
export function checkRelevoSettingRules(set: BrokerSettingsEdit['set'], image: ClusterImage): void {
  for (const [name, given] of set) {
    if (isDynamicSetting(name)) storedValue(name, given, image, OWN_RULES);
  }
}

/**
 * Throws if a change makes the settings of any node contradict each other. Every node is assumed to
 * have `configured`, the configuration of this node.
 */
export function checkNoSettingConflicts(
  configured: NodeConfig,
  before: BrokerSettingsState,
  after: BrokerSettingsState,
): void {
  // Refuse a change that makes the security settings contradict each other. Nodes cannot simply
  // ignore such values, as they do with other invalid settings, because that could turn off ACLs.
  const [was, is] = [before, after].map(
    (state) => securityConfigErrors(resolveNodeSettings(configured, state, ALL_BROKERS).config)[0],
  );
  if (is !== undefined && is !== was) throw new ApiError('INVALID_CONFIG', is);
  for (const id of new Set([ALL_BROKERS, ...after.brokerSettings.keys()])) {
    const known = new Set(resolveNodeSettings(configured, before, id).ignored.values());
    for (const mistake of resolveNodeSettings(configured, after, id).ignored.values()) {
      if (!known.has(mistake)) throw new ApiError('INVALID_CONFIG', `${mistake}: change both`);
    }
  }
}

export function checkSettingName(name: string): void {
  if (CONFIG_KEYS.includes(name)) return;
  const problem = validateTextLength('the name of a setting', name, 1);
  if (problem !== undefined) throw new ApiError('INVALID_CONFIG', problem);
  const guess = closestSpelling(name, CONFIG_KEYS);
  const hints = [
    guess === undefined ? '"relevo config get --all" lists the settings' : `did you mean ${guess}?`,
    ...(TOPIC_SETTING_NAMES.includes(name) ? ['(for one topic, use "relevo topic alter")'] : []),
  ];
  throw new ApiError('INVALID_CONFIG', `unknown broker setting "${name}": ${hints.join(' ')}`);
}

function changeableKey(name: string, owner: BrokerId): keyof NodeConfig {
  checkSettingName(name);
  if (!isDynamicSetting(name)) {
    throw new ApiError(
      'INVALID_REQUEST',
      `${name} needs a restart: change the configuration of the broker, and restart it`,
    );
  }
  if (owner === ALL_BROKERS || DYNAMIC_SETTINGS.get(name) === 'broker') return name;
  throw new ApiError(
    'INVALID_REQUEST',
    `${name} must be the same on all brokers: set it for the cluster, not for broker ${owner}`,
  );
}

function storedValue(
  key: keyof NodeConfig,
  given: string,
  image: ClusterImage,
  rules = RULES,
): string {
  const problem = validateTextLength(`the value of ${key}`, given.trim(), 1);
  if (problem !== undefined) throw new ApiError('INVALID_CONFIG', problem);
  const parsed = parseSetting(key, given === JAVA_LONG_MAX ? `${Number.MAX_SAFE_INTEGER}` : given);
  if ('mistake' in parsed) throw new ApiError('INVALID_CONFIG', parsed.mistake);
  const harm = rules[key]?.(Number(parsed.value), image) ?? false;
  if (harm === false) return String(parsed.value);
  throw new ApiError('INVALID_CONFIG', `${key} (${given}): ${harm}`);
}
