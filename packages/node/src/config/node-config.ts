/**
 * A node's configuration. Sources, lowest priority first: defaults, the YAML file, `RELEVO_…`
 * environment variables (`.` becomes `_`), flags. Keys have Kafka's names if the meaning is
 * Kafka's. Nested YAML is flattened with dots, so `log: { dir: x }` and `log.dir: x` are the same.
 */
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { parseHostPort } from '@relevo/base/host-port';
import { scaledMemoryBudget } from '@relevo/base/memory-share';
import { closestSpelling } from '@relevo/base/closest-spelling';
import { z } from 'zod';
import { CLIENT_PROTOCOLS } from './client-protocols.ts';
import { erasureConfigErrors } from './erasure-limits.ts';
import { exposureErrors } from './exposure-rules.ts';
import { groupConfigErrors } from './group-config.ts';
import { securityConfigErrors } from './listener-security.ts';
import { REDACTED_VALUE, SECRET_SETTINGS } from './security-config.ts';
import { namedAddressesSchema } from './listener-addresses.ts';
import {
  advertisedAddresses,
  interNodeListenerNames,
  interBrokerListener,
  listenerConfigErrors,
} from './listener-rules.ts';
import { isKubernetesServiceVariable } from './service-links.ts';
import { NODE_SETTING_TABLE } from './setting-table.ts';
import { settingSchemas } from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

/**
 * The configuration cannot be used. The message lists one mistake per line, each with the key and
 * what to set it to.
 */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
}

const shape = settingSchemas(NODE_SETTING_TABLE);
const schema: z.ZodType<Settings> = z.object(shape);
const joinerSchema: z.ZodType<Settings> = z.object({
  ...shape,
  'controller.quorum.voters': shape['controller.quorum.voters'].default([]),
});

export interface Voter {
  readonly id: number;
  readonly address: string;
}

/**
 * A node's settings, under their keys in the configuration file. Durations are in ms, sizes in
 * bytes.
 */
export type NodeConfig = Omit<Settings, Derived> & {
  readonly [Key in Derived]: NonNullable<Settings[Key]>;
};

/** The settings whose defaults `withDerived` computes from other settings. */
type Derived =
  | 'advertised.grpc'
  | 'inter.broker.listener.name'
  | 'cluster.listener.names'
  | 'cluster.auth.required';
type Settings = SettingValues<typeof NODE_SETTING_TABLE>;

/** The definitions of all settings, typed so that any string can be used as the key. */
export const SETTING_DEFINITIONS: SettingDefinitions = NODE_SETTING_TABLE;
export const CONFIG_KEYS: readonly string[] = Object.keys(NODE_SETTING_TABLE);

export const environmentVariableOf = (key: string): string =>
  `RELEVO_${key.toUpperCase().replaceAll('.', '_')}`;

/** Environment variables that Relevo reads, but that are not settings of a node. */
const OTHER_VARIABLES = new Set([
  'RELEVO_BOOTSTRAP',
  'RELEVO_BROKERS',
  'RELEVO_CONFIG',
  'RELEVO_CONNECT_HTTP',
  'RELEVO_IMAGE',
  'RELEVO_PROFILE',
  'RELEVO_REWRITE',
  // The `relevo` CLI's login variables, such as RELEVO_USER. A broker's container may have them
  // too.
  ...[
    'TLS',
    'CA',
    'CERT',
    'KEY',
    'USER',
    'PASSWORD',
    'PASSWORD_FILE',
    'TOKEN',
    'TOKEN_FILE',
    'MECHANISM',
  ].map(environmentVariableOf),
]);

export interface ConfigSources {
  /** The parsed YAML. */
  readonly file?: unknown;
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Settings from the command line, with the same keys as in the configuration file. */
  readonly flags?: Readonly<Record<string, string>>;
  /** The name of the configuration file, for error messages. */
  readonly fileName?: string;
  /** The memory that the process may use, which the defaults of its budgets follow. Default: no limit. */
  readonly memoryBytes?: number;
}

