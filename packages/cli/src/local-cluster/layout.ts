/**
 * The files in the data directory of `relevo start`:
 *
 *     cluster.json      cluster id, number of brokers (also removed ones) and of zones, first port
 *     broker-N.yaml     configuration of broker N; written once, then left to the user; paths are relative
 *                       to the file, so that the directory can be moved and copied
 *     cluster-secret    authenticates the brokers to each other; readable only by the owner
 *     secure/           certificates and the admin's password, with --secure
 *     broker-N.log      log output of broker N
 *     broker-N/         data of broker N
 *     broker-N.removed  broker N was decommissioned, and is not started again
 *     running.pid       process id of the `relevo start` that runs the cluster
 */
import { randomBytes } from 'node:crypto';
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import { decodeTextFile } from '@relevo/base/text-files';
import { quoteForShell } from '@relevo/base/shell-words';
import { CLIENT_PROTOCOLS, MQTT_PROTOCOL } from '@relevo/node/config/client-protocols';
import type { ClientProtocolDefinition } from '@relevo/node/config/client-protocols';
import { readNodeConfig } from '@relevo/node/config/config-file';
import { LOCAL_CLUSTER_ZONES_MAX, localZoneSettings } from '@relevo/node/config/local-zones';
import { ConfigError, type NodeConfig } from '@relevo/node/config/node-config';
import { decommissionMarkerFile } from '@relevo/node/lifecycle/decommission-marker';
import { listDataDirectory, wrongFileOwnerMessage } from '@relevo/runtime/data-entries';
import { CommandError, EXIT_CODES, usageError } from '../exit-codes.ts';
import { connectionArguments } from '../printed-commands.ts';
import { withMqttListeners, saveMqttAddressToBrokerConfig } from './mqtt-ports.ts';
import type { LocalClusterMqttOptions } from './mqtt-ports.ts';
import {
  isLocalClusterFile,
  listClusterDirectory,
  removeFiles,
  clusterShapeFromConfigs,
  type LocalClusterShape,
} from './own-files.ts';
import { createOwnerOnlyFileIfAbsent } from './secret-file.ts';
import { LocalClusterSecurityFiles, secureLocalBrokerSettings } from './secure-files.ts';

export const LOCAL_BROKER_COUNT_DEFAULT = 3;
export const LOCAL_BROKER_COUNT_MAX = 32;
/**
 * gRPC port of the first broker. Kafka clients use the port before it, HTTP the one after it; each further
 * broker's ports are 10 higher.
 */
export const LOCAL_GRPC_PORT_DEFAULT = 9093;
const PORTS_APART = 10;
/** From this many brokers on, a cluster has as many voters and replicas, and survives the loss of a broker. */
export const FULL_SIZE = 3;
const HOST = '127.0.0.1';
const LOG_BYTES_KEPT = 16 * 1024 * 1024;

type Environment = Readonly<Record<string, string | undefined>>;

export interface LocalBroker {
  readonly id: number;
  readonly grpc: string;
  readonly http: string;
  /** The broker's listener address for each enabled client protocol besides gRPC and HTTP, such as Kafka. */
  readonly protocols: ReadonlyMap<ClientProtocolDefinition, string>;
  readonly configFile: string;
  readonly logFile: string;
}

export interface LocalCluster {
  readonly directory: string;
  readonly clusterId: string;
  readonly port: number;
  /** The cluster's certificates and admin password, or undefined if it was created without --secure. */
  readonly secure: LocalClusterSecurityFiles | undefined;
  /** The brokers, except those that were decommissioned. */
  readonly brokers: readonly LocalBroker[];
}

export interface LocalClusterLayoutOptions extends LocalClusterMqttOptions {
  readonly directory: string;
  /** The number of brokers. Default: as many as exist, or `LOCAL_BROKER_COUNT_DEFAULT`. A higher number adds brokers. */
  readonly brokers?: number | undefined;
  readonly port?: number | undefined;
  /** A new cluster spreads its brokers over this many zones. */
  readonly zones?: number | undefined;
  /** Delete the cluster in the directory first. */
  readonly fresh: boolean;
  /** Whether a newly created cluster uses TLS, authentication and ACLs. */
  readonly secure?: boolean;
}

