/** The options of `startCluster`, and their checks. */
import { inspect } from 'node:util';
import { closestSpelling } from '@relevo/base/closest-spelling';
import type { Logger } from '@relevo/base/ports';

export const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'silent'] as const;

/** Settings of brokers under their names in a configuration file, for example `num.partitions`. */
export type BrokerSettings = Readonly<Record<string, string | number | boolean>>;

export interface ClusterOptions {
  /** The broker count, 1 to 9. Below three, only broker 1 is a controller. Default: 3, or `zones` if that is more. */
  readonly brokers?: number;
  /**
   * The number of zones, named a, b, c and so on. Brokers are assigned to them round-robin.
   * Consumers with a `rack` read from a replica in that zone. Default: no zones.
   */
  readonly zones?: number;
  /**
   * Whether clients need TLS, a login and rights. `cluster.credentials` has those of the admin.
   * Default: false.
   */
  readonly secure?: boolean;
  /** Whether the brokers serve MQTT, at `cluster.mqttUrls`. Default: false. */
  readonly mqtt?: boolean;
  /** Settings for all brokers. Default: those in the README of this package. */
  readonly settings?: BrokerSettings;
  /**
   * Where the data is kept after `stop`. Another cluster can start with it later. Default: a
   * temporary directory, which is removed.
   */
  readonly directory?: string;
  /**
   * Whether brokers wait for the disk (fsync) before they acknowledge, as in production. Without
   * it, records still survive `kill`, but not a power failure. Default: false.
   */
  readonly flush?: boolean;
  /** The level of the brokers' log on stderr. Default: silent. */
  readonly logLevel?: (typeof LOG_LEVELS)[number];
  /** Gets the log lines of all brokers, instead of stderr. The field `node` is the broker's id. */
  readonly logger?: Logger;
  /** How long the start of the cluster or of a broker may take, ms. Default: 30,000. */
  readonly startTimeoutMs?: number;
}

export interface ValidatedTestClusterOptions {
  readonly brokers: number;
  readonly zones: number | undefined;
  readonly secure: boolean;
  readonly mqtt: boolean;
  readonly settings: BrokerSettings;
  readonly directory: string | undefined;
  readonly flush: boolean;
  readonly logLevel: (typeof LOG_LEVELS)[number];
  readonly logger: Logger | undefined;
  readonly startTimeoutMs: number;
}

export const TEST_CLUSTER_BROKERS_MAX = 9;
const DAY_MS = 86_400_000;
const LOGGER_METHODS = ['debug', 'info', 'warn', 'error', 'child'] as const;

const NAMES: Readonly<Record<keyof ClusterOptions, true>> = {
  brokers: true,
  zones: true,
  secure: true,
  mqtt: true,
  settings: true,
  directory: true,
  flush: true,
  logLevel: true,
  logger: true,
  startTimeoutMs: true,
};

/** Validates the options and fills in the defaults. Throws a TypeError that says what is allowed. */
export function validateTestClusterOptions(options: ClusterOptions): ValidatedTestClusterOptions {
  if (!isPlainObject(options))
    throw invalidOptionError('the argument of startCluster', 'an object', options);
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(NAMES, name)) throw unknownName(name);
  }
  const {
    zones,
    brokers = Math.max(3, zones ?? 0),
    secure = false,
    mqtt = false,
    settings = {},
    directory,
    flush = false,
    logLevel = 'silent',
    logger,
    startTimeoutMs = 30_000,
  } = options;
  if (zones !== undefined && !isIntegerInRange(zones, 2, TEST_CLUSTER_BROKERS_MAX)) {
    throw invalidOptionError(
      'zones',
      `a whole number from 2 to ${TEST_CLUSTER_BROKERS_MAX}`,
      zones,
    );
  }
  if (!isIntegerInRange(brokers, zones ?? 1, TEST_CLUSTER_BROKERS_MAX)) {
    throw invalidOptionError(
      'brokers',
      `a whole number from ${zones ?? 1} to ${TEST_CLUSTER_BROKERS_MAX}`,
      brokers,
    );
  }
  if (typeof secure !== 'boolean') throw invalidOptionError('secure', 'true or false', secure);
  if (typeof mqtt !== 'boolean') throw invalidOptionError('mqtt', 'true or false', mqtt);
  if (!isPlainObject(settings)) {
    throw invalidOptionError('settings', "an object such as { 'num.partitions': 6 }", settings);
  }
  if (directory !== undefined && (typeof directory !== 'string' || directory === '')) {
    throw invalidOptionError('directory', 'the path of a directory', directory);
  }
  if (typeof flush !== 'boolean') throw invalidOptionError('flush', 'true or false', flush);
  if (!LOG_LEVELS.includes(logLevel)) {
    throw invalidOptionError('logLevel', `one of ${LOG_LEVELS.join(', ')}`, logLevel);
  }
  if (logger !== undefined && !LOGGER_METHODS.every((name) => isMethodOf(logger, name))) {
    throw invalidOptionError(
      'logger',
      `an object with the methods ${LOGGER_METHODS.join(', ')}`,
      logger,
    );
  }
  if (!isIntegerInRange(startTimeoutMs, 1, DAY_MS)) {
    throw invalidOptionError(
      'startTimeoutMs',
      `a whole number from 1 to ${DAY_MS}`,
      startTimeoutMs,
    );
  }
  return {
    brokers,
    zones,
    secure,
    mqtt,
    settings,
    directory,
    flush,
    logLevel,
    logger,
    startTimeoutMs,
  };
}

export const isIntegerInRange = (value: unknown, min: number, max: number): boolean =>
  typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max;

const isPlainObject = (value: unknown): boolean =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const isMethodOf = (value: object, name: string): boolean =>
  typeof value === 'object' && value !== null && typeof Reflect.get(value, name) === 'function';

export const invalidOptionError = (name: string, right: string, value: unknown): TypeError =>
  new TypeError(
    `${name} must be ${right}, not ${inspect(value, { depth: 0, breakLength: Infinity })}`,
  );

function unknownName(name: string): TypeError {
  const known = Object.keys(NAMES);
  const near = closestSpelling(name, known);
  const meant = near === undefined ? '' : `: did you mean "${near}"?`;
  // A name with a dot is probably a broker setting, which belongs in `settings`.
  const place = name.includes('.') ? `: put it into settings: { '${name}': … }` : meant;
  return new TypeError(
    `startCluster has no option "${name}"${place} (valid names: ${known.join(', ')})`,
  );
}
