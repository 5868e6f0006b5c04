/**
 * Refuses empty arguments and option values, for all commands. They come from unset shell variables, and further down
 * an empty name often means "all" or "the default".
 */
import type { Command } from 'commander';
import { usageError } from './exit-codes.ts';

const MIRROR_LISTS = ['--exclude', '--exclude-groups', '--follow-log-start', '--registry'];

/** By command, the options whose empty value has a meaning: no items, no text, or no value of its own. */
const MAY_BE_EMPTY: Readonly<Record<string, readonly string[]>> = {
  'relevo consume': ['--format'],
  // It has an error of its own, which also covers its variable.
  'relevo health': ['--http'],
  'mirror create': MIRROR_LISTS,
  'mirror rejoin': MIRROR_LISTS,
  'mirror alter': [...MIRROR_LISTS, '--groups'],
  'mqtt clients': ['--after'],
  'schema import': ['--exclude', '--source-ca', '--source-cert', '--source-key'],
  'schema settings': ['--compatibility', '--mode', '--normalize'],
  'schema show': ['--id'],
};

/** Makes the parser of `command` throw a usage error for an empty value, before the command's action runs. */
export function refuseEmptyOptionValues(command: Command): void {
  const allowed = MAY_BE_EMPTY[`${command.parent?.name()} ${command.name()}`] ?? [];
  for (const option of command.options) {
    const flag = `--${option.name()}`;
    if (allowed.includes(flag)) continue;
    command.on(`option:${option.name()}`, (value: unknown) => {
      if (value === '') throw usageError(`${flag} must not be empty`);
    });
  }
  command.hook('preAction', ({ args, registeredArguments: declared }) => {
    const at = args.indexOf('');
    // The last argument may take several values.
    const argument = at < 0 ? undefined : (declared[at] ?? declared.at(-1));
    if (argument !== undefined) throw usageError(`<${argument.name()}> must not be empty`);
  });
}
