/** `relevo cluster decommission`, `degrade` and `can-stop`. */
import { setTimeout as delay } from 'node:timers/promises';
import { Argument, Option, type Command } from 'commander';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import {
  waitTimeoutOption,
  suggestedWatchMovesCommand,
  withMoveProgress,
} from '../moves/following.ts';
import { movePlanSummary } from '../moves/moves-view.ts';
import { relevoCommandLineText } from '../suggested-command.ts';
import { durationText } from '../units.ts';

const ASK_EVERY_MS = 500;

export const brokerIdArgument = (meaning = 'the id that "relevo cluster status" shows'): Argument =>
  new Argument('<id>', meaning).argParser(integerOptionParser(0, 2 ** 31 - 1));

export function addBrokerCommands(cluster: Command, host: ProcessHost): void {
  withClusterConnectionOptions(
    cluster
      .command('decommission')
      .description('move all replicas off a live or dead broker, and remove it for good')
      .addArgument(brokerIdArgument())
      .option('--force', 'also if partitions end on fewer racks')
      .option('--dry-run', 'only show what would move, and whether the quorum would shrink')
      .option('--no-wait', 'only begin; the cluster does the rest')
      .addOption(waitTimeoutOption().conflicts('wait'))
      .addOption(
        new Option('--cancel', 'keep the broker after all').conflicts([
          'timeout',
          'force',
          'wait',
          'dryRun',
        ]),
      )
      .action(commandAction(host, decommission)),
  );
  withClusterConnectionOptions(
    cluster
      .command('degrade')
      .description('let a broker lead and stay in sync only where it is needed; it keeps copying')
      .addArgument(brokerIdArgument())
      .option('--end', 'end that, also if the controller began it')
      .action(commandAction(host, degrade)),
  );
  withClusterConnectionOptions(
    cluster
      .command('can-stop')
      .description('exit code 0 if the broker can stop now without costing availability, else 1')
      .addArgument(brokerIdArgument())
      .option('--wait', 'wait until it can')
      .addOption(waitTimeoutOption().implies({ wait: true }))
      .action(commandAction(host, canStop)),
  );
}

interface WaitOptions {
  readonly wait?: boolean;
  readonly timeout?: number;
}

interface DecommissionOptions extends WaitOptions {
  readonly cancel?: boolean;
  readonly dryRun?: boolean;
  readonly force?: boolean;
}

async function decommission(
  context: CommandContext,
  broker: number,
  { wait, timeout, cancel, dryRun, force = false }: DecommissionOptions,
): Promise<void> {
  const { brokers } = (await context.connect()).admin;
  const { out } = context;
  if (cancel === true) {
    await brokers.cancelDecommission(broker);
    out.result({ broker, cancelled: true }, () => `broker ${broker} stays in the cluster`);
    return;
  }
  if (dryRun === true) {
    const planned = await brokers.planDecommission(broker, { force });
    out.result({ broker, removed: false, ...planned }, ({ notes }) =>
      [`would decommission broker ${broker}: ${movePlanSummary(planned)}`, ...notes].join('\n'),
    );
    return;
  }
  const warnings = out.json ? [] : (await brokers.planDecommission(broker, { force })).notes;
  if (warnings.length > 0) out.note(...warnings);
  const plan = await brokers.decommission(broker, { force });
  const begun = `decommissioning broker ${broker}: ${movePlanSummary(plan)}`;
  if (wait === false) {
    out.result({ broker, removed: false, ...plan }, ({ notes }) => [begun, ...notes].join('\n'));
    if (!out.json) out.note(`to follow: ${suggestedWatchMovesCommand(context)}`);
    return;
  }
  if (!out.json) out.note(begun, ...plan.notes.filter((note) => !warnings.includes(note)));
  out.noteCluster();
  const tookMs = await withMoveProgress(
    context,
    (more) => brokers.waitUntilRemoved(broker, more),
    timeout,
  );
  out.result(
    { broker, removed: true, ...plan },
    () =>
      `broker ${broker} is removed, after ${durationText(tookMs)}; its data is no longer needed`,
  );
}

async function degrade(
  context: CommandContext,
  broker: number,
  { end = false }: { readonly end?: boolean },
): Promise<void> {
  const { brokers } = (await context.connect()).admin;
  await (end ? brokers.endDegradation(broker) : brokers.degrade(broker));
  const undo = relevoCommandLineText(context, `cluster degrade ${broker} --end`);
  context.out.result({ broker, degraded: !end }, () =>
    end ? `broker ${broker} is not degraded` : `broker ${broker} is degraded, until: ${undo}`,
  );
}

async function canStop(
  context: CommandContext,
  broker: number,
  { wait, timeout = Infinity }: WaitOptions,
): Promise<ExitCode> {
  const { brokers } = (await context.connect()).admin;
  const { out } = context;
  const endMs = performance.now() + (wait === true ? timeout : 0);
  let check = await brokers.canStop(broker);
  if (!check.canStop && wait === true && !out.json) {
    out.note(`waiting until broker ${broker} can stop:`, ...listed(check.reasons));
  }
  while (!check.canStop && performance.now() < endMs) {
    await delay(ASK_EVERY_MS);
    check = await brokers.canStop(broker);
  }
  out.result({ broker, ...check }, ({ reasons }) =>
    check.canStop
      ? `broker ${broker} can stop`
      : [`broker ${broker} cannot stop now:`, ...listed(reasons)].join('\n'),
  );
  return check.canStop ? EXIT_CODES.ok : EXIT_CODES.failed;
}

const listed = (reasons: readonly string[]): string[] => reasons.map((reason) => `  - ${reason}`);
