/**
 * The files in the data directory of `relevo start`:
 *
 *     cluster.json      cluster id, number of brokers, first port
 *     broker-N.yaml     configuration of broker N; written once, then left to the user; paths are relative
 *                       to the file, so that the directory can be moved and copied
 *     cluster-secret    authenticates the brokers to each other; readable only by the owner
 *     broker-N.log      log output of broker N
 *     broker-N/         data of broker N
 *     running.pid       process id of the `relevo start` that runs the cluster
 */
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { uuidFromBytes } from '@relevo/base/ids';
import { savedText } from '@relevo/base/saved-text';
import { CLIENT_PROTOCOLS } from '@relevo/server/config/client-protocols';
import type { ClientProtocol } from '@relevo/server/config/client-protocols';
import { readConfig } from '@relevo/server/config/config-file';
import { ConfigError } from '@relevo/server/config/node-config';
import { CommandError, EXIT, usageError } from '../exit-codes.ts';
import { makeSecretFile } from './secret-file.ts';

export const BROKERS_DEFAULT = 3;
export const BROKERS_MAX = 32;
/**
 * gRPC port of the first broker. Kafka clients use the port before it, HTTP the one after it; each further
 * broker's ports are 10 higher.
 */
export const PORT_DEFAULT = 9093;
const PORTS_APART = 10;
const VOTERS_MAX = 3;
const HOST = '127.0.0.1';
const LOG_BYTES_KEPT = 16 * 1024 * 1024;

export interface LocalBroker {
  readonly id: number;
  readonly grpc: string;
  readonly http: string;
  /** The address for each other protocol that has a listener in its configuration. */
  readonly protocols: ReadonlyMap<ClientProtocol, string>;
  readonly configFile: string;
  readonly logFile: string;
}

export interface LocalCluster {
  readonly directory: string;
  readonly clusterId: string;
  readonly port: number;
  readonly brokers: readonly LocalBroker[];
}

export interface LayoutOptions {
  readonly directory: string;
  /** Undefined: as in the directory, else the default. */
  readonly brokers?: number | undefined;
  readonly port?: number | undefined;
  /** Delete the contents of the directory first. */
  readonly fresh: boolean;
}

interface Description {
  readonly clusterId: string;
  readonly brokers: number;
  readonly port: number;
}

/** A cluster as it exists, or as writeLayout will create it. */
export interface PlannedCluster extends LocalCluster {
  /** Whether the directory contains no cluster yet, or will be wiped. */
  readonly isNew: boolean;
}

/** Plans a start, or throws if it is not possible. Changes nothing. */
export function planLayout(options: LayoutOptions): PlannedCluster {
  const directory = resolve(options.directory);
  refuseForeign(directory);
  refuseRunning(directory);
  const found = options.fresh ? undefined : foundDescription(directory, options);
  const { clusterId, brokers: size, port } = found ?? newDescription(options);
  const brokers = Array.from({ length: size }, (_, index): LocalBroker => {
    const grpcPort = port + index * PORTS_APART;
    const id = index + 1;
    const configFile = join(directory, `broker-${id}.yaml`);
    const isWritten = found !== undefined && existsSync(configFile);
    return {
      id,
      grpc: `${HOST}:${grpcPort}`,
      http: `${HOST}:${grpcPort + 1}`,
      protocols: isWritten ? protocolsIn(configFile) : defaultProtocols(grpcPort),
      configFile,
      logFile: join(directory, `broker-${id}.log`),
    };
  });
  return { directory, brokers, clusterId, port, isNew: found === undefined };
}

const defaultProtocols = (grpcPort: number): LocalBroker['protocols'] =>
  new Map(CLIENT_PROTOCOLS.map((one) => [one, `${HOST}:${grpcPort + one.localPortOffset}`]));

function protocolsIn(configFile: string): LocalBroker['protocols'] {
  try {
    const config = readConfig(configFile, {});
    const addresses = new Map<ClientProtocol, string>();
    for (const protocol of CLIENT_PROTOCOLS) {
      const [first] = config[protocol.listenerKey];
      if (first !== undefined) addresses.set(protocol, first.address);
    }
    return addresses;
  } catch (error) {
    // The start reports it.
    if (error instanceof ConfigError) return new Map();
    throw error;
  }
}

