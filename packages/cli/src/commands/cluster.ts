/** `relevo cluster`: shows the status, moves leadership, removes brokers and voters. */
import { Command, Option } from 'commander';
import { VERSION } from '@relevo/base/version';
import { escapeControlCharactersDeep } from '@relevo/base/printable';
import type { Admin, DescribedCluster } from '@relevo/client';
import { MetadataService, getNodeRequest } from '@relevo/rpc/gen/client/metadata';
import { clusterProblems } from '../cluster-problems.ts';
import { clusterText, type NodeDescriptions } from '../cluster-view.ts';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { askEachBroker } from '../each-broker.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { watchUntilInterrupted } from '../live-display.ts';
import { fetchMoveActivity, type ReplicaMoveActivity } from '../moves/activity.ts';
import { formatTable } from '../cli-output.ts';
import { formatCountWithNoun } from '../units.ts';
import { quantityOptionParser } from '../quantity-options.ts';
import { addBrokerCommands, brokerIdArgument } from './cluster-brokers.ts';
import { addReplicaMoveCommands } from './cluster-moves.ts';

const WATCH_EVERY_MS = 500;
/** How long `cluster status` waits for the list of reassignments and the balancer's plan. */
const ACTIVITY_MS = 2000;

export function clusterCommand(host: ProcessHost): Command {
  const cluster = new Command('cluster').description(
    'Show the cluster, move replicas and leadership, remove brokers and voters.',
  );
  withClusterConnectionOptions(
    cluster
      .command('status')
      .description('brokers, their disks, leaders, in-sync replicas, the controller quorum')
      .addOption(new Option('-w, --watch', 'refresh until Ctrl-C').conflicts('check'))
      .option(
        '--check',
        'exit code 1 if a broker or controller is missing, a disk is full or a partition lacks replicas, with the reasons',
      )
      .option(
        '--every <ms>',
        'time between refreshes',
        quantityOptionParser(50, 3_600_000, 'ms'),
        WATCH_EVERY_MS,
      )
      .action(commandAction(host, status)),
  );
  addReplicaMoveCommands(cluster, host);
  addBrokerCommands(cluster, host);
  withClusterConnectionOptions(
    cluster
      .command('elect-preferred [topic]')
      .description('move leadership to the preferred replicas, if they are in sync')
      .action(commandAction(host, electPreferred)),
  );
  withClusterConnectionOptions(
    cluster
      .command('remove-broker')
      .addArgument(brokerIdArgument())
      .description(
        'forget a stopped broker without replicas; if it starts again, it registers again',
      )
      .action(commandAction(host, removeBroker)),
  );
  withClusterConnectionOptions(
    cluster
      .command('add-voter')
      .addArgument(brokerIdArgument('a running node with the role controller'))
      .description('give a node a vote in the quorum')
      .action(commandAction(host, addVoter)),
  );
  withClusterConnectionOptions(
    cluster
      .command('remove-voter')
      .addArgument(brokerIdArgument())
      .description('take the vote in the quorum from a node, until add-voter gives it back')
      .action(commandAction(host, removeVoter)),
  );
  return cluster;
}

async function status(
  context: CommandContext,
  options: { watch?: boolean; check?: boolean; every: number },
): Promise<ExitCode> {
  const { admin } = await context.connect();
  const { out } = context;
  const show = ({ cluster, nodes, activity }: Status): string =>
    out.json
      ? JSON.stringify(clusterJson({ cluster, nodes, activity }))
      : clusterText(
          escapeControlCharactersDeep(cluster),
          nodes,
          escapeControlCharactersDeep(activity),
          out.style,
        );
  if (options.watch === true) {
    await watchUntilInterrupted(context, options.every, async () =>
      show(await askStatus(context, admin)),
    );
    return EXIT_CODES.ok;
  }
  const found = await askStatus(context, admin);
  out.line(show(found));
  const problems = options.check === true ? clusterProblems(found.cluster, found.nodes) : [];
  if (problems.length === 0) return EXIT_CODES.ok;
  throw new CommandError(`the cluster is not healthy: ${problems.join('; ')}`);
}

interface Status {
  readonly cluster: DescribedCluster;
  readonly nodes: NodeDescriptions;
  readonly activity: ReplicaMoveActivity;
}

async function askStatus(context: CommandContext, admin: Admin): Promise<Status> {
  const cluster = await admin.describeCluster();
  const briefly = { timeoutMs: context.allowing(ACTIVITY_MS) };
  const ask = { list: () => admin.moves.list(briefly), plan: () => admin.moves.rebalance(briefly) };
  const [nodes, activity] = await Promise.all([
    askBrokers(context, cluster),
    cluster.controllerId < 0 ? {} : fetchMoveActivity(ask),
  ]);
  return { cluster, nodes, activity };
}

/** Builds the output of `cluster status --json`. */
const clusterJson = ({ cluster, nodes, activity }: Status): object => ({
  ...cluster,
  brokers: cluster.brokers.map((broker) => ({
    ...broker,
    version: nodes.get(broker.id)?.version ?? null,
    damagedReplicas: nodes.get(broker.id)?.damagedReplicas ?? null,
    repairedSegments: nodes.get(broker.id)?.repairedSegments ?? null,
    disk: nodes.get(broker.id)?.disk ?? null,
  })),
  moves: activity.listed ?? null,
  suggestion: activity.suggestion ?? null,
  movesFailure: activity.failure ?? null,
  clientVersion: VERSION,
  problems: clusterProblems(cluster, nodes),
});

async function askBrokers(
  context: CommandContext,
  { brokers }: DescribedCluster,
): Promise<NodeDescriptions> {
  const serving = brokers.filter(({ fenced }) => !fenced).toSorted((a, b) => a.id - b.id);
  const answers = await askEachBroker(context, serving, MetadataService.getNode, getNodeRequest());
  return new Map(answers.flatMap(({ id, answer }) => (answer === undefined ? [] : [[id, answer]])));
}

async function electPreferred(
  context: CommandContext,
  topic: string | undefined,
): Promise<ExitCode> {
  const { admin } = await context.connect();
  const results = await admin.electLeaders(topic === undefined ? {} : { topic });
  const failed = results.filter(({ error }) => error !== undefined);
  const outcome = results.map(({ error, ...moved }) => ({
    ...moved,
    error: error === undefined ? null : { code: error.code, message: error.message },
  }));
  context.out.result(outcome, () =>
    results.length === 0
      ? 'every partition is already led by its preferred leader'
      : formatTable(
          ['topic', 'partition', 'leader', 'outcome'],
          results.map(({ topic: name, partition, leader, error }) => [
            name,
            partition,
            leader ?? 'none',
            error?.message ?? 'moved',
          ]),
        ),
  );
  if (failed.length === 0) return EXIT_CODES.ok;
  context.out.note(
    `leadership of ${formatCountWithNoun(failed.length, 'partition')} could not be moved`,
  );
  return EXIT_CODES.failed;
}

async function removeBroker(context: CommandContext, broker: number): Promise<void> {
  const { admin } = await context.connect();
  await admin.unregisterBroker(broker);
  context.out.result({ removed: broker }, () => `broker ${broker} is removed`);
}

async function addVoter(context: CommandContext, voter: number): Promise<void> {
  const { admin } = await context.connect();
  await admin.addVoter(voter);
  context.out.result({ added: voter }, () => `voter ${voter} is added`);
}

async function removeVoter(context: CommandContext, voter: number): Promise<void> {
  const { admin } = await context.connect();
  await admin.removeVoter(voter);
  context.out.result({ removed: voter }, () => `voter ${voter} is removed`);
}
