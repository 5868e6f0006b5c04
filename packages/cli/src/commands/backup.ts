/** `relevo backup`: status, list, create, verify, restore and reset. */
import { Command, Option } from 'commander';
import type { Admin, PointRestoreOptions } from '@relevo/client';
import {
  loadedText,
  remoteOnlyRecordLossesText,
  restorePointText,
  restorePointsText,
  restoredClusterText,
  backupStatusText,
  topicRestorePlanText,
} from '../backup/backup-view.ts';
import { chooseRestorePoint, parseRestorePointChoice } from '../backup/point-choice.ts';
import {
  commandAction,
  explainError,
  printError,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { progressReporter } from '../moves/following.ts';
import type { CliOutput } from '../cli-output.ts';
import { relevoCommandLineText } from '../suggested-command.ts';
import { bytesText, formatCount, formatCountWithNoun } from '../units.ts';
import { restoreDrillCommand } from './backup-drill.ts';
import { addKeepFolderCommand } from './backup-keep-folder.ts';
import { addBackupStoreCommands } from './backup-store.ts';

const POINT = 'an id, latest, or the last point up to a time (2026-11-21T08:00:00Z) or age (15m)';
const REPEATED = 'an earlier command has made this restore, so nothing was changed';
const UNANSWERED = new Set(['ARCHIVE_UNAVAILABLE', 'NO_BROKER', 'TIMED_OUT', 'REQUEST_TIMED_OUT']);

export function backupCommand(host: ProcessHost): Command {
  const backup = new Command('backup').description(
    'Restore points of the running cluster. The brokers need the setting archive.store.',
  );
  backup
    .command('status')
    .description(
      'show the last point, upload lag, and local and remote bytes; exit code 1 if something fails',
    )
    .action(commandAction(host, status));
  backup
    .command('list')
    .description('list the points of all clusters in the store')
    .action(commandAction(host, list));
  backup
    .command('create')
    .description('make a point now; exit code 1 if it is partial')
    .action(commandAction(host, create));
  backup
    .command('verify')
    .description(
      'let the cluster download and check a point; exit code 1 if it is damaged, and 75 if it could not be checked',
    )
    .argument('[point]', POINT, 'latest')
    .action(
      commandAction(host, (context, given: string) =>
        verify(context, given).catch((error: unknown) => reportUnchecked(context.out, error)),
      ),
    );
  backup
    .command('restore')
    .description(
      'restore one topic, or everything into a cluster without topics. For a cluster, only shows what would come back, unless --execute is given',
    )
    .argument('<point>', POINT)
    .option('--topic <topic>', 'only this topic, from a point of this cluster; it never overwrites')
    .option('--as <name>', 'restore the topic under another name')
    .addOption(
      new Option(
        '--groups <where>',
        "put the topic's groups and queues back to the point, or let them start anew. Without it, they are shown",
      ).choices(['point', 'none']),
    )
    .option('--execute', 'restore the cluster')
    .option('--accept-loss', 'restore the rest, if objects of the point are missing from the store')
    .option('--no-wait', 'do not wait until the partitions serve clients')
    .action(commandAction(host, restore));
  backup
    .command('reset')
    .description(
      'begin anew in a store that was lost or replaced. Only shows what would be forgotten and lost, unless --execute is given',
    )
    .option('--execute', 'forget all points and uploads')
    .option('--accept-loss', 'also give up the records that are only in the store')
    .action(commandAction(host, reset));
  addBackupStoreCommands(backup, host);
  addKeepFolderCommand(backup, host);
  backup.commands.forEach(withClusterConnectionOptions);
  return backup.addCommand(restoreDrillCommand(host));
}

async function status({ connect, out }: CommandContext): Promise<ExitCode> {
  const found = await (await connect()).admin.backups.status();
  out.result(found, (shown) => backupStatusText(shown, Date.now(), out.style));
  return found.problems.length > 0 ? EXIT_CODES.failed : EXIT_CODES.ok;
}

async function list({ connect, out }: CommandContext): Promise<void> {
  const listed = await (await connect()).admin.backups.list();
  out.result(listed, (shown) => restorePointsText(shown, out.style));
  if (!out.json) for (const problem of listed.problems) out.note(`warning: ${problem}`);
}

async function create({ connect, out }: CommandContext): Promise<ExitCode> {
  const { admin } = await connect();
  if (!out.json) out.progress('uploading what the store lacks…');
  const point = await admin.backups.create({ allowPartial: true });
  if (!out.json) out.progressDone();
  out.result(point, (shown) => `created ${restorePointText(shown)}`);
  return point.stalePartitions.length > 0 ? EXIT_CODES.failed : EXIT_CODES.ok;
}

async function verify({ connect, out }: CommandContext, given: string): Promise<ExitCode> {
  const wanted = parseRestorePointChoice(out, given);
  const { admin } = await connect();
  const show = progressReporter(out);
  const check = await admin.backups.verify(await chooseRestorePoint(admin, wanted, 'own first'), {
    onProgress: ({ point, checkedBytes }) =>
      show(checkedBytes / (point.bytes || 1), `${bytesText(checkedBytes)} checked`),
  });
  if (!out.json) out.progressDone();
  const intact = check.problems.length === 0;
  const verdict = intact ? out.style.green('intact') : out.style.red('DAMAGED');
  out.result({ ...check, intact }, ({ point, problems }) =>
    [...problems, `${verdict}: ${restorePointText(point)}`].join('\n'),
  );
  return intact ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Reports that a backup could not be checked, because the object store or the cluster is
 * unreachable. This has its own exit code, so that scripts can tell it from a corrupt backup.
 */
function reportUnchecked(out: CliOutput, error: unknown): ExitCode {
  if (!UNANSWERED.has(explainError(error).code)) throw error;
  printError(out, error);
  return EXIT_CODES.unavailable;
}

interface RestoreOptions {
  readonly topic?: string;
  readonly as?: string;
  readonly groups?: 'point' | 'none';
  readonly execute?: boolean;
  readonly acceptLoss?: boolean;
  readonly wait: boolean;
}

async function restore(
  context: CommandContext,
  given: string,
  options: RestoreOptions,
): Promise<void> {
  const { connect, out } = context;
  const { topic, as, groups, wait, acceptLoss = false } = options;
  if (as !== undefined && topic === undefined) throw usageError('--as needs --topic');
  if (groups !== undefined && topic === undefined) throw usageError('--groups needs --topic');
  const wanted = parseRestorePointChoice(out, given);
  const { admin } = await connect();
  if (topic === undefined)
    return restoreCluster(
      context,
      admin,
      await chooseRestorePoint(admin, wanted, 'other'),
      options,
    );
  let point = await chooseRestorePoint(admin, wanted, 'own');
  if ((as ?? topic) === topic && groups !== 'none') {
    const plan = await admin.backups.planTopicRestore(point, { topic });
    point = plan.point;
    // With --json, a restore that goes ahead prints only its result.
    if (plan.readers.length > 0 && !(out.json && groups))
      out.result(plan, (shown) => `${topicRestorePlanText(shown, out.style)}\n`);
  }
  const restored = await admin.backups.restoreTopic(point, {
    topic,
    as,
    groups,
    acceptLoss,
    ...waiting(out, wait),
  });
  if (!out.json) out.progressDone();
  out.result(
    { ...restored, restored: true },
    (shown) =>
      `restored topic ${topic}${as === undefined ? '' : ` as ${as}`} from point ${shown.point}: ` +
      `${formatCountWithNoun(shown.partitions, 'partition')}, ${bytesText(shown.bytes)}`,
  );
  if (!out.json) for (const warning of restored.warnings) out.note(`warning: ${warning}`);
  if (!out.json && restored.isRepeat) out.note(REPEATED);
  noteRestored(context, wait);
}

async function restoreCluster(
  context: CommandContext,
  { backups }: Admin,
  point: string,
  { execute = false, acceptLoss = false, wait }: RestoreOptions,
): Promise<void> {
  const { out } = context;
  const plan = await backups.restoreCluster(point, { validateOnly: true, acceptLoss });
  const { id } = plan.point;
  if (plan.isRepeat && !out.json)
    out.note(`${REPEATED}; ${loadedText(plan, await backups.status())}`);
  else if (!out.json) out.result(plan, (shown) => `${restoredClusterText(shown, out.style)}\n`);
  const restored = execute
    ? await backups.restoreCluster(id, { acceptLoss, ...waiting(out, wait) })
    : plan;
  if (!out.json) out.progressDone();
  out.result(
    { ...restored, executed: execute },
    (shown) =>
      `${execute || plan.isRepeat ? 'restored' : 'would restore'} cluster ${shown.point.clusterId} from ${restorePointText(shown.point)}`,
  );
  const flags = acceptLoss ? '--execute --accept-loss' : '--execute';
  const command = relevoCommandLineText(context, `backup restore ${id} ${flags}`);
  if (execute) noteRestored(context, wait);
  else if (!out.json && !plan.isRepeat)
    out.note(`nothing was changed; to restore this: ${command}`);
}

function noteRestored(context: CommandContext, hasWaited: boolean): void {
  const { out } = context;
  if (out.json) return;
  const command = relevoCommandLineText(context, 'backup status');
  if (!hasWaited) out.note(`the partitions are still loading; to follow: ${command}`);
  out.note('retention applies again after backup.restore.pause.ms: check the settings before then');
}

function waiting(out: CliOutput, wait: boolean): PointRestoreOptions {
  const show = progressReporter(out);
  return {
    wait,
    onProgress: ({ partitions, restoringPartitions, problems }) => {
      const ready = partitions - restoringPartitions;
      const text = `${formatCount(ready)} of ${formatCountWithNoun(partitions, 'partition')} loaded; Ctrl-C ends only the wait`;
      show(ready / (partitions || 1), text, problems[0]);
    },
  };
}

async function reset(
  context: CommandContext,
  {
    execute = false,
    acceptLoss = false,
  }: { readonly execute?: boolean; readonly acceptLoss?: boolean },
): Promise<void> {
  const { connect, out } = context;
  const { backups } = (await connect()).admin;
  const { points, store } = await backups.status();
  const losses = await backups.planReset();
  if (!out.json && losses.length > 0)
    out.result({ losses }, (shown) => `${remoteOnlyRecordLossesText(shown.losses, out.style)}\n`);
  const done = execute ? await backups.reset({ acceptLoss }) : {};
  const forgotten = formatCountWithNoun(points, 'restore point');
  out.result({ store, points, losses, ...done, executed: execute }, (shown) =>
    execute
      ? `the cluster has forgotten ${forgotten}, and uploads everything to ${shown.store} again`
      : `the cluster would forget ${forgotten}, and upload everything to ${shown.store} again`,
  );
  const flags = losses.length > 0 ? '--execute --accept-loss' : '--execute';
  const command = relevoCommandLineText(context, `backup reset ${flags}`);
  if (!execute && !out.json) out.note(`nothing was changed; to do this: ${command}`);
}
