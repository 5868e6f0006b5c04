/** `relevo start`: runs a local cluster, one process per broker, until it is stopped. */
import { relative } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { DescribedCluster, ListedTopic } from '@relevo/client';
import {
  CLIENT_PROTOCOLS,
  type ClientProtocolDefinition,
} from '@relevo/node/config/client-protocols';
import { LOCAL_CLUSTER_ZONES_MAX } from '@relevo/node/config/local-zones';
import { Command } from 'commander';
import { partitionHealthLine, quorumLine } from '../cluster-view.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import {
  commandAction,
  integerOptionParser,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import {
  findRunningLocalBrokers,
  clusterIdAt,
  refuseTakenAddresses,
} from '../local-cluster/addresses.ts';
import {
  planLocalClusterObjectStore,
  writeObjectStoreSettings,
} from '../local-cluster/archive-store.ts';
import { adaptToSize } from '../local-cluster/growth.ts';
import { webConsoleUrlLines } from '../local-cluster/http-port.ts';
import {
  LOCAL_BROKER_COUNT_DEFAULT,
  LOCAL_BROKER_COUNT_MAX,
  LOCAL_GRPC_PORT_DEFAULT,
  localBrokersAddedAfterId,
  readBrokerConfigIfValid,
  localClusterConnectionFlags,
  planLocalCluster,
  refuseDataDirOutsideCluster,
  removePidFile,
  writeLocalClusterFiles,
  type LocalBroker,
  type LocalCluster,
  type PlannedLocalCluster,
} from '../local-cluster/layout.ts';
import {
  addedBrokersMessage,
  reportBrokerExit,
  untilAddedBrokersReady,
} from '../local-cluster/membership.ts';
import { MQTT_PORT_DEFAULT, type LocalClusterMqttOptions } from '../local-cluster/mqtt-ports.ts';
import { BrokerProcess } from '../local-cluster/processes.ts';
import { formatTable } from '../cli-output.ts';
import { durationText, formatCountWithNoun } from '../units.ts';

/** How long to wait for the brokers to become ready. A start with many partitions can be slow. */
const READY_TIMEOUT_MS = 60_000;
/** How long a broker gets to shut down cleanly before it is sent SIGKILL. */
const STOP_TIMEOUT_MS = 20_000;
/** Time limit for an answer from a broker that has reported ready. */
const ANSWER_TIMEOUT_MS = 10_000;
/** After all child processes have exited, `relevo start` checks this often for brokers restarted by hand. */
const WATCH_EVERY_MS = 1000;
/** `relevo start` exits after this many checks, one per second, in which no broker has answered. */
const SILENCES_MAX = 60;
/** How often we look for brokers that another `relevo start` has added. */
const ADDED_EVERY_MS = 250;
const TOPICS_SHOWN = 10;
/** The topic of the suggested commands. Any other may be the state of a connector or stream, which a write would damage. */
const EXAMPLE_TOPIC = 'orders';

interface StartOptions extends LocalClusterMqttOptions {
  readonly brokers?: number;
  readonly zones?: number;
  readonly data: string;
  readonly port?: number;
  readonly fresh?: boolean;
  readonly secure?: boolean;
  readonly archive?: string | true;
  readonly pretty?: boolean;
}

export function startCommand(host: ProcessHost): Command {
  return new Command('start')
    .description(
      'Run a cluster on this machine until Ctrl-C. Data is kept, and the next start continues with it. ' +
        'A broker that died can be restarted by hand (relevo broker); it then keeps running when this ' +
        'command ends.',
    )
    .option(
      '--brokers <n>',
      `number of brokers (default: ${LOCAL_BROKER_COUNT_DEFAULT}); more than the cluster has: adds brokers, also while it runs`,
      integerOptionParser(1, LOCAL_BROKER_COUNT_MAX),
    )
    .option(
      '--zones <n>',
      'for a new cluster: spread the brokers over the zones a, b, c, …, and let clients read in their own',
      integerOptionParser(2, LOCAL_CLUSTER_ZONES_MAX),
    )
    .option('--data <dir>', 'data directory', 'data')
    .option(
      '--port <p>',
      'gRPC port of the first broker, for a new cluster; Kafka clients use the port before it, HTTP the ' +
        `next one, and each further broker's ports are 10 higher (default: ${LOCAL_GRPC_PORT_DEFAULT})`,
      integerOptionParser(2, 65_535 - LOCAL_BROKER_COUNT_MAX * 10),
    )
    .option(
      '--secure',
      'for a new cluster: TLS, logins and rights; creates a CA and the user admin in DATA/secure',
    )
    .option('--mqtt', 'serve MQTT clients too, from this start on')
    .option(
      '--mqtt-port <p>',
      `MQTT port of the first broker, and the next ones for the others; implies --mqtt (default: ${MQTT_PORT_DEFAULT})`,
      integerOptionParser(1, 65_536 - LOCAL_BROKER_COUNT_MAX),
    )
    .option(
      '--archive [store]',
      'keep restore points and tiered records in s3://BUCKET/PREFIX, azure://CONTAINER/PREFIX or a directory, from this start on (default: DATA-archive)',
    )
    .option('--fresh', 'delete the cluster first; other files and the store of --archive stay')
    .option('--pretty', 'show the log of the brokers in readable form')
    .action(commandAction(host, start));
}

