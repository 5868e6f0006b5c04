/** The commands of `relevo backup` that look after the store itself: reset, folders and release. */
import type { Command } from 'commander';
import type { RemoteOnlyRecords } from '@relevo/client';
import { foldersText, lossesText, releaseText } from '../backup/backup-view.ts';
import { action, explain, type CommandContext, type Host } from '../context.ts';
import { plural } from '../units.ts';

export function addStoreCommands(backup: Command, host: Host): void {
  backup
    .command('reset')
    .description(
      'begin anew in a store that was lost or replaced. Only shows what would be forgotten and lost, unless --execute is given',
    )
    .option('--execute', 'forget all points and uploads')
    .option('--accept-loss', 'also give up the records that are only in the store')
    .action(action(host, reset));
  backup
    .command('folders')
    .description('list the clusters in the store, with their sizes, pins and last signs of life')
    .action(action(host, folders));
  backup
    .command('release')
    .description(
      'delete the points, pins and objects of a cluster that is gone. Only shows what is at risk, unless --execute is given',
    )
    .argument('<folder>', 'from "relevo backup folders"')
    .option('--execute', 'delete them')
    .action(action(host, release));
}

async function reset(
  { connect, out }: CommandContext,
  {
    execute = false,
    acceptLoss = false,
  }: { readonly execute?: boolean; readonly acceptLoss?: boolean },
): Promise<void> {
  const { backups } = (await connect()).admin;
  const { points, store } = await backups.status();
  const losses = await backups.planReset().catch((error: unknown): readonly RemoteOnlyRecords[] => {
    // Older brokers make no plan. They refuse a reset that would lose records.
    if (explain(error).code === 'UNSUPPORTED_VERSION' && store && !acceptLoss) return [];
    throw error;
  });
  if (!out.json && losses.length > 0)
    out.result({ losses }, (shown) => `${lossesText(shown.losses, out.style)}\n`);
  const done = execute ? await backups.reset({ acceptLoss }) : {};
  const forgotten = plural(points, 'restore point');
  out.result({ store, points, losses, ...done, executed: execute }, (shown) =>
    execute
      ? `the cluster has forgotten ${forgotten}, and uploads everything to ${shown.store} again`
      : `the cluster would forget ${forgotten}, and upload everything to ${shown.store} again`,
  );
  const flags = losses.length > 0 ? '--execute --accept-loss' : '--execute';
  if (!execute && !out.json)
    out.note(`nothing was changed; to do this: relevo backup reset ${flags}`);
}

async function folders({ connect, out }: CommandContext): Promise<void> {
  const listed = await (await connect()).admin.backups.folders();
  out.result({ folders: listed }, (shown) => foldersText(shown.folders, Date.now(), out.style));
}

async function release(
  { connect, out }: CommandContext,
  folder: string,
  { execute = false }: { readonly execute?: boolean },
): Promise<void> {
  const released = await (
    await connect()
  ).admin.backups.release(folder, { validateOnly: !execute });
  out.result({ ...released, executed: execute }, (shown) =>
    releaseText(shown, Date.now(), out.style),
  );
  if (!execute && !out.json)
    out.note(
      `nothing was changed; to do this: relevo backup release ${released.folder.generation} --execute`,
    );
}