interface Description {
  readonly clusterId: string;
  /** The highest broker id so far, including decommissioned brokers. */
  readonly brokers: number;
  readonly port: number;
  /** How many brokers the cluster was created with. Missing if it has never grown. */
  readonly founders?: number;
  /** The number of brokers that its defaults were last adapted to. Default: `founders`. */
  readonly sizedFor?: number;
  readonly zones?: number | undefined;
  readonly secure?: boolean;
}

/** The local cluster that `relevo start` is about to run. Its files may not have been written yet. */
export interface PlannedLocalCluster extends LocalCluster {
  /** Whether the directory contains no cluster yet, or one that is to be deleted. */
  readonly isNew: boolean;
  /** The files of the cluster that a new one replaces, relative to the directory. */
  readonly oldFiles: readonly string[];
  /** The files that a new cluster leaves alone, because Relevo has not written them. */
  readonly foreignFiles: readonly string[];
  /** The brokers that this `relevo start` adds to an existing cluster. They are also listed in `brokers`. */
  readonly added: readonly LocalBroker[];
  /** How many brokers the cluster was created with. */
  readonly founders: number;
  /** The number of brokers that its defaults were last adapted to. */
  readonly sizedFor: number;
  readonly zones: number | undefined;
  /** The pid of a `relevo start` that already runs the cluster, and will start the added brokers. */
  readonly runBy: number | undefined;
}

/** Works out the brokers, ports and paths for `relevo start`, without writing files. Throws if it cannot start. */
export function planLocalCluster(options: LocalClusterLayoutOptions): PlannedLocalCluster {
  const directory = resolve(options.directory);
  refuseOtherOwner(directory, [descriptionFile(directory), pidFile(directory)], constants.R_OK);
  refuseForeign(directory);
  const runBy = runnerOf(directory);
  const found = options.fresh ? undefined : foundDescription(directory, options);
  const description = found ?? newDescription(options);
  const {
    clusterId,
    brokers: lastId,
    port,
    zones,
    founders = lastId,
    sizedFor = founders,
  } = description;
  const isNew = found === undefined;
  const brokerOf = (id: number): LocalBroker => localBroker(directory, port, id, isNew);
  const present = idsUpTo(lastId).filter((id) => isNew || !existsSync(removedFile(directory, id)));
  const secure = description.secure === true ? new LocalClusterSecurityFiles(directory) : undefined;
  const wanted = options.brokers ?? present.length;
  if (wanted < present.length) {
    throw usageError(
      `the cluster in ${directory} has ${present.length} brokers, and --brokers ${wanted} would lose replicas; omit ` +
        `the option, and remove brokers while it runs: npx relevo cluster decommission ${present.at(-1)} ` +
        `${localClusterConnectionFlags(present.map(brokerOf), secure)}; or delete this cluster with --fresh`,
    );
  }
  const ids = [...present, ...idsToAdd(directory, lastId, wanted - present.length)];
  const brokers = withMqttListeners(ids.map(brokerOf), lastId, options);
  const added = brokers.slice(present.length);
  if (runBy !== undefined && added.length === 0) {
    throw new CommandError(
      `the cluster in ${directory} is already run by process ${runBy}; stop it first (if that process is ` +
        `not relevo, remove ${pidFile(directory)}), or add brokers with a higher --brokers`,
    );
  }
  const logFiles = brokers.map(({ logFile }) => logFile);
  refuseOtherOwner(directory, [pidFile(directory), ...logFiles], constants.W_OK);
  const files = isNew ? filesBefore(directory, description) : { oldFiles: [], foreignFiles: [] };
  return {
    directory,
    brokers,
    clusterId,
    port,
    secure,
    isNew,
    added,
    founders,
    sizedFor,
    zones,
    runBy,
    ...files,
  };
}

/**
 * The options with which a printed command reaches a local cluster. They name even the default address,
 * because a variable or a profile may name another cluster.
 */
export function localClusterConnectionFlags(
  [first]: readonly LocalBroker[],
  secure?: LocalClusterSecurityFiles,
): string {
  const address = first && { bootstrap: first.grpc.replace(HOST, 'localhost') };
  return connectionArguments({ ...address, ...secure?.loginOptions() }).join(' ');
}

