/** Clusters that share an object store each have a folder in it. These commands manage other clusters' folders. */
import type { Command } from 'commander';
import { clusterFoldersText, clusterBackupsDeletionText } from '../backup/backup-view.ts';
import { commandAction, explainError, type CommandContext, type ProcessHost } from '../context.ts';
import { relevoCommandLineText } from '../suggested-command.ts';

const FOLDER_NAME = /^[0-9a-f]{16}$/;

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
  const { backups } = (await connect()).admin;
  const released = await backups
    .release(folder, { validateOnly: !execute })
    .catch((error: unknown) => {
      // A release leaves no trace, so the repetition of an interrupted command finds no folder.
      const isGone = explainError(error).code === 'RESOURCE_NOT_FOUND' && FOLDER_NAME.test(folder);
      if (isGone && execute) return undefined;
      throw error;
    });
  if (released === undefined) {
    const { store } = await backups.status();
    return out.result(
      { executed: false },
      () => `${store} has no folder ${folder}, so nothing is left to release there`,
    );
  }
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
