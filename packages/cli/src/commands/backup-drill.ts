/** `relevo backup drill`: tries a restore on this machine, without a cluster. */
import { Command } from 'commander';
import type { ListedPoints } from '@relevo/client';
import { restorePointText } from '../backup/backup-view.ts';
import { runRestoreDrill, type RestoreDrillReport } from '../backup/drill.ts';
import { parseRestorePointChoice } from '../backup/point-choice.ts';
import {
  commandAction,
  withOutputOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, usageError } from '../exit-codes.ts';
import { progressReporter } from '../moves/following.ts';
import { formatTable } from '../cli-output.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import type { CliKeyValueSettings } from '../setting-options.ts';
import type { TerminalStyle } from '../style.ts';
import { isoTime } from '../time.ts';
import { bytesText, durationText } from '../units.ts';

interface DrillOptions {
  readonly config?: string;
  readonly set?: CliKeyValueSettings;
  readonly cluster?: string;
}

export const restoreDrillCommand = (host: ProcessHost): Command =>
  withOutputOptions(new Command('drill'))
    .description(
      'restore a point into a throw-away broker on this machine, and read all of it. It only reads the store, and ' +
        'needs no cluster; exit code 1 if the point does not restore, and 75 if it could not be checked',
    )
    .argument('[point]', 'an id, latest, or the last point up to a time or age', 'latest')
    .option('-c, --config <file>', "a broker's file, for its archive.* settings (RELEVO_CONFIG)")
    .option(
      '--set <key=value>',
      'an archive.* setting; overrides the file and RELEVO_ARCHIVE_…; may be repeated',
      archiveSetting,
    )
    .option('--cluster <id>', 'the cluster id or folder, if several clusters share the store')
    .action(commandAction(host, drill));

function archiveSetting(
  text: string,
  earlier: CliKeyValueSettings | undefined,
): CliKeyValueSettings {
  const [, key, value = ''] = /^(archive\.[^=]+)=(.*)$/.exec(text) ?? [];
  if (key === undefined) throw usageError(`--set ${text}: use archive.NAME=VALUE`);
  return { ...earlier, [key]: value };
}

async function drill(
  { host: { env }, out, signal }: CommandContext,
  given: string,
  { config = env['RELEVO_CONFIG'], set = {}, cluster }: DrillOptions,
): Promise<void> {
  const wanted = parseRestorePointChoice(out, given);
  const sources = {
    file: config ? expandHomeInPathOption(config, env) : undefined,
    environment: env,
    flags: set,
  };
  // Import lazily, so that the other `backup` subcommands do not load the broker's code.
  const { withScratchBroker } = await import('../backup/scratch-broker.ts');
  const report = await withScratchBroker(sources, signal, async (broker) => {
    const list = (): Promise<ListedPoints> => broker.admin.backups.list({ signal: broker.signal });
    const store = broker.node.settings.current['archive.store'];
    const id = choose(await list(), wanted, { store, cluster });
    return runRestoreDrill(broker, id, progressReporter(out)).catch(async (error: unknown) => {
      // Check whether the test restore failed because the live cluster has deleted the restore
      // point meanwhile.
      const { points, problems } = await list();
      if (points.some((one) => one.id === id) || problems.some((one) => one.includes(id)))
        throw error;
      throw new CommandError(
        `the point ${id} has expired during the drill: use one from "relevo backup create", which stays for backup.retention.ms`,
        EXIT_CODES.unavailable,
      );
    });
  });
  out.progressDone();
  out.result(report, (shown) => reportText(shown, out.style));
}

/** Returns the id of the backup to test. Throws if none matches, or if backups of several clusters do. */
function choose(
  { points, problems }: ListedPoints,
  wanted: string | number,
  { store, cluster }: { readonly store: string; readonly cluster: string | undefined },
): string {
  const latest = new Map(points.map((point) => [point.generation, point]));
  const choices = [...latest.values()].map(
    ({ clusterId, generation, id }) =>
      `  cluster ${clusterId}, folder ${generation}: its latest point is ${id}`,
  );
  const refusal = (why: string): Error => new CommandError([why, ...choices].join('\n'));
  const matching = points
    .filter(({ clusterId, generation }) => [undefined, clusterId, generation].includes(cluster))
    .filter(({ id, stalePartitions }) => id === wanted || stalePartitions.length === 0)
    .filter(({ id, timeMs }) =>
      typeof wanted === 'number' ? timeMs <= wanted : ['latest', id].includes(wanted),
    );
  const last = matching.at(-1);
  // An unreadable backup may be the one that the user wants. So fail if there is any, unless the
  // wanted backup was found by its exact id.
  if (last?.id !== wanted && problems.length > 0)
    throw refusal(`${problems[0]}, or choose another point by its id`);
  if (last === undefined)
    throw refusal(`${store} has no ${points.length > 0 ? 'such ' : ''}restore point`);
  if (last.isDisputed && last.id !== wanted)
    throw refusal(
      `two clusters have written to the folder ${last.generation}: choose a point by its id`,
    );
  if (matching.every(({ generation }) => generation === last.generation)) return last.id;
  throw refusal(`${store} has points of several clusters: choose a folder with --cluster`);
}

function reportText(
  { point, topics, warnings, restoreMs, readMs }: RestoreDrillReport,
  style: TerminalStyle,
): string {
  const rows = topics.map((one) => [one.topic, one.partitions, one.records, bytesText(one.bytes)]);
  return [
    `${formatTable(['topic', 'partitions', 'records', 'size'], rows, style)}\n`,
    ...warnings.map((warning) => `${style.yellow('warning')}: ${warning}`),
    `${style.green('passed')}: ${restorePointText(point)} of cluster ${point.clusterId}, from ${isoTime(point.timeMs)}`,
    `restored in ${durationText(restoreMs)}, and read in ${durationText(readMs)}`,
  ].join('\n');
}
