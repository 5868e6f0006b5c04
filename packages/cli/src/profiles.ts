/**
 * A profile saves a cluster's address and CLI options under a name, in `relevo/profiles.json` in
 * the user's configuration directory.
 *
 *     {"current":"prod","profiles":{"prod":{"bootstrap":"a:9093,b:9093","consume.format":"%k %v\\n"}}}
 *
 * Each key is an option's long name. A prefix such as `consume.` limits it to that command.
 * The command line always wins, and a profile does not redirect a command that has a target without it.
 * If a command would change more without such a setting, it is refused.
 * A profile's TLS settings and credentials are used only when
 * connecting to that profile's `bootstrap` addresses.
 */
import { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Command, Option } from 'commander';
import { errorMessageOf } from '@relevo/base/errors';
import { closestSpelling } from '@relevo/base/closest-spelling';
import { quoteForShell, shellOption } from '@relevo/base/shell-words';
import { decodeTextFile } from '@relevo/base/text-files';
import { CommandError, EXIT_CODES, usageError } from './exit-codes.ts';
import { isCredentialOption, type CredentialSettings } from './security/credential-options.ts';
import type { Environment } from './style.ts';

export type CliProfile = Readonly<Record<string, string>>;

export interface CliProfilesFileContent {
  /** The profile that is used if neither --profile nor RELEVO_PROFILE names one. */
  readonly current: string | undefined;
  readonly profiles: Readonly<Record<string, CliProfile>>;
}

export const DEFAULT_BOOTSTRAP = 'localhost:9093';
const NONE: CliProfilesFileContent = { current: undefined, profiles: {} };

/** Returns the path of profiles.json, or undefined if the environment names no home directory. */
export function profilesFile(env: Environment): string | undefined {
  const home = env['HOME'] ?? env['USERPROFILE'];
  const directory = env['XDG_CONFIG_HOME'] ?? env['APPDATA'] ?? (home && join(home, '.config'));
  return directory ? join(directory, 'relevo', 'profiles.json') : undefined;
}

export function readProfiles(env: Environment): CliProfilesFileContent {
  const file = profilesFile(env);
  if (file === undefined) return NONE;
  let text: string;
  try {
    text = decodeTextFile(readFileSync(file), { lenient: true });
  } catch (thrown) {
    if (thrown instanceof Error && 'code' in thrown && thrown.code === 'ENOENT') return NONE;
    throw unusable(file, errorMessageOf(thrown), thrown);
  }
  if (text.trim() === '') return NONE;
  try {
    const parsed: unknown = JSON.parse(text, asSetting);
    if (isProfiles(parsed)) return { ...NONE, ...parsed };
  } catch (thrown) {
    // Remove the excerpt of the file from JSON.parse's message, because it may contain a password.
    throw unusable(file, errorMessageOf(thrown).replace(/^.*(?= is not valid JSON$)/s, 'it'));
  }
  throw unusable(file, 'it does not contain profiles');
}

/** A `JSON.parse` reviver that converts booleans, numbers and lists in a hand-edited profile to strings. */
function asSetting(_: string, value: unknown): unknown {
  if (typeof value === 'boolean' || typeof value === 'number') return String(value);
  const isList = Array.isArray(value) && value.every((item) => typeof item === 'string');
  return isList ? value.join(',') : (value ?? undefined);
}

const unusable = (file: string, why: string, cause?: unknown): CommandError =>
  new CommandError(`cannot use ${file}: ${why}; correct or delete it`, EXIT_CODES.configuration, {
    cause,
  });

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const isProfiles = (value: unknown): value is CliProfilesFileContent =>
  isObject(value) &&
  (value['current'] === undefined || typeof value['current'] === 'string') &&
  isObject(value['profiles']) &&
  Object.values(value['profiles']).every(
    (profile) =>
      isObject(profile) && Object.values(profile).every((setting) => typeof setting === 'string'),
  );

/** Replaces the file as a whole, so that another process never reads half of it. */
export function writeProfiles(env: Environment, profiles: CliProfilesFileContent): void {
  const file = profilesFile(env);
  if (file === undefined) {
    throw new CommandError('there is no home directory for profiles; set HOME or XDG_CONFIG_HOME');
  }
  const temporary = `${file}.${process.pid}.tmp`;
  try {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(temporary, `${JSON.stringify(profiles, null, 2)}\n`, { mode: 0o600 });
    renameSync(temporary, file);
  } catch (thrown) {
    throw new CommandError(`cannot write ${file}: ${errorMessageOf(thrown)}`, EXIT_CODES.failed, {
      cause: thrown,
    });
  }
}

export interface NamedProfile {
  readonly name: string;
  readonly settings: CliProfile;
}

