/** `relevo backup keep-folder`: an operator says which of two clusters with one identity keeps the folder. */
import type { Command } from 'commander';
import type { KeptFolder } from '@relevo/client';
import { commandAction, type CommandContext, type ProcessHost } from '../context.ts';
import { relevoCommandLineText } from '../suggested-command.ts';

export function addKeepFolderCommand(backup: Command, host: ProcessHost): void {
  backup
    .command('keep-folder')
    .description(
      'let this cluster keep its folder in the store, after its disks were copied, moved or rolled back. Only shows what that means, unless --execute is given',
    )
    .option('--execute', 'keep the folder')
    .action(commandAction(host, keepFolder));
}

async function keepFolder(
  context: CommandContext,
  { execute = false }: { readonly execute?: boolean },
): Promise<void> {
  const { connect, out } = context;
  const kept = await (await connect()).admin.backups.keepFolder({ validateOnly: !execute });
  out.result({ ...kept, executed: execute }, (shown) => keptFolderText(shown, execute));
  if (execute || out.json || kept.dispute === '') return;
  const command = relevoCommandLineText(context, 'backup keep-folder --execute');
  out.note(`nothing was changed; if this is the cluster to keep it: ${command}`);
}

function keptFolderText(
  { generation, dispute, unmarkedTopics }: KeptFolder,
  executed: boolean,
): string {
  if (dispute === '')
    return `this cluster keeps the folder ${generation}, and nobody disputes that`;
  const lines = executed
    ? [`this cluster keeps the folder ${generation}`]
    : [dispute, '', `this cluster would keep the folder ${generation}`];
  lines.push(
    'any other cluster with this folder then makes no more points, and loses the records that it has only in the store; ' +
      'its points stay until they expire',
  );
  if (unmarkedTopics.length > 0)
    lines.push(
      `later points have these topics again, but earlier ones may lack their records: ${unmarkedTopics.join(', ')}`,
    );
  return lines.join('\n');
}
