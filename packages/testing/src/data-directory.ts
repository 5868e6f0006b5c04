/**
 * Manages a test cluster's data directory. A temporary one is removed when the cluster stops or the
 * process ends. One that the user has chosen stays, with a file that saves the cluster's id and
 * ports, so that a later `startCluster` can continue with the data.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { listDataDirectory } from '@relevo/runtime/data-entries';
import { isIntegerInRange } from './options.ts';
import { removeDirectoryAfterExit } from './remove-after-exit.ts';

export interface TestClusterDataDirectory {
  readonly path: string;
  readonly clusterId: string;
  /** The gRPC ports of the brokers, one each. */
  readonly ports: readonly number[];
  /** The Kafka protocol ports of the brokers, one each. */
  readonly kafkaPorts: readonly number[];
  readonly httpPorts: readonly number[];
  /** The MQTT ports of the brokers, which are unused without the option `mqtt`. */
  readonly mqttPorts: readonly number[];
  /** How many of the brokers the cluster began with. */
  readonly founders: number;
  /** The ids of decommissioned brokers. */
  readonly removed: readonly number[];
  /** Records added or removed brokers, for a later cluster in the same directory. */
  with(
    change: Partial<
      Pick<TestClusterDataDirectory, 'ports' | 'kafkaPorts' | 'httpPorts' | 'mqttPorts' | 'removed'>
    >,
  ): TestClusterDataDirectory;
  /** Removes a temporary directory. Called once. */
  release(): Promise<void>;
}

export interface TestClusterDataDirectoryOptions {
  /** The user's directory; undefined: a temporary one. */
  readonly path: string | undefined;
  /** Free ports, one for each broker. */
  readonly ports: readonly number[];
  readonly kafkaPorts: readonly number[];
  readonly httpPorts: readonly number[];
  readonly mqttPorts: readonly number[];
  /** Whether to use the ports given here, even if an earlier cluster has saved its own in the directory. */
  readonly mustMove: boolean;
}

const DESCRIPTION = 'cluster.json';

const temporary = new Set<string>();
const removeAll = (): void => {
  for (const path of temporary) remove(path);
};
const remove = (path: string): void => rmSync(path, { recursive: true, force: true });

/** Throws if the user's directory cannot be used for this many brokers. */
export function openTestClusterDataDirectory(
  options: TestClusterDataDirectoryOptions,
): TestClusterDataDirectory {
  const { path, ports, kafkaPorts, httpPorts, mqttPorts } = options;
  if (path !== undefined) return keptDirectory(resolve(path), options);
  const made = mkdtempSync(join(tmpdir(), 'relevo-testing-'));
  if (temporary.size === 0) process.on('exit', removeAll);
  temporary.add(made);
  const cancel = removeDirectoryAfterExit(made);
  const description = {
    clusterId: newClusterId(),
    ports,
    kafkaPorts,
    httpPorts,
    mqttPorts,
    founders: ports.length,
    removed: [],
  };
  return described(made, description, async () => {
    remove(made);
    temporary.delete(made);
    if (temporary.size === 0) process.off('exit', removeAll);
    await cancel();
  });
}

function described(
  path: string,
  description: Required<Description>,
  release: TestClusterDataDirectory['release'],
): TestClusterDataDirectory {
  writeFileSync(join(path, DESCRIPTION), `${JSON.stringify(description)}\n`);
  return {
    path,
    ...description,
    with: (change) => described(path, { ...description, ...change }, release),
    release,
  };
}

/** Each cluster gets a random id, so that a broker that reaches another cluster's port is refused. */
const newClusterId = (): string => `testing-${randomBytes(9).toString('base64url')}`;

interface Description {
  readonly clusterId: string;
  /**
   * The gRPC ports. They are reused because a broker with the same address rejoins at once, whereas
   * one with a new address must wait for its last session to expire.
   */
  readonly ports: readonly number[];
  /** The brokers' Kafka protocol ports. Missing if an earlier release wrote this file. */
  readonly kafkaPorts?: readonly number[];
  /** The brokers' HTTP ports. Missing if an earlier release wrote this file. */
  readonly httpPorts?: readonly number[];
  /** The brokers' MQTT ports. Missing if an earlier release wrote this file. */
  readonly mqttPorts?: readonly number[];
  /** The number of brokers that the cluster began with. Missing if an earlier release wrote this file. */
  readonly founders?: number;
  readonly removed?: readonly number[];
}

function keptDirectory(
  path: string,
  { ports, kafkaPorts, httpPorts, mqttPorts, mustMove }: TestClusterDataDirectoryOptions,
): TestClusterDataDirectory {
  const file = join(path, DESCRIPTION);
  const found = existsSync(file) ? readDescription(file) : undefined;
  if (found === undefined) {
    mkdirSync(path, { recursive: true });
    if (listDataDirectory(path).length > 0) {
      throw new Error(
        `${path} is not empty, and has no cluster of startCluster: use a new or empty directory`,
      );
    }
  } else if (found.ports.length !== ports.length) {
    const count = found.ports.length;
    throw new Error(
      `the cluster in ${path} has ${count} brokers, not ${ports.length}: use brokers: ${count}, ` +
        'or another directory',
    );
  }
  const kept = mustMove ? undefined : found;
  const description = {
    clusterId: found?.clusterId ?? newClusterId(),
    ports: kept?.ports ?? ports,
    kafkaPorts: kept?.kafkaPorts ?? kafkaPorts,
    httpPorts: kept?.httpPorts ?? httpPorts,
    mqttPorts: kept?.mqttPorts ?? mqttPorts,
    founders: found?.founders ?? ports.length,
    removed: found?.removed ?? [],
  };
  return described(path, description, () => Promise.resolve());
}

function readDescription(file: string): Description {
  let why = 'it does not have the id and the ports of a cluster';
  try {
    const read: unknown = JSON.parse(readFileSync(file, 'utf8'));
    if (typeof read === 'object' && read !== null && 'clusterId' in read && 'ports' in read) {
      const { clusterId, ports } = read;
      const kafkaPorts = 'kafkaPorts' in read ? read.kafkaPorts : undefined;
      const httpPorts = 'httpPorts' in read ? read.httpPorts : undefined;
      const mqttPorts = 'mqttPorts' in read ? read.mqttPorts : undefined;
      if (typeof clusterId === 'string' && arePorts(ports)) {
        const isComplete = (others: unknown): others is readonly number[] =>
          arePorts(others) && others.length === ports.length;
        const founders = 'founders' in read ? Number(read.founders) : ports.length;
        const removed =
          'removed' in read && Array.isArray(read.removed) ? read.removed.map(Number) : [];
        return {
          clusterId,
          ports,
          founders,
          removed,
          ...(isComplete(kafkaPorts) && { kafkaPorts }),
          ...(isComplete(httpPorts) && { httpPorts }),
          ...(isComplete(mqttPorts) && { mqttPorts }),
        };
      }
    }
  } catch (error) {
    why = errorMessageOf(error);
  }
  throw new Error(`${file} cannot be used (${why}): restore it, or use another directory`);
}

const arePorts = (value: unknown): value is readonly number[] =>
  Array.isArray(value) && value.every((port) => isIntegerInRange(port, 1, 65_535));