async function start(context: CommandContext, options: StartOptions): Promise<ExitCode> {
  const startedMs = performance.now();
  context.host.runAsService?.();
  const cluster = planLocalCluster({
    directory: expandHomeInPathOption(options.data, context.host.env),
    brokers: options.brokers,
    zones: options.zones,
    port: options.port,
    mqtt: options.mqtt,
    mqttPort: options.mqttPort,
    fresh: options.fresh === true,
    secure: options.secure === true,
  });
  refuseDataDirOutsideCluster(cluster, context.host.env);
  const { runBy, added } = cluster;
  const starting = runBy === undefined ? cluster.brokers : added;
  await refuseTakenAddresses({ ...cluster, brokers: starting }, cluster.isNew);
  const store = await planLocalClusterObjectStore(context, cluster, options.archive);
  writeLocalClusterFiles(
    cluster,
    context.host.env,
    () => store && writeObjectStoreSettings(cluster, store),
  );
  if (cluster.foreignFiles.length > 0)
    context.out.note(
      `--fresh left what Relevo has not written: ${cluster.foreignFiles.join(', ')}`,
    );
  if (runBy !== undefined) {
    await untilAddedBrokersReady(context, cluster, READY_TIMEOUT_MS);
    await adaptToSize(context, cluster);
    return EXIT_CODES.ok;
  }
  const launch = (broker: LocalBroker): BrokerProcess =>
    new BrokerProcess(broker, context.host, options.pretty === true);
  const processes: BrokerProcess[] = [];
  try {
    await cluster.secure?.prepare(starting.flatMap(kafkaAddress));
    processes.push(...starting.map(launch));
    await allReady(processes, context.signal);
    const brokers = processes
      .filter(({ wasDecommissioned: hasLeft }) => !hasLeft)
      .map(({ broker }) => broker);
    await allOurs({ ...cluster, brokers }, processes);
    await adaptToSize(context, { ...cluster, brokers });
    await welcome(context, { ...cluster, brokers }, performance.now() - startedMs);
    return await untilStopped(context, cluster, processes, launch);
  } finally {
    await stopAll(context, cluster, processes);
    removePidFile(cluster);
  }
}

const kafkaAddress = ({ protocols }: LocalBroker): string[] =>
  [...protocols].flatMap(([{ listenerKey }, address]) =>
    listenerKey === 'listener.kafka' ? address : [],
  );

async function allReady(processes: readonly BrokerProcess[], stop: AbortSignal): Promise<void> {
  const late = AbortSignal.timeout(READY_TIMEOUT_MS);
  const waited = Promise.all(processes.map((one) => one.ready(AbortSignal.any([stop, late]))));
  try {
    await waited;
  } catch (thrown) {
    if (!late.aborted) throw thrown;
    const logs = processes.map(({ broker }) => broker.logFile).join(', ');
    throw new CommandError(
      `the brokers were not ready after ${durationText(READY_TIMEOUT_MS)}; check ${logs}`,
      EXIT_CODES.failed,
      { cause: thrown },
    );
  }
}

/** Throws unless each broker's address answers with this cluster's id. Another process may have taken a port. */
async function allOurs(cluster: LocalCluster, processes: readonly BrokerProcess[]): Promise<void> {
  const ids = await Promise.all(
    cluster.brokers.map(({ grpc }) => clusterIdAt(cluster, grpc, ANSWER_TIMEOUT_MS)),
  );
  for (const one of processes) one.checkRunning();
  const stranger = cluster.brokers.find((_, index) => ids[index] !== cluster.clusterId);
  if (stranger === undefined) return;
  throw new CommandError(
    `another process, not broker ${stranger.id}, answers on ${stranger.grpc}; stop it, then start ` +
      'again',
  );
}

