/** `relevo profile`: manages profiles, which save a cluster's address and CLI options under a name. */
import { resolve } from 'node:path';
import { Command } from 'commander';
import { errorMessageOf } from '@relevo/base/errors';
import { closestSpelling } from '@relevo/base/closest-spelling';
import {
  commandAction,
  withOutputOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import {
  cliOptionForProfileSetting,
  profileNamed,
  profilesFile,
  readProfiles,
  parseProfileSettingValue,
  profileWithoutSecrets,
  writeProfiles,
  type CliProfile,
} from '../profiles.ts';
import { CREDENTIAL_FILE_FLAGS, isCredentialOption } from '../security/credential-options.ts';
import { readNewPassword } from '../security/secret-input.ts';

/** Loads all CLI commands, so that a profile's settings can be validated against their options. */
export type LoadCommandTree = () => Promise<Command>;

export function profileCommand(host: ProcessHost, loadTree: LoadCommandTree): Command {
  const profile = new Command('profile').description(
    'Keep the address and options of a cluster under a name. A command uses the profile given by --profile, ' +
      'RELEVO_PROFILE, or "profile use". --bootstrap and other options on the command line win. ' +
      'RELEVO_BOOTSTRAP wins over the address of a profile, unless --profile is given. ' +
      'Its settings for TLS and logins are only used for its own addresses.',
  );
  withOutputOptions(
    profile.command('list').description('list the profiles').action(commandAction(host, list)),
  );
  withOutputOptions(
    profile
      .command('set <name> [setting...]')
      .alias('create')
      .description(
        'create or change a profile: bootstrap=HOST:PORT, any other long option such as json=true, or the ' +
          'option of one command such as consume.format=json; an empty value removes a setting; ' +
          'password=- asks for a password, or reads it from stdin',
      )
      .action(
        commandAction(host, (context, name: string, settings: readonly string[]) =>
          set(context, loadTree, name, settings),
        ),
      ),
  );
  withOutputOptions(
    profile
      .command('use [name]')
      .description('use this profile from now on; without a name, none')
      .action(commandAction(host, use)),
  );
  withOutputOptions(
    profile
      .command('delete <name>')
      .description('delete a profile')
      .action(commandAction(host, remove)),
  );
  return profile;
}

const NAME = /^[\w.-]{1,64}$/;

const settingsText = (settings: CliProfile): string =>
  Object.entries(settings)
    .filter(([name]) => name !== 'bootstrap')
    .map(([name, value]) => `${name}=${value}`)
    .join(' ');

/** Returns a warning for each environment variable that overrides the current profile. */
function overrides({ env }: ProcessHost, current: string | undefined): readonly string[] {
  const { profiles } = readProfiles(env);
  const named = env['RELEVO_PROFILE'];
  const name = named ?? current;
  const lines: string[] = [];
  if (named !== undefined && named !== current) {
    lines.push(`RELEVO_PROFILE is set: commands use profile ${named} until you unset it`);
  }
  const variable = env['RELEVO_BOOTSTRAP'];
  const hasAddress = name !== undefined && profiles[name]?.['bootstrap'] !== undefined;
  if (variable !== undefined && hasAddress) {
    lines.push(
      `RELEVO_BOOTSTRAP is set: commands connect to ${variable}, not to the address of profile ${name}; ` +
        `unset it, or use --profile ${name}`,
    );
  }
  return lines;
}

function list(context: CommandContext): void {
  const { current, profiles: kept } = readProfiles(context.host.env);
  const profiles = Object.fromEntries(
    Object.entries(kept).map(([name, settings]) => [name, profileWithoutSecrets(settings)]),
  );
  const names = Object.keys(profiles).toSorted();
  context.out.result({ current: current ?? null, profiles }, () =>
    names.length === 0
      ? 'no profiles yet; create one with: relevo profile set NAME bootstrap=HOST:PORT'
      : [
          formatTable(
            ['profile', '', 'bootstrap', 'options'],
            names.map((name) => [
              name,
              name === current ? 'current' : '',
              profiles[name]?.['bootstrap'],
              settingsText(profiles[name] ?? {}),
            ]),
            context.out.style,
          ),
          ...overrides(context.host, current),
        ].join('\n'),
  );
}

async function set(
  context: CommandContext,
  loadTree: LoadCommandTree,
  name: string,
  changes: readonly string[],
): Promise<void> {
  if (!NAME.test(name)) throw usageError(`"${name}" is not a valid name; use letters and digits`);
  const { env } = context.host;
  const { current, profiles } = readProfiles(env);
  const settings = new Map(Object.entries(profiles[name] ?? {}));
  const tree = await loadTree();
  for (const change of changes) {
    const at = change.indexOf('=');
    if (at <= 0) throw usageError(`"${change}" is not KEY=VALUE, for example bootstrap=host:9093`);
    const key = change.slice(0, at);
    const value = change.slice(at + 1);
    if (value === '') settings.delete(key);
    else if (key === 'password') {
      if (value !== '-')
        throw usageError(
          'others can see a password in an argument: use password=- to type it, or password-file=FILE',
        );
      settings.set(key, await readNewPassword(context.host));
    } else {
      checkSetting(tree, key, value);
      const isFile = CREDENTIAL_FILE_FLAGS.some((one) => one === key);
      settings.set(key, isFile ? resolve(expandHomeInPathOption(value, env)) : value);
      if (key === 'password-file') settings.delete('password');
    }
  }
  const changed = Object.fromEntries(settings);
  writeProfiles(env, { current, profiles: { ...profiles, [name]: changed } });
  context.out.result({ name, settings: profileWithoutSecrets(changed) }, () => {
    const hint =
      current === name
        ? ''
        : `; use it with --profile ${name}, or always: relevo profile use ${name}`;
    return `saved profile ${name} in ${profilesFile(env)}${hint}`;
  });
}

const withSubcommands = (command: Command): readonly Command[] => [
  command,
  ...command.commands.flatMap(withSubcommands),
];

/** Throws unless some CLI command has an option that is named `key` and accepts `value`. */
function checkSetting(tree: Command, key: string, value: string): void {
  const commands = withSubcommands(tree);
  const options = commands.flatMap((command) => cliOptionForProfileSetting(command, key) ?? []);
  if (options.length === 0) {
    const names = commands.flatMap(({ options: all }) =>
      all.map(({ long }) => long?.slice(2) ?? ''),
    );
    const near = closestSpelling(key.slice(key.lastIndexOf('.') + 1), names);
    const hint = near === undefined ? 'use the long name of an option' : `did you mean "${near}"?`;
    throw usageError(`no command has an option for the setting "${key}"; ${hint}`);
  }
  if (key.includes('.') && options.some(isCredentialOption))
    throw usageError(
      `${key}: TLS and the login are the same for all commands; use a second profile`,
    );
  const refusals = options.flatMap((option) => {
    try {
      parseProfileSettingValue(option, value);
      return [];
    } catch (thrown) {
      return [errorMessageOf(thrown)];
    }
  });
  if (refusals.length === options.length) throw usageError(`${key}=${value}: ${refusals[0]}`);
}

function use(context: CommandContext, name: string | undefined): void {
  const { env } = context.host;
  const { profiles } = readProfiles(env);
  if (name !== undefined) profileNamed(profiles, name);
  writeProfiles(env, { current: name, profiles });
  context.out.result({ current: name ?? null }, () => {
    const done =
      name === undefined ? 'there is no current profile now' : `the current profile is now ${name}`;
    return [done, ...overrides(context.host, name)].join('\n');
  });
}

function remove(context: CommandContext, name: string): void {
  const { env } = context.host;
  const { current, profiles } = readProfiles(env);
  profileNamed(profiles, name);
  const { [name]: _, ...others } = profiles;
  writeProfiles(env, { current: current === name ? undefined : current, profiles: others });
  context.out.result({ name, deleted: true }, () => `deleted profile ${name}`);
}