/** The profile in use: `given` (--profile), RELEVO_PROFILE, or the current one. */
export function chosenProfile(
  env: Environment,
  given: string | undefined,
): NamedProfile | undefined {
  const asked = given ?? env['RELEVO_PROFILE'];
  const { current, profiles } = readProfiles(env);
  const name = asked ?? current;
  return name === undefined ? undefined : { name, settings: profileNamed(profiles, name) };
}

export function profileNamed(
  profiles: CliProfilesFileContent['profiles'],
  name: string,
): CliProfile {
  const settings = Object.hasOwn(profiles, name) ? profiles[name] : undefined;
  if (settings !== undefined) return settings;
  const near = closestSpelling(name, Object.keys(profiles));
  const hint =
    near === undefined ? 'list the profiles with "relevo profile list"' : `did you mean "${near}"?`;
  throw usageError(`profile "${name}" does not exist: ${hint}`);
}

/** Returns the profile's TLS options and credentials, but only if all `addresses` are in its bootstrap list. */
export function profileCredentialsFor(
  env: Environment,
  profile: NamedProfile | undefined,
  addresses: readonly string[],
): CredentialSettings {
  const { bootstrap = DEFAULT_BOOTSTRAP, ...settings } = profile?.settings ?? {};
  const own = bootstrap.split(',').map((address) => address.trim());
  if (!addresses.every((address) => own.includes(address))) return {};
  const file = profilesFile(env) ?? '';
  // If the profile has a password or token, refuse a file that other users can access. Group read
  // access is allowed, because Kubernetes mounts secrets that way. Windows has no such mode bits.
  if (
    SECRETS.some((name) => name in settings) &&
    process.platform !== 'win32' &&
    (statSync(file).mode & 0o037) !== 0
  ) {
    throw new CommandError(
      `${file} has a secret, and others have access to it: protect it with chmod 600`,
      EXIT_CODES.configuration,
    );
  }
  return settings;
}

const SECRETS = ['password', 'token'];

export const profileWithoutSecrets = (settings: CliProfile): CliProfile =>
  Object.fromEntries(
    Object.entries(settings).map(([name, value]) => [
      name,
      SECRETS.includes(name) ? '(hidden)' : value,
    ]),
  );

const SPARING = /^(acl|audit|mirror|quota|schema|user)\b/;

/**
 * Whether a profile setting must be ignored. Commands such as `acl` ignore settings that name no
 * command, so that a profile's `group`, meant for consuming, is not used by `acl allow`.
 */
const isSpared = (command: Command, setting: string): boolean =>
  SPARING.test(commandPathOf(command)) && setting !== 'json' && !setting.includes('.');

/** The options that would send a command elsewhere, although it has a target without them. */
const REDIRECTING: Readonly<Record<string, readonly string[]>> = {
  'backup.restore': ['as', 'groups'],
  'bench.consume': ['topic'],
  'bench.end-to-end': ['topic'],
  'bench.produce': ['topic'],
  'config.get': ['broker'],
  doctor: ['broker'],
  produce: ['partition', 'file'],
  'queue.create': ['topic'],
  'queue.redrive': ['to'],
  'topic.restore': ['as', 'id'],
};

const MIRROR_SCOPE = ['topics', 'exclude', 'groups', 'exclude-groups'];

/**
 * The options without which a command changes more. A profile's value may have been meant for another
 * command, so it is not used; but neither is it dropped. The command is refused.
 */
const NARROWING: Readonly<Record<string, readonly string[]>> = {
  'acl.allow': ['host'],
  'acl.deny': ['host'],
  'acl.revoke': ['host'],
  'backup.restore': ['topic'],
  'config.set': ['broker'],
  'config.unset': ['broker'],
  'group.delete': ['topic'],
  'group.reset-offsets': ['topic'],
  'mirror.create': [...MIRROR_SCOPE, 'dry-run'],
  'mirror.failover': ['topics', 'dry-run'],
  'mirror.promote': ['topics'],
  'mirror.rejoin': MIRROR_SCOPE,
  'mirror.resync': ['topics'],
  'mirror.switch': ['topics'],
  'queue.redrive': ['topic'],
  'queue.reset': ['topic'],
  'quota.set': ['client-id', 'ip'],
  'quota.unset': ['client-id', 'ip'],
  'schema.import': ['subject', 'exclude', 'dry-run'],
  'topic.delete-records': ['partition'],
  'topic.purge': ['id'],
};

