/** `relevo cluster rebalance`, `move` and `moves`. */
import { InvalidArgumentError, Option, type Command } from 'commander';
import { escapeControlCharactersDeep } from '@relevo/base/printable';
import type { Admin } from '@relevo/client';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, usageError } from '../exit-codes.ts';
import { watchUntilInterrupted } from '../live-display.ts';
import {
  PROGRESS_LINE_INTERVAL_MS,
  waitForMoves,
  moveThrottleOptionOf,
  waitTimeoutOption,
  withReplicaMoveOptions,
  withMoveProgress,
  type ReplicaMoveFlags,
} from '../moves/following.ts';
import { replicaMovesText, movePlanText } from '../moves/moves-view.ts';
import { quantityOptionParser } from '../quantity-options.ts';

const TERMINAL_EVERY_MS = 500;
const NUMBER = integerOptionParser(0, 2 ** 31 - 1);

export function addReplicaMoveCommands(cluster: Command, host: ProcessHost): void {
  withClusterConnectionOptions(
    withReplicaMoveOptions(
      cluster
        .command('rebalance')
        .description('show the moves that would even out replicas, leaders and bytes')
        .option('--execute', 'start them')
        .addOption(
          new Option('--cancel', 'end the running rebalance').conflicts([
            'execute',
            'throttle',
            'wait',
          ]),
        ),
    ).action(commandAction(host, rebalance)),
  );
  withClusterConnectionOptions(
    cluster
      .command('moves')
      .description('show the progress of moving replicas, and why a move is stalled')
      .argument('[topic...]', 'default: all')
      .addOption(new Option('-w, --watch', 'refresh until Ctrl-C').conflicts(['wait', 'timeout']))
      .option(
        '--every <ms>',
        'time between refreshes (default: 500ms on a terminal, else 5s)',
        quantityOptionParser(50, 3_600_000, 'ms'),
      )
      .option('--wait', 'wait until nothing moves')
      .addOption(waitTimeoutOption().implies({ wait: true }))
      .action(commandAction(host, moves)),
  );
  withClusterConnectionOptions(
    withReplicaMoveOptions(
      cluster
        .command('move')
        .description('move partitions to brokers of your choice; the balancer leaves them there')
        .argument('<topic>')
        .argument('[partition...]', 'their numbers', partitionList)
        .option('--replicas <ids>', 'for example 4,2,3; the first is the preferred leader', idList)
        .option('--force', 'allow another number of replicas than the partitions have')
        .addOption(
          new Option(
            '--cancel',
            'cancel their moves; without partitions, all of the topic',
          ).conflicts(['replicas', 'force', 'throttle', 'wait']),
        ),
    ).action(commandAction(host, move)),
  );
}

const partitionList = (text: string, earlier: readonly number[] = []): readonly number[] => [
  ...new Set([...earlier, ...text.split(',').map(NUMBER)]),
];

function idList(text: string): readonly number[] {
  if (/^\d+(?:,\d+)*$/.test(text)) return text.split(',').map(NUMBER);
  throw new InvalidArgumentError('Use ids of brokers with commas between them, such as 4,2,3.');
}

async function rebalance(
  context: CommandContext,
  options: ReplicaMoveFlags & { readonly execute?: boolean; readonly cancel?: boolean },
): Promise<void> {
  const { execute = false, wait } = options;
  if (wait === true && !execute) throw usageError('--wait needs --execute, which starts the moves');
  const { admin } = await context.connect();
  const { out } = context;
  if (options.cancel === true) {
    const cancelled = await admin.moves.cancelRebalance();
    return out.result({ cancelled: true, ...cancelled }, ({ notes }) =>
      ['no rebalance runs any more', ...notes].join('\n'),
    );
  }
  const plan = await admin.moves.rebalance({ execute, ...moveThrottleOptionOf(options) });
  out.result({ ...plan, executed: execute }, (shown) => movePlanText(shown, out.style));
  if (execute && (plan.moves.length > 0 || wait === true))
    await waitForMoves(context, admin, options);
  else if (plan.moves.length > 0 && !out.json) out.note('this is a plan; --execute starts it');
}