const idsUpTo = (last: number): number[] => Array.from({ length: last }, (_, index) => index + 1);

/** Returns the ids for added brokers. The id of a decommissioned broker is not used again. */
function idsToAdd(directory: string, lastId: number, more: number): number[] {
  if (lastId + more > LOCAL_BROKER_COUNT_MAX) {
    throw usageError(
      `the cluster in ${directory} has used ${lastId} of its ${LOCAL_BROKER_COUNT_MAX} ids, so it cannot get ${more} more`,
    );
  }
  return idsUpTo(more).map((step) => lastId + step);
}

function localBroker(directory: string, port: number, id: number, isNew: boolean): LocalBroker {
  const grpcPort = port + (id - 1) * PORTS_APART;
  const configFile = join(directory, `broker-${id}.yaml`);
  const isWritten = !isNew && existsSync(configFile);
  return {
    id,
    grpc: `${HOST}:${grpcPort}`,
    http: `${HOST}:${grpcPort + 1}`,
    protocols: isWritten ? protocolsIn(configFile) : defaultProtocols(grpcPort),
    configFile,
    logFile: join(directory, `broker-${id}.log`),
  };
}

/** The brokers after `lastId`, which another `relevo start` has added to the running cluster. */
export function localBrokersAddedAfterId(
  { directory, port }: LocalCluster,
  lastId: number,
): LocalBroker[] {
  let ids: number[];
  try {
    ids = idsUpTo(readDescription(descriptionFile(directory)).brokers).slice(lastId);
  } catch {
    // An unreadable cluster.json must not stop running brokers. The next start reports it.
    return [];
  }
  return ids
    .filter((id) => !existsSync(removedFile(directory, id)))
    .map((id) => localBroker(directory, port, id, false));
}

export const writeDecommissionMarkerFile = ({ directory }: LocalCluster, id: number): void =>
  writeFileSync(
    removedFile(directory, id),
    `Broker ${id} was decommissioned. Its other files can be deleted.\n`,
  );

const defaultProtocols = (grpcPort: number): LocalBroker['protocols'] =>
  new Map(
    CLIENT_PROTOCOLS.flatMap((one) =>
      one.localPortOffset === undefined ? [] : [[one, `${HOST}:${grpcPort + one.localPortOffset}`]],
    ),
  );

function protocolsIn(configFile: string): LocalBroker['protocols'] {
  const config = readBrokerConfigIfValid(configFile);
  const addresses = new Map<ClientProtocolDefinition, string>();
  for (const protocol of CLIENT_PROTOCOLS) {
    const first = config?.[protocol.listenerKey][0];
    if (first !== undefined) addresses.set(protocol, first.address);
  }
  return addresses;
}

/** Whether the broker was decommissioned, according to a marker file in its data directory. */
export function hasDecommissionMarkerFile(configFile: string): boolean {
  const config = readBrokerConfigIfValid(configFile);
  return config !== undefined && existsSync(decommissionMarkerFile(config));
}

/** Reads a broker's config file. Returns undefined if it is invalid; starting the broker reports that error. */
export function readBrokerConfigIfValid(
  configFile: string,
  environment: Environment = {},
): NodeConfig | undefined {
  try {
    return readNodeConfig(configFile, { environment });
  } catch (error) {
    if (error instanceof ConfigError) return undefined;
    throw error;
  }
}

/**
 * Throws if a broker's data directory is outside the cluster's directory. This happens when a cluster was
 * moved or copied and its configuration still has the old path. Changes nothing.
 */
export function refuseDataDirOutsideCluster(
  cluster: PlannedLocalCluster,
  environment: Environment,
): void {
  if (cluster.isNew) return;
  if (environment['RELEVO_LOG_DIR'] !== undefined) {
    throw new CommandError(
      'RELEVO_LOG_DIR is set and would be used as the data directory of every broker; unset it',
      EXIT_CODES.configuration,
    );
  }
  for (const { id, configFile } of cluster.brokers) {
    if (!existsSync(configFile)) continue;
    const directory = dataDirectoryOf(configFile, environment);
    if (isWithin(cluster.directory, directory)) continue;
    throw new CommandError(
      `log.dir in ${configFile} is ${directory}, which is outside ${cluster.directory}: to use the data next ` +
        `to the file, set log.dir to broker-${id}, and likewise for the other brokers; to run the cluster at the ` +
        `old location, use --data ${quoteForShell(dirname(directory))}`,
      EXIT_CODES.configuration,
    );
  }
}

