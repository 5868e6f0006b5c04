/** Clusters that share an object store each have a folder in it. These commands manage other clusters' folders. */
import type { Command } from 'commander';
import { clusterFoldersText, clusterBackupsDeletionText } from '../backup/backup-view.ts';
import { commandAction, type CommandContext, type ProcessHost } from '../context.ts';
import { relevoCommandLineText } from '../suggested-command.ts';

export function addBackupStoreCommands(backup: Command, host: ProcessHost): void {
  backup
    .command('folders')
    .description('list the clusters in the store, with their sizes, pins and last signs of life')
    .action(commandAction(host, folders));
  backup
    .command('release')
    .description(
      'delete the points, pins and objects of a cluster that is gone. Only shows what is at risk, unless --execute is given',
    )
    .argument('<folder>', 'from "relevo backup folders"')
    .option('--execute', 'delete them')
    .action(commandAction(host, release));
}

async function folders({ connect, out }: CommandContext): Promise<void> {
  const listed = await (await connect()).admin.backups.folders();
  out.result({ folders: listed }, (shown) =>
    clusterFoldersText(shown.folders, Date.now(), out.style),
  );
}

async function release(
  context: CommandContext,
  folder: string,
  { execute = false }: { readonly execute?: boolean },
): Promise<void> {
  const { connect, out } = context;
  const released = await (
    await connect()
  ).admin.backups.release(folder, { validateOnly: !execute });
  out.result({ ...released, executed: execute }, (shown) =>
    clusterBackupsDeletionText(shown, Date.now(), out.style),
  );
  const command = relevoCommandLineText(
    context,
    'backup release --execute',
    released.folder.generation,
  );
  if (!execute && !out.json) out.note(`nothing was changed; to do this: ${command}`);
}