/** Prints what is running and what to do next. */
async function welcome(
  context: CommandContext,
  cluster: PlannedLocalCluster,
  readyMs: number,
): Promise<void> {
  const { Relevo } = await import('@relevo/client');
  const relevo = await Relevo.connect({
    brokers: cluster.brokers.map(({ grpc }) => grpc),
    ...cluster.secure?.adminLogin(),
    logLevel: 'error',
  });
  try {
    const description = await relevo.admin.describeCluster();
    const topics = await relevo.admin.listTopics();
    context.out.line(welcomeText(cluster, description, topics, readyMs, context.host.env));
  } finally {
    await relevo.close();
  }
}

function welcomeText(
  cluster: PlannedLocalCluster,
  description: DescribedCluster,
  topics: readonly ListedTopic[],
  readyMs: number,
  env: ProcessHost['env'],
): string {
  const connection = localClusterConnectionFlags(cluster.brokers);
  const topic = EXAMPLE_TOPIC;
  const hasTopic = topics.some((each) => each.topic === topic);
  const where = relative(process.cwd(), cluster.directory);
  const shown = CLIENT_PROTOCOLS.filter(
    (one) => one.isOptIn !== true || cluster.brokers.some(({ protocols }) => protocols.has(one)),
  );
  const store = readBrokerConfigIfValid(cluster.brokers[0]?.configFile ?? '', env)?.[
    'archive.store'
  ];
  const names = shown.map(({ name }) => name);
  const ifZones = <Item>(item: Item): Item[] => (cluster.zones === undefined ? [] : [item]);
  return [
    `Relevo is running: ${formatCountWithNoun(cluster.brokers.length, 'broker')} ready in ${durationText(readyMs)}, ` +
      `data in ${where === '' || where.startsWith('..') ? cluster.directory : `./${where}`}`,
    '',
    formatTable(
      ['broker', ...ifZones('zone'), 'gRPC', ...names, 'HTTP', 'role', 'leads', 'replicas', 'log'],
      cluster.brokers.map(({ id, grpc, protocols, http, logFile }) => {
        const facts = description.brokers.find((broker) => broker.id === id);
        const role = roleOf(id, description);
        const log = relative('', logFile);
        const others = shown.map((one) => protocols.get(one) ?? 'none');
        return [
          id,
          ...ifZones(facts?.rack),
          grpc,
          ...others,
          http,
          role,
          facts?.leaders,
          facts?.replicas,
          log,
        ];
      }),
    ),
    '',
    quorumLine(description),
    partitionHealthLine(description),
    ...(topics.length === 0 ? [] : ['', topicsTable(topics, connection)]),
    '',
    ...(cluster.added.length === 0 ? [] : [addedBrokersMessage(cluster), '']),
    'Next, in another terminal:',
    ...(cluster.secure ? [`  ${cluster.secure.exportLine()}`] : []),
    ...(hasTopic ? [] : [`  npx relevo topic create ${topic} --partitions 6 ${connection}`]),
    `  echo hello | npx relevo produce ${topic} ${connection}`,
    `  npx relevo consume ${topic} --from earliest --follow ${connection}`,
    `  npx relevo cluster status --watch ${connection}`,
    ...ifZones(`  npx relevo doctor ${connection}`),
    '',
    ...(cluster.secure?.instructions(cluster.brokers[0]?.grpc ?? '') ?? []),
    ...webConsoleUrlLines(cluster, env),
    ...shown.map((protocol) => protocolLine(cluster, protocol)),
    ...(store ? [`Restore points are kept in ${store}: npx relevo backup list ${connection}`] : []),
    'Ctrl-C stops the cluster. The data is kept for the next start.',
  ].join('\n');
}

/** Returns a line with the address for a protocol's clients or, if the protocol is off, how to enable it. */
function protocolLine({ brokers, port }: LocalCluster, protocol: ClientProtocolDefinition): string {
  const { name, listenerKey, localPortOffset = 0 } = protocol;
  const served = brokers.flatMap(({ protocols }) => protocols.get(protocol) ?? []);
  if (served[0] !== undefined) {
    return `${name} clients connect to ${served[0].replace('127.0.0.1:', 'localhost:')}.`;
  }
  return (
    `${name} clients are not served: to change that, add "${listenerKey}: 127.0.0.1:${port + localPortOffset}" to ` +
    'broker-1.yaml, with a port 10 higher for each further broker, and start again.'
  );
}