interface MovesOptions {
  readonly watch?: boolean;
  readonly every?: number;
  readonly wait?: boolean;
  readonly timeout?: number;
}

async function moves(
  context: CommandContext,
  topics: readonly string[],
  options: MovesOptions,
): Promise<void> {
  const { admin } = await context.connect();
  const { out } = context;
  const look = async (): Promise<string> => {
    const listed = await admin.moves.list({ topics });
    return out.json
      ? JSON.stringify(listed)
      : replicaMovesText(escapeControlCharactersDeep(listed), out.style);
  };
  if (options.watch === true) {
    // List once before watching, so that a mistyped topic fails the command. `watchUntilInterrupted` keeps going
    // after errors.
    if (topics.length > 0) await look();
    return watchUntilInterrupted(
      context,
      options.every ?? (out.terminal ? TERMINAL_EVERY_MS : PROGRESS_LINE_INTERVAL_MS),
      look,
    );
  }
  if (options.wait === true) {
    await withMoveProgress(
      context,
      (more) => admin.moves.wait({ ...more, topics }),
      options.timeout,
    );
  }
  out.line(await look());
}

interface ManualOptions extends ReplicaMoveFlags {
  readonly replicas?: readonly number[];
  readonly force?: boolean;
  readonly cancel?: boolean;
}

async function move(
  context: CommandContext,
  topic: string,
  numbers: readonly number[],
  options: ManualOptions,
): Promise<void> {
  if (options.cancel === true) return cancel(context, topic, numbers);
  const { replicas, force = false } = options;
  if (replicas === undefined || numbers.length === 0) {
    throw usageError(
      `name partitions and brokers: relevo cluster move ${topic} 0 --replicas 4,2,3`,
    );
  }
  const { admin } = await context.connect();
  const partitions = numbers.map((partition) => ({ topic, partition, replicas }));
  await checkPartitions(admin, topic, numbers, force ? undefined : replicas.length);
  await admin.moves.start({
    partitions,
    keepReplicationFactor: !force,
    ...moveThrottleOptionOf(options),
  });
  context.out.result({ partitions }, () =>
    numbers.map((number) => `${topic}-${number} moves to ${replicas.join(',')}`).join('\n'),
  );
  await waitForMoves(context, admin, options, [topic]);
}

/** Validates all partitions up front. Otherwise the cluster would start moving the valid ones and refuse the rest. */
async function checkPartitions(
  admin: Admin,
  topic: string,
  numbers: readonly number[],
  factor?: number,
): Promise<void> {
  const { partitions } = await admin.describeTopic(topic);
  for (const number of numbers) {
    const found = partitions[number];
    if (found === undefined) {
      throw new CommandError(
        `topic "${topic}" has no partition ${number}; its last is ${partitions.length - 1}`,
      );
    }
    const has = found.replicas.length - found.adding.length;
    if (
      factor === undefined ||
      factor === has ||
      factor === found.replicas.length - found.removing.length
    )
      continue;
    throw new CommandError(
      `the replication factor of ${topic}-${number} is ${has}, but --replicas names ${factor}: name all brokers ` +
        'that shall have it, or change the factor with --force',
    );
  }
}

async function cancel(
  context: CommandContext,
  topic: string,
  numbers: readonly number[],
): Promise<void> {
  const { admin } = await context.connect();
  await checkPartitions(admin, topic, numbers);
  // If the user named no partitions, cancel reassignments for all partitions of the topic. Include
  // those that are not moving yet, because a request to reassign them may be in flight.
  const wanted =
    numbers.length > 0 ? new Set(numbers) : (await admin.describeTopic(topic)).partitions.keys();
  const partitions = [...wanted].sort((a, b) => a - b).map((partition) => ({ topic, partition }));
  const cancelled = await admin.moves.cancel({ partitions });
  context.out.result({ cancelled }, () =>
    cancelled.length === 0
      ? 'nothing to cancel: no such move is running'
      : cancelled.map(({ partition }) => `cancelled the move of ${topic}-${partition}`).join('\n'),
  );
}