function dataDirectoryOf(configFile: string, environment: Environment): string {
  try {
    return readNodeConfig(configFile, { environment })['log.dir'];
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new CommandError(error.message, EXIT_CODES.configuration, { cause: error });
  }
}

/** Compares real paths, with symbolic links resolved. */
function isWithin(directory: string, path: string): boolean {
  const steps = relative(realPath(directory), realPath(path));
  return steps !== '' && !steps.startsWith('..') && !isAbsolute(steps);
}

/** Resolves symbolic links, also in a path that does not exist yet. */
const realPath = (path: string): string =>
  existsSync(path) ? realpathSync(path) : join(realPath(dirname(path)), basename(path));

/**
 * Creates a local cluster's missing files. For a new cluster, it removes the old one first. The
 * callback `amend` can edit the brokers' config files before any broker is started from them.
 */
export function writeLocalClusterFiles(
  cluster: PlannedLocalCluster,
  environment: Environment = {},
  amend?: () => void,
): void {
  const { directory, brokers, clusterId, port, isNew, added, founders, sizedFor, runBy } = cluster;
  const lasting = {
    clusterId,
    port,
    zones: cluster.zones,
    ...(cluster.secure && { secure: true }),
  };
  if (isNew) {
    removeFiles(directory, cluster.oldFiles);
    mkdirSync(directory, { recursive: true });
    writeDescription(directory, { ...lasting, brokers: founders });
    createOwnerOnlyFileIfAbsent(join(directory, SECRET_FILE));
  }
  for (const broker of runBy === undefined ? brokers : added) {
    if (!existsSync(broker.configFile))
      writeFileSync(broker.configFile, configText(cluster, broker, getsApi(cluster, environment)));
    const mqtt = broker.protocols.get(MQTT_PROTOCOL);
    if (mqtt !== undefined && mqtt !== protocolsIn(broker.configFile).get(MQTT_PROTOCOL))
      saveMqttAddressToBrokerConfig(broker.configFile, mqtt);
    keepLogShort(broker.logFile);
  }
  amend?.();
  // Update cluster.json only now that the new brokers' config files exist. A running `relevo start`
  // polls cluster.json, and launches added brokers at once.
  const last = added.at(-1);
  if (last !== undefined)
    writeDescription(directory, { ...lasting, brokers: last.id, founders, sizedFor });
  if (runBy === undefined) writeFileSync(pidFile(directory), `${process.pid}\n`);
}

/**
 * Whether to enable the HTTP API for a new broker. It stays off if the existing brokers have it
 * off, or if an environment variable sets the listen address, which may expose the API to other
 * hosts.
 */
function getsApi({ isNew, brokers }: PlannedLocalCluster, environment: Environment): boolean {
  if ((environment['RELEVO_LISTENER_HTTP'] ?? environment['RELEVO_LISTENER_ANY']) !== undefined)
    return false;
  return (
    isNew || brokers.some(({ configFile }) => readBrokerConfigIfValid(configFile)?.['http.api'])
  );
}

function writeDescription(directory: string, description: Description): void {
  const path = descriptionFile(directory);
  writeFileSync(`${path}.new`, `${JSON.stringify(description, null, 2)}\n`);
  renameSync(`${path}.new`, path);
}

export const writeSizedFor = ({ directory }: LocalCluster, sizedFor: number): void =>
  writeDescription(directory, { ...readDescription(descriptionFile(directory)), sizedFor });

export const removePidFile = (cluster: LocalCluster): void =>
  rmSync(pidFile(cluster.directory), { force: true });

const SECRET_FILE = 'cluster-secret';
const descriptionFile = (directory: string): string => join(directory, 'cluster.json');
const removedFile = (directory: string, id: number): string =>
  join(directory, `broker-${id}.removed`);
const pidFile = (directory: string): string => join(directory, 'running.pid');