/**
 * Throws if a broker's data directory is outside the cluster's directory. This happens when a cluster was
 * moved or copied and its configuration still has the old path. Changes nothing.
 */
export function refuseDataElsewhere(
  cluster: PlannedCluster,
  environment: Readonly<Record<string, string | undefined>>,
): void {
  if (cluster.isNew) return;
  if (environment['RELEVO_LOG_DIR'] !== undefined) {
    throw new CommandError(
      'RELEVO_LOG_DIR is set and would be used as the data directory of every broker; unset it',
      EXIT.configuration,
    );
  }
  for (const { id, configFile } of cluster.brokers) {
    if (!existsSync(configFile)) continue;
    const directory = dataDirectoryOf(configFile, environment);
    if (isWithin(cluster.directory, directory)) continue;
    throw new CommandError(
      `log.dir in ${configFile} is ${directory}, which is outside ${cluster.directory}: to use the data next ` +
        `to the file, set log.dir to broker-${id}, and likewise for the other brokers; to run the cluster at the ` +
        `old location, use --data ${dirname(directory)}`,
      EXIT.configuration,
    );
  }
}

function dataDirectoryOf(
  configFile: string,
  environment: Readonly<Record<string, string | undefined>>,
): string {
  try {
    return readConfig(configFile, { environment })['log.dir'];
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new CommandError(error.message, EXIT.configuration, { cause: error });
  }
}

/** Compares real paths, with symbolic links resolved. */
function isWithin(directory: string, path: string): boolean {
  const steps = relative(realPath(directory), realPath(path));
  return steps !== '' && !steps.startsWith('..') && !isAbsolute(steps);
}

/** Also works for a path that does not exist yet. */
const realPath = (path: string): string =>
  existsSync(path) ? realpathSync(path) : join(realPath(dirname(path)), basename(path));

/** Creates the missing files of the cluster; a new cluster starts with an empty directory. */
export function writeLayout(cluster: PlannedCluster): void {
  const { directory, brokers, clusterId, port, isNew } = cluster;
  if (isNew) empty(directory);
  mkdirSync(directory, { recursive: true });
  if (isNew) {
    const made: Description = { clusterId, brokers: brokers.length, port };
    makeSecretFile(join(directory, SECRET_FILE));
    writeFileSync(descriptionFile(directory), `${JSON.stringify(made, null, 2)}\n`);
  }
  for (const broker of brokers) {
    if (!existsSync(broker.configFile))
      writeFileSync(broker.configFile, configText(cluster, broker));
    keepLogShort(broker.logFile);
  }
  writeFileSync(pidFile(directory), `${process.pid}\n`);
}

export const releaseLayout = (cluster: LocalCluster): void =>
  rmSync(pidFile(cluster.directory), { force: true });

const SECRET_FILE = 'cluster-secret';
const descriptionFile = (directory: string): string => join(directory, 'cluster.json');
const pidFile = (directory: string): string => join(directory, 'running.pid');

const newDescription = (options: LayoutOptions): Description => ({
  clusterId: uuidFromBytes(randomBytes(16)),
  brokers: options.brokers ?? BROKERS_DEFAULT,
  port: options.port ?? PORT_DEFAULT,
});

function foundDescription(directory: string, options: LayoutOptions): Description | undefined {
  const path = descriptionFile(directory);
  if (!existsSync(path)) return undefined;
  const found = readDescription(path);
  for (const key of ['brokers', 'port'] as const) {
    const wanted = options[key];
    if (wanted !== undefined && wanted !== found[key]) {
      throw usageError(
        `the cluster in ${directory} was created with --${key} ${found[key]}, not ${wanted}; omit the ` +
          'option, choose another directory with --data, or delete this cluster with --fresh',
      );
    }
  }
  return found;
}