/** Throws if leaving out a profile's setting would make the command change more. */
function refuseWidening(
  command: Command,
  profile: string,
  setting: string,
  value: string,
  option: Option,
): void {
  const path = commandPathOf(command);
  const isNarrowing = NARROWING[path]?.includes(option.name()) === true && value !== 'false';
  // A setting that names a group of commands such as `mirror` is meant for it, like one that names the command.
  const isMeant = setting.startsWith(`${path}.`) || (SPARING.test(path) && setting.includes('.'));
  if (!isNarrowing || isMeant) return;
  const given = option.isBoolean() ? option.long : shellOption(option.name(), value);
  throw usageError(
    `profile "${profile}" has ${setting}=${value}, which may be meant for another command, and without it this one ` +
      `changes more; nothing was changed: add ${given}, or remove the setting with: ` +
      `relevo profile set ${quoteForShell(profile)} ${setting}=`,
  );
}

/** Whether a setting would redirect the command. One that names exactly this command is meant for it. */
function redirects(command: Command, setting: string, option: Option): boolean {
  const path = commandPathOf(command);
  return REDIRECTING[path]?.includes(option.name()) === true && !setting.startsWith(`${path}.`);
}

/**
 * Sets the options of `command` that the command line does not give. Commander has already checked the command
 * line for conflicts, so settings that conflict with it are left out here. Returns a note for each setting that
 * is left out because it would redirect the command.
 */
export function applyProfile(command: Command, { name, settings }: NamedProfile): string[] {
  const given = command.options.filter((option) => isGiven(command, option));
  const applied: Option[] = [];
  const notes: string[] = [];
  for (const [setting, value] of Object.entries(settings)) {
    const option = cliOptionForProfileSetting(command, setting);
    // Skip --bootstrap, which `resolveBootstrapAddresses` resolves together with RELEVO_BOOTSTRAP.
    if (option === undefined || option.long === '--bootstrap' || given.includes(option)) continue;
    if (isCredentialOption(option)) continue;
    if (given.some((other) => conflict(option, other) || replaces(command, other, option)))
      continue;
    refuseWidening(command, name, setting, value, option);
    if (isSpared(command, setting)) continue;
    if (redirects(command, setting, option)) {
      notes.push(
        `${setting}=${value} of profile ${name} does not apply here; for that, add ${option.long}`,
      );
      continue;
    }
    try {
      const parsed = parseProfileSettingValue(option, value);
      command.setOptionValueWithSource(option.attributeName(), parsed, 'config');
      if (parsed !== false) applied.push(option);
    } catch (thrown) {
      throw usageError(`profile "${name}", ${setting}=${value}: ${errorMessageOf(thrown)}`);
    }
  }
  for (const option of applied) {
    const other = applied.find((one) => conflict(option, one));
    if (other === undefined) continue;
    throw usageError(`profile "${name}": ${option.long} cannot be used with ${other.long}`);
  }
  return notes;
}

/** Whether the command line gives the option. */
function isGiven(command: Command, option: Option): boolean {
  const source = command.getOptionValueSource(option.attributeName());
  return source !== undefined && source !== 'default';
}

const conflict = (one: Option, other: Option): boolean =>
  conflictsOf(one).includes(other.attributeName()) ||
  conflictsOf(other).includes(one.attributeName());

/** Returns the names of the options that cannot be combined with `option`. Commander's types omit this field. */
const conflictsOf = (option: Option): readonly string[] =>
  (option as Option & { readonly conflictsWith: readonly string[] }).conflictsWith;

/** Pairs of options, by command: if the first is on the command line, the second is not taken from the profile. */
const REPLACING: Readonly<Record<string, readonly (readonly [string, string])[]>> = {
  consume: [['--json', '--format']],
};

const replaces = (command: Command, given: Option, option: Option): boolean =>
  (REPLACING[commandPathOf(command)] ?? []).some(
    ([first, second]) => given.long === first && option.long === second,
  );

/** Finds the option of `command` that a profile setting refers to, such as --format for `consume.format`. */
export function cliOptionForProfileSetting(command: Command, setting: string): Option | undefined {
  const at = setting.lastIndexOf('.');
  const scope = setting.slice(0, Math.max(at, 0));
  const path = commandPathOf(command);
  if (scope !== '' && scope !== path && !path.startsWith(`${scope}.`)) return undefined;
  return command.options.find(({ long }) => long === `--${setting.slice(at + 1)}`);
}

/** Parses the text of a profile setting as a value of the CLI option. Throws if it is invalid. */
export function parseProfileSettingValue(option: Option, text: string): unknown {
  if (option.isBoolean()) {
    if (text === 'true' || text === 'false') return text === 'true';
    throw new Error('use true or false');
  }
  return option.parseArg === undefined
    ? text
    : option.parseArg(text, option.defaultValue as unknown);
}

/** Returns the dotted path of a command, such as `topic.create`. */
export function commandPathOf(command: Command): string {
  const { parent } = command;
  if (parent === null) return '';
  const above = commandPathOf(parent);
  return above === '' ? command.name() : `${above}.${command.name()}`;
}