function newDescription(options: LocalClusterLayoutOptions): Description {
  const {
    zones,
    brokers = Math.max(LOCAL_BROKER_COUNT_DEFAULT, zones ?? 0),
    port = LOCAL_GRPC_PORT_DEFAULT,
  } = options;
  if (zones !== undefined && zones > brokers) {
    throw usageError(`--zones ${zones} needs at least ${zones} brokers, not --brokers ${brokers}`);
  }
  const clusterId = uuidFromBytes(randomBytes(16));
  return { clusterId, brokers, zones, port, secure: options.secure === true };
}

function foundDescription(
  directory: string,
  options: LocalClusterLayoutOptions,
): Description | undefined {
  const path = descriptionFile(directory);
  if (!existsSync(path)) return undefined;
  const found = readDescription(path);
  if (options.secure === true && found.secure !== true) {
    throw usageError(
      `the cluster in ${directory} was created without --secure; choose another directory with --data, or ` +
        'delete this cluster with --fresh',
    );
  }
  if (options.zones !== undefined && options.zones !== found.zones) {
    const was = found.zones === undefined ? 'without --zones' : `with --zones ${found.zones}`;
    throw usageError(
      `the cluster in ${directory} was created ${was}; omit the option, choose another directory with ` +
        '--data, or delete this cluster with --fresh',
    );
  }
  if (options.port === undefined || options.port === found.port) return found;
  throw usageError(
    `the cluster in ${directory} was created with --port ${found.port}, not ${options.port}; omit the ` +
      'option, choose another directory with --data, or delete this cluster with --fresh',
  );
}

/** Returns the description in the file, or the reason why it has none. */
function parsedDescription(path: string): Description | string {
  try {
    const read: unknown = JSON.parse(decodeTextFile(readFileSync(path)));
    if (isDescription(read)) return read;
    return `"clusterId" must be text, "secure" true or false, and the rest whole numbers, "zones" from 1 to ${LOCAL_CLUSTER_ZONES_MAX}`;
  } catch (error) {
    return errorMessageOf(error);
  }
}