/** Merges the sources and checks all values; throws a ConfigError with all mistakes. */
export function resolveConfig(sources: ConfigSources): NodeConfig {
  const where = sources.fileName ?? 'the configuration';
  const mistakes: string[] = [];
  const merged: Record<string, unknown> = {};
  const take = (key: string, value: unknown, name: string): void => {
    if (isEmpty(value)) mistakes.push(`${name} is empty: give it a value, or leave it out`);
    else merged[key] = value;
  };
  for (const [key, value] of flatten(sources.file, where)) {
    if (CONFIG_KEYS.includes(key)) take(key, value, key);
    else mistakes.push(unknownKey(key, CONFIG_KEYS, where));
  }
  const variables = new Map(CONFIG_KEYS.map((key) => [environmentVariableOf(key), key]));
  for (const [name, value] of Object.entries(sources.environment ?? {})) {
    if (!name.startsWith('RELEVO_') || OTHER_VARIABLES.has(name) || value === undefined) continue;
    const key = variables.get(name);
    if (key === undefined && isKubernetesServiceVariable(name, value)) continue;
    if (key !== undefined) take(key, value, name);
    else mistakes.push(unknownKey(name, variables.keys(), 'the environment'));
  }
  for (const [key, value] of Object.entries(sources.flags ?? {})) {
    if (CONFIG_KEYS.includes(key)) take(key, value, `--set ${key}`);
    else mistakes.push(unknownKey(key, CONFIG_KEYS, 'the flags'));
  }
  const parser = 'controller.quorum.bootstrap.servers' in merged ? joinerSchema : schema;
  const parsed = parser.safeParse({
    ...distantTimeouts(merged),
    ...budgetsWithin(sources.memoryBytes ?? Infinity),
    ...merged,
    ...sharedAddress(merged),
  });
  if (!parsed.success) mistakes.push(...wrongValues(parsed.error.issues, merged));
  if (mistakes.length === 0 && parsed.success)
    mistakes.push(...conflictingSettingErrors(parsed.data));
  const config =
    mistakes.length === 0 && parsed.success ? withDerived(parsed.data, merged) : undefined;
  if (config !== undefined) mistakes.push(...securityConfigErrors(config));
  if (config !== undefined && mistakes.length === 0)
    mistakes.push(...exposureErrors(config, merged));
  if (mistakes.length > 0 || config === undefined) {
    const lines = mistakes.map((mistake) => `\n  - ${mistake}`).join('');
    const nothing = sources.file === undefined && Object.keys(merged).length === 0;
    throw new ConfigError(
      `${nothing ? 'nothing is configured' : `${where} cannot be used`}:${lines}` +
        (sources.file === undefined ? SOURCES_HINT : ''),
    );
  }
  return config;
}

function withDerived(settings: Settings, given: Readonly<Record<string, unknown>>): NodeConfig {
  return {
    ...settings,
    // Producer state can normally be evicted before it expires. Prevent that if the user has set
    // `producer.id.expiration.ms`, and so expects duplicates to be detected for that long.
    ...(given['producer.id.expiration.ms'] !== undefined && {
      'producer.id.min.age.ms': settings['producer.id.expiration.ms'],
    }),
    'advertised.grpc': advertisedAddresses(settings),
    'inter.broker.listener.name': interBrokerListener(settings),
    'cluster.listener.names':
      settings['cluster.listener.names'] ?? interNodeListenerNames(settings),
    'cluster.auth.required':
      settings['cluster.secret.file'] !== '' && (settings['cluster.auth.required'] ?? true),
  };
}

/**
 * Parses the text `given` as a value of the setting `key`. If it is invalid, returns a message that
 * says what is valid.
 */
export function parseSetting(
  key: keyof NodeConfig,
  given: string,
): { readonly value: unknown } | { readonly mistake: string } {
  const parsed = shape[key].safeParse(given);
  if (parsed.success) return { value: parsed.data };
  return {
    mistake: [
      ...wrongValues(
        parsed.error.issues.map(({ message }) => ({ path: [key], message })),
        { [key]: given },
      ),
    ].join('; '),
  };
}

/**
 * Returns the defaults of the timeouts that grow with `cluster.round.trip.ms`. An invalid round
 * trip counts as 0 here; the caller reports it.
 */
function distantTimeouts(given: Readonly<Record<string, unknown>>): Partial<NodeConfig> {
  const roundTripMs = shape['cluster.round.trip.ms'].safeParse(given['cluster.round.trip.ms']).data;
  const extraMs = timeoutPlusConnectLatency({ roundTripMs: roundTripMs ?? 0 }, 0);
  const longer = (key: keyof NodeConfig, byMs: number): Partial<NodeConfig> => ({
    [key]: Number(NODE_SETTING_TABLE[key].schema.parse(undefined)) + byMs,
  });
  return {
    ...longer('controller.quorum.election.timeout.ms', extraMs),
    // A broker waits a third of the session timeout for a controller's answer. To lengthen that
    // wait by the added network latency, the session timeout must grow by three times as much.
    ...longer('broker.session.timeout.ms', 3 * extraMs),
    ...longer('replica.lag.time.max.ms', 3 * extraMs),
    ...longer('controlled.shutdown.timeout.ms', 3 * extraMs),
  };
}

/** The settings that limit a use of memory, and whose defaults shrink in a small container. */
const MEMORY_BUDGETS = [
  'fetch.memory.max.bytes',
  'archive.cache.bytes',
  'log.cleaner.dedupe.buffer.size',
  'log.young.bytes.max',
] as const;