function roleOf(id: number, { controllerId, voters }: DescribedCluster): string {
  if (id === controllerId) return 'broker, quorum leader';
  return voters.some((voter) => voter.id === id) ? 'broker, voter' : 'broker';
}

function topicsTable(topics: readonly ListedTopic[], connection: string): string {
  const shown = topics.slice(0, TOPICS_SHOWN);
  const more = topics.length - shown.length;
  const rows = shown.map(({ topic, partitions, replicationFactor }) => [
    topic,
    partitions,
    replicationFactor,
  ]);
  const drawn = formatTable(['topic', 'partitions', 'replicas'], rows);
  return more === 0 ? drawn : `${drawn}\n… and ${more} more: npx relevo topic list ${connection}`;
}

/**
 * Waits until the user stops the command, or throws once all brokers have exited. Meanwhile it
 * launches any brokers that are added to the cluster, and appends them to `processes`.
 */
async function untilStopped(
  context: CommandContext,
  cluster: LocalCluster,
  processes: BrokerProcess[],
  launch: (broker: LocalBroker) => BrokerProcess,
): Promise<ExitCode> {
  const { signal, out } = context;
  const reports = processes.map((one) => reportBrokerExit(context, cluster, one, processes));
  while (!signal.aborted && processes.some(({ running }) => running)) {
    for (const broker of localBrokersAddedAfterId(cluster, processes.at(-1)?.broker.id ?? 0)) {
      out.note(`starting broker ${broker.id} (${broker.grpc})`);
      const one = launch(broker);
      processes.push(one);
      reports.push(reportBrokerExit(context, cluster, one, processes));
    }
    await delay(ADDED_EVERY_MS, undefined, { signal }).catch(() => undefined);
  }
  if (!signal.aborted) await Promise.all(reports);
  await untilNobodyAnswers(context, { ...cluster, brokers: processes.map(({ broker }) => broker) });
  if (signal.aborted) return EXIT_CODES.ok;
  throw new CommandError('all brokers have ended; see their log files');
}

/** Waits until Ctrl-C, or until no broker has answered for a minute. The user may restart brokers by hand. */
async function untilNobodyAnswers(context: CommandContext, cluster: LocalCluster): Promise<void> {
  const { signal } = context;
  if (signal.aborted) return;
  context.out.note('no broker is left; this command ends in a minute unless one is restarted');
  let told = false;
  for (let silences = 0; silences < SILENCES_MAX && !signal.aborted;) {
    const others = await findRunningLocalBrokers(cluster, cluster.brokers);
    silences = others.length === 0 ? silences + 1 : 0;
    if (others.length > 0 && !told) {
      told = true;
      context.out.note(
        `every broker that this command started has ended; still running, started by hand: ${addresses(others)}; ` +
          'Ctrl-C ends this command and leaves them running',
      );
    }
    await delay(WATCH_EVERY_MS, undefined, { signal }).catch(() => undefined);
  }
}

const addresses = (brokers: readonly LocalBroker[]): string =>
  brokers.map(({ id, grpc }) => `broker ${id} (${grpc})`).join(', ');

/** Stops the brokers that this command started. Those started by hand keep running. */
async function stopAll(
  context: CommandContext,
  cluster: LocalCluster,
  processes: readonly BrokerProcess[],
): Promise<void> {
  const gone = processes.filter((one) => !one.running).map(({ broker }) => broker);
  const others = context.signal.aborted ? await findRunningLocalBrokers(cluster, gone) : [];
  await stopOwn(context, processes);
  if (others.length === 0) return;
  context.out.note(
    `still running, because you started them by hand: ${addresses(others)}; stop them with Ctrl-C in their terminals`,
  );
}

async function stopOwn(
  context: CommandContext,
  processes: readonly BrokerProcess[],
): Promise<void> {
  const running = processes.filter((one) => one.running);
  if (running.length === 0) return;
  const started = performance.now();
  context.out.note(`stopping ${formatCountWithNoun(running.length, 'broker')} …`);
  const orderly = await Promise.all(running.map((one) => one.stop(STOP_TIMEOUT_MS)));
  running.forEach(({ broker }, index) => {
    if (orderly[index] === true) return;
    context.out.note(
      `broker ${broker.id} did not stop within ${durationText(STOP_TIMEOUT_MS)} and was killed; ` +
        `see ${broker.logFile}`,
    );
  });
  context.out.note(`stopped in ${durationText(performance.now() - started)}`);
}
