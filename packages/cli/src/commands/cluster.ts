/** `relevo cluster`: shows the status, moves leadership, removes brokers and voters. */
import { setTimeout as delay } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { messageOf } from '@relevo/base/errors';
import { VERSION } from '@relevo/base/version';
import { printableCopy } from '@relevo/base/printable';
import type { DescribedCluster } from '@relevo/client';
import { MetadataService, getNodeRequest } from '@relevo/rpc/gen/client/metadata';
import { clusterProblems } from '../cluster-problems.ts';
import { clusterText, type Nodes } from '../cluster-view.ts';
import {
  action,
  integerBetween,
  withClusterOptions,
  type CommandContext,
  type Host,
} from '../context.ts';
import { askEachBroker } from '../each-broker.ts';
import { CommandError, EXIT, type ExitCode } from '../exit-codes.ts';
import { liveDisplay } from '../live-display.ts';
import { table } from '../output.ts';
import { plural } from '../units.ts';
import { quantityBetween } from '../quantity-options.ts';

const WATCH_EVERY_MS = 500;

export function clusterCommand(host: Host): Command {
  const cluster = new Command('cluster').description(
    'Show the cluster, move leadership, remove brokers and voters.',
  );
  withClusterOptions(
    cluster
      .command('status')
      .description('brokers, leaders, in-sync replicas, the controller quorum')
      .addOption(new Option('-w, --watch', 'refresh until Ctrl-C').conflicts('check'))
      .option(
        '--check',
        'exit code 1 if a broker or controller is missing or a partition lacks replicas, with the reasons',
      )
      .option(
        '--every <ms>',
        'time between refreshes',
        quantityBetween(50, 3_600_000, 'ms'),
        WATCH_EVERY_MS,
      )
      .action(action(host, status)),
  );
  withClusterOptions(
    cluster
      .command('elect-preferred [topic]')
      .description('move leadership to the preferred replicas, if they are in sync')
      .action(action(host, electPreferred)),
  );
  withClusterOptions(
    cluster
      .command('remove-broker')
      .argument('<id>', 'the id that "relevo cluster status" shows', integerBetween(0, 2 ** 31 - 1))
      .description(
        'forget a stopped broker without replicas; if it starts again, it registers again',
      )
      .action(action(host, removeBroker)),
  );
  withClusterOptions(
    cluster
      .command('add-voter')
      .argument('<id>', 'a running node with the role controller', integerBetween(0, 2 ** 31 - 1))
      .description('give a node a vote in the quorum')
      .action(action(host, addVoter)),
  );
  withClusterOptions(
    cluster
      .command('remove-voter')
      .argument('<id>', 'the id that "relevo cluster status" shows', integerBetween(0, 2 ** 31 - 1))
      .description('take the vote in the quorum from a node, until add-voter gives it back')
      .action(action(host, removeVoter)),
  );
  return cluster;
}

async function status(
  context: CommandContext,
  options: { watch?: boolean; check?: boolean; every: number },
): Promise<ExitCode> {
  const { admin } = await context.connect();
  const { out } = context;
  if (options.watch !== true) {
    const cluster = await admin.describeCluster();
    const known = await askBrokers(cluster);
    out.result(clusterJson(cluster, known), () =>
      clusterText(printableCopy(cluster), known, out.style),
    );
    const problems = options.check === true ? clusterProblems(cluster, known) : [];
    if (problems.length === 0) return EXIT.ok;
    throw new CommandError(`the cluster is not healthy: ${problems.join('; ')}`);
  }
  const show = await liveDisplay(context);
  while (!context.signal.aborted && context.out.open) {
    try {
      const cluster = await admin.describeCluster();
      const known = await askBrokers(cluster);
      const json = (): string => JSON.stringify(clusterJson(cluster, known));
      show(out.json ? json() : clusterText(printableCopy(cluster), known, out.style));
    } catch (thrown) {
      // Keep watching through an election.
      show(context.out.json ? JSON.stringify({ error: messageOf(thrown) }) : messageOf(thrown));
    }
    await delay(options.every, undefined, { signal: context.signal }).catch(() => undefined);
  }
  return EXIT.ok;
}

/** The cluster with the versions of its brokers and of this program, and what is wrong. */
const clusterJson = (cluster: DescribedCluster, nodes: Nodes): object => ({
  ...cluster,
  brokers: cluster.brokers.map((broker) => ({
    ...broker,
    version: nodes.get(broker.id)?.version ?? null,
    damagedReplicas: nodes.get(broker.id)?.damagedReplicas ?? null,
    repairedSegments: nodes.get(broker.id)?.repairedSegments ?? null,
  })),
  clientVersion: VERSION,
  problems: clusterProblems(cluster, nodes),
});

async function askBrokers({ brokers }: DescribedCluster): Promise<Nodes> {
  const serving = brokers.filter(({ fenced }) => !fenced).toSorted((a, b) => a.id - b.id);
  const answers = await askEachBroker(serving, MetadataService.getNode, getNodeRequest());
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
      : table(
          ['topic', 'partition', 'leader', 'outcome'],
          results.map(({ topic: name, partition, leader, error }) => [
            name,
            partition,
            leader ?? 'none',
            error?.message ?? 'moved',
          ]),
        ),
  );
  if (failed.length === 0) return EXIT.ok;
  context.out.note(`leadership of ${plural(failed.length, 'partition')} could not be moved`);
  return EXIT.failed;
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