const budgetsWithin = (memoryBytes: number): Partial<NodeConfig> =>
  Object.fromEntries(
    MEMORY_BUDGETS.map((key) => [
      key,
      scaledMemoryBudget(memoryBytes, NODE_SETTING_TABLE[key].schema.parse(undefined)),
    ]),
  );

/**
 * Expands `listener.any`, one address for all protocols, into each protocol's listener setting.
 * Returns nothing for an invalid address, so that the error is not repeated for every protocol.
 */
function sharedAddress(
  given: Readonly<Record<string, unknown>>,
): Readonly<Record<string, unknown>> {
  const any = given['listener.any'];
  if (typeof any !== 'string' || parseHostPort(any) === undefined) return {};
  const others = CLIENT_PROTOCOLS.flatMap(({ listenerKey, isOptIn }) =>
    isOptIn === true && !namedAddressesSchema.safeParse(given[listenerKey]).success
      ? []
      : listenerKey,
  );
  return Object.fromEntries(['listener.grpc', 'listener.http', ...others].map((key) => [key, any]));
}

/** Whether a setting's value is blank, as when a Docker Compose file substitutes an undefined variable. */
const isEmpty = (value: unknown): boolean =>
  value === null || (typeof value === 'string' && value.trim() === '');

const SOURCES_HINT =
  '\nSettings come from --config FILE (or the file that RELEVO_CONFIG names), from RELEVO_… variables ' +
  '(RELEVO_CLUSTER_ID for cluster.id) and from --set KEY=VALUE; later ones override earlier ones.';

/**
 * Returns a message for each invalid or missing setting, without duplicates, in the order of the
 * keys.
 */
function wrongValues(
  issues: readonly { readonly path: readonly PropertyKey[]; readonly message: string }[],
  given: Readonly<Record<string, unknown>>,
): ReadonlySet<string> {
  const found = new Set<string>();
  for (const { path, message } of issues) {
    const key = String(path[0]);
    const value = given[key];
    const hasLogin =
      typeof value === 'string' && /^\s*(s3|azure|https?):\/\/.*@|\b(sig|AccountKey)=/i.test(value);
    found.add(
      value === undefined
        ? `${key} is not set: set it to ${SETTING_DEFINITIONS[key]?.ifMissing}`
        : `${key} (${SECRET_SETTINGS.has(key) || hasLogin ? REDACTED_VALUE : JSON.stringify(value)}): ${message}`,
    );
  }
  return found;
}

function unknownKey(key: string, known: Iterable<string>, where: string): string {
  const guess = closestSpelling(key, known);
  return `${key}: no such setting in ${where}${guess === undefined ? '' : ` (did you mean ${guess}?)`}`;
}

/** Returns an error message for each combination of settings that contradict each other. */
export function conflictingSettingErrors(settings: Settings): string[] {
  const found: string[] = [];
  const ids = settings['controller.quorum.voters'].map((voter) => voter.id);
  if (new Set(ids).size !== ids.length) {
    found.push('controller.quorum.voters: duplicate node id');
  }
  if (settings['broker.heartbeat.interval.ms'] * 3 > settings['broker.session.timeout.ms']) {
    found.push(
      'broker.session.timeout.ms must be at least three times broker.heartbeat.interval.ms',
    );
  }
  const demanded = settings['cluster.auth.required'] ?? false;
  if (demanded !== false && settings['cluster.secret.file'] === '') {
    found.push(
      `cluster.auth.required is ${demanded}, but cluster.secret.file is not set: set it to a file with the ` +
        'secret that all nodes share (`relevo secret create FILE` creates one)',
    );
  }
  return [
    ...found,
    ...erasureConfigErrors(settings['erasure.deadline.ms']),
    ...groupConfigErrors(settings),
    ...CLIENT_PROTOCOLS.flatMap(({ mistakes }) => mistakes(settings)),
    ...listenerConfigErrors(settings),
  ];
}

/** The leaves of nested maps, with their keys joined by dots. */
function flatten(value: unknown, where: string, prefix = ''): [string, unknown][] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object' || Array.isArray(value)) {
    throw new ConfigError(`${where} must be a map of settings, one "key: value" per line`);
  }
  return Object.entries(value).flatMap(([name, inner]: [string, unknown]): [string, unknown][] => {
    const key = prefix === '' ? name : `${prefix}.${name}`;
    const nested = typeof inner === 'object' && inner !== null && !Array.isArray(inner);
    return nested ? flatten(inner, where, key) : [[key, inner]];
  });
}

/** The address at which the other nodes reach this one. */
export const ownAddressOf = (config: NodeConfig): string =>
  config['advertised.grpc'].find(
    ({ listener }) => listener === config['inter.broker.listener.name'],
  )?.address ?? '';
