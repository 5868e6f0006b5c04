/** The commands that delete, skip or take away something. They say in which cluster they did it. */
import type { Command } from 'commander';
import { commandPathOf } from './profiles.ts';

const DESTRUCTIVE: Readonly<Record<string, readonly string[]>> = {
  acl: ['deny', 'revoke'],
  backup: ['keep-folder', 'release', 'reset'],
  cluster: ['decommission', 'remove-broker', 'remove-voter'],
  config: ['set', 'unset'],
  connect: ['reset'],
  group: ['delete', 'import', 'remove-member', 'reset-offsets', 'skip-gaps'],
  mirror: ['delete', 'failover', 'promote', 'rejoin', 'resync', 'switch'],
  mqtt: ['delete'],
  queue: ['cancel', 'delete', 'reset'],
  quota: ['unset'],
  role: ['delete', 'remove'],
  schedule: ['remove'],
  schema: ['delete'],
  streams: ['reset'],
  topic: ['alter', 'delete', 'delete-records', 'purge'],
  transaction: ['abort'],
  user: ['delete', 'password'],
};

/** These commands need --execute only for a change that deletes records. */
const CHANGES_SETTINGS = new Set(['config set', 'config unset', 'topic alter']);

/** Whether the parsed command is destructive, and more than a preview. */
export function isDestructiveCommand(command: Command): boolean {
  const [group = '', verb = ''] = commandPathOf(command).split('.');
  const { execute, dryRun } = command.opts<{ execute?: boolean; dryRun?: boolean }>();
  const needsExecute =
    !CHANGES_SETTINGS.has(`${group} ${verb}`) &&
    command.options.some(({ long }) => long === '--execute');
  const isPreview = dryRun === true || (needsExecute && execute !== true);
  return !isPreview && DESTRUCTIVE[group]?.includes(verb) === true;
}
