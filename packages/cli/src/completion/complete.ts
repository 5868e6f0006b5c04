/** Finds the words that can follow on a command line, from commander's own description of the commands. */
import { streamApplicationIds } from '@relevo/domain/stream-topology';
import type { Argument, Command, Option } from 'commander';
import { SASL_MECHANISM_CHOICES } from '../security/credential-options.ts';

export interface CompletionSuggestion {
  readonly value: string;
  readonly description: string;
}

/** The candidates for tab completion, or `files` to let the shell complete file names. */
export type TabCompletionCandidates = readonly CompletionSuggestion[] | 'files';

/** The sources of the names that tab completion suggests. They must not throw. */
export interface CompletionLookups {
  /** Builds the CLI's command tree, in which only the command `name` is fully loaded. */
  readonly program: (name: string | undefined) => Promise<Command>;
  /** Lists the cluster's schema subjects. `given` has the options typed so far, by their long names. */
  readonly subjects: (given: ReadonlyMap<string, string>) => Promise<readonly string[]>;
  readonly topics: (given: ReadonlyMap<string, string>) => Promise<readonly string[]>;
  readonly groups: (given: ReadonlyMap<string, string>) => Promise<readonly string[]>;
  readonly transactionalIds: (given: ReadonlyMap<string, string>) => Promise<readonly string[]>;
  readonly queues: (given: ReadonlyMap<string, string>) => Promise<readonly string[]>;
  readonly mirrors: (given: ReadonlyMap<string, string>) => Promise<readonly string[]>;
  readonly profiles: () => readonly string[];
}

/** `words`: everything after the program's name; the last word is incomplete, and may be empty. */
export async function completeCommandLine(
  words: readonly string[],
  lookups: CompletionLookups,
): Promise<TabCompletionCandidates> {
  const current = words.at(-1) ?? '';
  const before = words.slice(0, -1);
  const program = await lookups.program(before.find((word) => !word.startsWith('-')));
  const { command, operands, pending, given } = walk(program, before);
  const assignment = /^(--[^=]+)=(.*)$/s.exec(current);
  const [, name = '', start = ''] = assignment ?? [];
  const option = pending ?? (assignment === null ? undefined : optionNamed(command, name));
  if (option !== undefined) {
    const values = await valuesOf(option, lookups, given);
    if (values === 'files' || assignment === null) return matching(values, current);
    return matching(values, start).map((each) => ({ ...each, value: `${name}=${each.value}` }));
  }
  if (current.startsWith('-')) return matching(optionsOf(command), current);
  if (command.commands.length > 0 && operands === 0) {
    return matching(subcommandsOf(command), current);
  }
  const { registeredArguments: known } = command;
  const last = known.at(-1);
  const argument = known[operands] ?? (last?.variadic === true ? last : undefined);
  if (argument === undefined) return [];
  return matching(await operandsOf(argument, command, lookups, given), current);
}

interface Position {
  readonly command: Command;
  /** Number of arguments given to `command`. */
  readonly operands: number;
  /** The option whose value comes next. */
  readonly pending: Option | undefined;
  readonly given: ReadonlyMap<string, string>;
}

function walk(program: Command, words: readonly string[]): Position {
  const given = new Map<string, string>();
  let command = program;
  let operands = 0;
  let pending: Option | undefined;
  for (const word of words) {
    if (pending !== undefined) {
      given.set(pending.long ?? '', word);
      pending = undefined;
    } else if (word.startsWith('-') && word !== '-') {
      const [name = '', value] = word.split(/=(.*)/s);
      const option = optionNamed(command, name);
      if (value !== undefined) given.set(name, value);
      else if (option !== undefined && !option.isBoolean()) pending = option;
      else if (option?.long !== undefined) given.set(option.long, 'true');
    } else {
      const below = command.commands.find((each) =>
        [each.name(), ...each.aliases()].includes(word),
      );
      if (below !== undefined && operands === 0) command = below;
      else operands++;
    }
  }
  return { command, operands, pending, given };
}

const optionNamed = (command: Command, name: string): Option | undefined =>
  command.options.find(({ long, short }) => long === name || short === name);

const optionsOf = (command: Command): readonly CompletionSuggestion[] =>
  command
    .createHelp()
    .visibleOptions(command)
    .map(({ long, short, description }) => ({ value: long ?? short ?? '', description }));

const subcommandsOf = (command: Command): readonly CompletionSuggestion[] =>
  command
    .createHelp()
    .visibleCommands(command)
    .map((below) => ({ value: below.name(), description: below.summary() || below.description() }));

const named = (values: readonly string[], description = ''): readonly CompletionSuggestion[] =>
  values.map((value) => ({ value, description }));

/** Common values to suggest for options that accept free text. */
const USUAL_VALUES: Readonly<Record<string, readonly string[]>> = {
  '--from': ['earliest', 'latest'],
  '--until': ['latest'],
  '--to': ['earliest', 'latest'],
  '--state': ['Stable', 'Empty'],
  '--format': ['json'],
  '--mechanism': SASL_MECHANISM_CHOICES,
};

async function valuesOf(
  option: Option,
  { topics, groups, queues, profiles }: CompletionLookups,
  given: ReadonlyMap<string, string>,
): Promise<TabCompletionCandidates> {
  if (option.argChoices !== undefined) return named(option.argChoices);
  const { long = '', flags } = option;
  if (long === '--topic' || flags.endsWith('<topics>')) return named(await topics(given), 'topic');
  if (long === '--group') return named(await groups(given), 'group');
  if (long === '--share') return named(await queues(given), 'queue');
  if (long === '--profile') return named(profiles(), 'profile');
  if (/<(?:file|dir|directory|path)>/.test(flags)) return 'files';
  if (flags.endsWith('<addresses>')) return [];
  return named(USUAL_VALUES[long] ?? []);
}

async function operandsOf(
  argument: Argument,
  command: Command,
  { topics, groups, queues, mirrors, subjects, transactionalIds, profiles }: CompletionLookups,
  given: ReadonlyMap<string, string>,
): Promise<TabCompletionCandidates> {
  if (argument.argChoices !== undefined) return named(argument.argChoices);
  switch (argument.name()) {
    case 'topic':
      // `topic create` needs a new name, so existing topics are not suggested.
      return command.name() === 'create' ? [] : named(await topics(given), 'topic');
    case 'group':
      return named(await groups(given), 'group');
    case 'transactional-id':
      return named(await transactionalIds(given), 'transactional id');
    case 'subject':
      return named(await subjects(given), 'subject');
    case 'queue':
      return named(await queues(given), 'queue');
    case 'mirror':
      return command.name() === 'create' ? [] : named(await mirrors(given), 'mirror');
    case 'application':
      return named(streamApplicationIds(await topics(given)), 'stream application');
    case 'dir':
    case 'file':
      return 'files';
    case 'name':
      return command.parent?.name() === 'profile' ? named(profiles(), 'profile') : [];
    default:
      return [];
  }
}

function matching(
  suggestions: readonly CompletionSuggestion[],
  start: string,
): readonly CompletionSuggestion[];
function matching(suggestions: TabCompletionCandidates, start: string): TabCompletionCandidates;
function matching(suggestions: TabCompletionCandidates, start: string): TabCompletionCandidates {
  if (suggestions === 'files') return suggestions;
  return suggestions.filter(({ value }) => value.startsWith(start));
}