function readDescription(path: string): Description {
  const parsed = parsedDescription(path);
  if (typeof parsed !== 'string') return parsed;
  throw new CommandError(
    `${path} does not describe a cluster; restore {"clusterId": …, "brokers": …, "port": …} from the ` +
      'values in the broker-*.yaml files next to it, with "zones" and "secure" if it had those options, ' +
      `or delete this cluster with --fresh (${parsed})`,
    EXIT_CODES.configuration,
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
  Number.isInteger(value.port) &&
  (!('secure' in value) || typeof value.secure === 'boolean') &&
  (!('zones' in value) ||
    idsUpTo(LOCAL_CLUSTER_ZONES_MAX).some((count) => count === value.zones)) &&
  (!('sizedFor' in value) || Number.isInteger(value.sizedFor)) &&
  (!('founders' in value) || Number.isInteger(value.founders));

/** Only directories created by `relevo start`, or empty ones, may be written to. */
function refuseForeign(directory: string): void {
  if (!existsSync(directory)) return;
  if (!statSync(directory).isDirectory()) {
    throw usageError(`--data ${directory} is a file; use a directory`);
  }
  const hasDescription = existsSync(descriptionFile(directory));
  if (hasDescription ? shapesIn(directory).length > 0 : listDataDirectory(directory).length === 0)
    return;
  const why = hasDescription
    ? 'has a cluster.json that Relevo has not written'
    : 'is not empty and has no cluster.json';
  throw usageError(
    `${directory} ${why}, so it is not a data directory of \`relevo start\`; choose another one with --data`,
  );
}

/** What cluster.json and the brokers' config files say about the cluster here. Either may be damaged. */
function shapesIn(directory: string): LocalClusterShape[] {
  const shapes = [
    parsedDescription(descriptionFile(directory)),
    clusterShapeFromConfigs(directory),
  ];
  return shapes.filter((shape) => typeof shape === 'object');
}

/** Sorts the files that a new cluster finds. Throws if it would take over one that Relevo has not written. */
function filesBefore(
  directory: string,
  next: LocalClusterShape,
): Pick<PlannedLocalCluster, 'oldFiles' | 'foreignFiles'> {
  const shapes = shapesIn(directory);
  const names = listClusterDirectory(directory);
  const oldFiles = names.filter((name) => shapes.some((shape) => isLocalClusterFile(shape, name)));
  const foreignFiles = names.filter((name) => !oldFiles.includes(name));
  const taken = foreignFiles.filter((name) => isLocalClusterFile(next, name));
  if (taken.length === 0) return { oldFiles, foreignFiles };
  throw usageError(
    `the new cluster needs the names of files in ${directory} that Relevo has not written: ${taken.join(', ')}; ` +
      'move them away, or choose another directory with --data',
  );
}

/** Throws if the cluster's files belong to another user, as they do after a start with sudo. */
function refuseOtherOwner(directory: string, files: readonly string[], access: number): void {
  for (const path of [directory, ...files]) {
    try {
      accessSync(path, access);
    } catch (thrown) {
      const isDenied = thrown instanceof Error && 'code' in thrown && thrown.code === 'EACCES';
      if (isDenied && existsSync(path))
        throw new CommandError(
          `${wrongFileOwnerMessage(path, directory)}, or choose another --data`,
        );
    }
  }
}

function runnerOf(directory: string): number | undefined {
  const path = pidFile(directory);
  if (!existsSync(path)) return undefined;
  const pid = Number(readFileSync(path, 'utf8'));
  return Number.isInteger(pid) && pid > 0 && pid !== process.pid && isAlive(pid) ? pid : undefined;
}

export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (thrown) {
    return thrown instanceof Error && 'code' in thrown && thrown.code === 'EPERM';
  }
}

function keepLogShort(path: string): void {
  if (existsSync(path) && statSync(path).size > LOG_BYTES_KEPT) renameSync(path, `${path}.1`);
}

export const defaultsForSize = (
  size: number,
): Readonly<Record<'default.replication.factor' | 'min.insync.replicas', number>> => ({
  'default.replication.factor': Math.min(size, FULL_SIZE),
  'min.insync.replicas': size >= FULL_SIZE ? 2 : 1,
});

/** Returns the text of a broker's config file. Paths are relative, so the cluster's directory can be moved. */
function configText(cluster: PlannedLocalCluster, broker: LocalBroker, hasApi: boolean): string {
  const size = cluster.founders;
  // All brokers must have the same topic defaults, so an added one gets those in the first one's file.
  // growth.ts raises them for the whole cluster.
  const first =
    broker.id > size ? readBrokerConfigIfValid(cluster.brokers[0]?.configFile ?? '') : undefined;
  const defaults = first ?? defaultsForSize(size);
  const voters = idsUpTo(size < FULL_SIZE ? 1 : FULL_SIZE).map(
    (id) => `${id}@${localBroker(cluster.directory, cluster.port, id, true).grpc}`,
  );
  const others = cluster.brokers.filter(({ id }) => id < broker.id).map(({ grpc }) => grpc);
  const settings: Readonly<Record<string, string | number | boolean>> = {
    'cluster.id': cluster.clusterId,
    'node.id': broker.id,
    'process.roles': 'broker,controller',
    // The cluster's original brokers get a static list of quorum voters. That list may be outdated
    // by the time a broker is added, so added brokers discover the quorum through the existing
    // ones.
    ...(broker.id <= size
      ? { 'controller.quorum.voters': voters.join(',') }
      : { 'controller.quorum.bootstrap.servers': others.join(',') }),
    'listener.grpc': broker.grpc,
    'listener.http': broker.http,
    ...(hasApi && { 'http.api': true }),
    ...Object.fromEntries(
      [...broker.protocols].map(([{ listenerKey }, address]) => [listenerKey, address]),
    ),
    'log.dir': `broker-${broker.id}`,
    // A cluster that was created without a secret stays without one.
    ...(existsSync(join(cluster.directory, SECRET_FILE)) && { 'cluster.secret.file': SECRET_FILE }),
    ...(cluster.secure && secureLocalBrokerSettings(hasApi)),
    'default.replication.factor': defaults['default.replication.factor'],
    'min.insync.replicas': defaults['min.insync.replicas'],
    ...(cluster.zones !== undefined && localZoneSettings(broker.id, cluster.zones)),
    // On a local cluster, a lone Kafka consumer should not wait for more members to join.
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