function readDescription(path: string): Description {
  try {
    const read: unknown = JSON.parse(savedText(readFileSync(path)));
    if (isDescription(read)) return read;
  } catch {
    // Reported below, like valid JSON with the wrong content.
  }
  throw new CommandError(
    `${path} does not describe a cluster; restore {"clusterId": …, "brokers": …, "port": …} from the ` +
      'values in the broker-*.yaml files next to it, or wipe the directory with --fresh',
    EXIT.configuration,
  );
}

const isDescription = (value: unknown): value is Description =>
  typeof value === 'object' &&
  value !== null &&
  'clusterId' in value &&
  typeof value.clusterId === 'string' &&
  'brokers' in value &&
  Number.isInteger(value.brokers) &&
  'port' in value &&
  Number.isInteger(value.port);

/** Only directories created by `relevo start`, or empty ones, may be written or wiped. */
function refuseForeign(directory: string): void {
  if (!existsSync(directory) || existsSync(descriptionFile(directory))) return;
  if (!statSync(directory).isDirectory()) {
    throw usageError(`--data ${directory} is a file; use a directory`);
  }
  if (readdirSync(directory).length > 0) {
    throw usageError(
      `${directory} is not empty and has no cluster.json, so it is not a data directory of ` +
        '`relevo start`; choose another one with --data',
    );
  }
}

function refuseRunning(directory: string): void {
  const path = pidFile(directory);
  if (!existsSync(path)) return;
  const pid = Number(readFileSync(path, 'utf8'));
  if (!Number.isInteger(pid) || pid <= 0 || pid === process.pid || !isAlive(pid)) return;
  throw new CommandError(
    `the cluster in ${directory} is already run by process ${pid}; stop it first (if that process is ` +
      `not relevo, remove ${path})`,
  );
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (thrown) {
    return thrown instanceof Error && 'code' in thrown && thrown.code === 'EPERM';
  }
}

function empty(directory: string): void {
  if (!existsSync(directory)) return;
  for (const name of readdirSync(directory)) {
    rmSync(join(directory, name), { recursive: true, force: true });
  }
}

function keepLogShort(path: string): void {
  if (existsSync(path) && statSync(path).size > LOG_BYTES_KEPT) renameSync(path, `${path}.1`);
}

/** Paths are relative to the file, so that it works from any directory and can be moved. */
function configText(cluster: LocalCluster, broker: LocalBroker): string {
  const size = cluster.brokers.length;
  const voters = cluster.brokers.slice(0, size < VOTERS_MAX ? 1 : VOTERS_MAX);
  const votes = voters.some((voter) => voter.id === broker.id);
  const settings: Readonly<Record<string, string | number>> = {
    'cluster.id': cluster.clusterId,
    'node.id': broker.id,
    'process.roles': votes ? 'broker,controller' : 'broker',
    'controller.quorum.voters': voters.map((voter) => `${voter.id}@${voter.grpc}`).join(','),
    'listener.grpc': broker.grpc,
    'listener.http': broker.http,
    ...Object.fromEntries(
      CLIENT_PROTOCOLS.map((one) => [one.listenerKey, broker.protocols.get(one) ?? 'none']),
    ),
    'log.dir': `broker-${broker.id}`,
    // A cluster that was created without a secret stays without one.
    ...(existsSync(join(cluster.directory, SECRET_FILE)) && { 'cluster.secret.file': SECRET_FILE }),
    'default.replication.factor': Math.min(size, 3),
    'min.insync.replicas': size >= 3 ? 2 : 1,
    // Kafka clients that try something alone need not wait for others.
    'group.initial.rebalance.delay.ms': 0,
  };
  const lines = Object.entries(settings).map(([key, value]) => `${key}: ${JSON.stringify(value)}`);
  return [
    `# Broker ${broker.id} of the cluster that \`relevo start\` created here. This file is written only once, so`,
    '# your changes are kept. Paths are relative to this file. To run only this broker:',
    `#     npx relevo broker --config PATH/TO/${basename(broker.configFile)}`,
    ...lines,
    '',
  ].join('\n');
}
