/** `relevo completion`: prints the script that completes commands, options and topics in a shell. */
import { Argument, Command } from 'commander';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { Admin } from '@relevo/client';
import { completeCommandLine, type TabCompletionCandidates } from '../completion/complete.ts';
import { COMPLETION_SCRIPTS } from '../completion/scripts.ts';
import { resolveBootstrapAddresses, type ProcessHost } from '../context.ts';
import { readProfiles } from '../profiles.ts';
import { connectionSecurityFrom } from '../security/credentials.ts';

/** Lookups for tab completion time out quickly, because the user is waiting at the prompt. */
const WITHIN = { timeoutMs: 1000 };

export const completionCommand = (host: ProcessHost): Command =>
  new Command('completion')
    .description(
      'Print the script that completes commands, options, topics and profiles with the Tab key. To load it ' +
        'in this shell: source <(relevo completion bash), the same for zsh, or relevo completion fish | source. ' +
        'The comment at the top of the script says how to load it in every new shell.',
    )
    .addArgument(new Argument('<shell>', 'your shell').choices(Object.keys(COMPLETION_SCRIPTS)))
    .action((shell: string) => {
      host.stdout.write(COMPLETION_SCRIPTS[shell] ?? '');
    });

/** Prints the suggestions that a shell's completion script asks for. `program` loads one command's module. */
export async function printCompletionSuggestions(
  host: ProcessHost,
  typed: readonly string[],
  program: (name: string | undefined) => Promise<Command>,
): Promise<void> {
  const found = await completeCommandLine(typed, {
    program,
    topics: (given) =>
      fromCluster(host, given, async (admin) =>
        (await admin.listTopics(WITHIN)).map(({ topic }) => topic),
      ),
    groups: (given) =>
      fromCluster(host, given, async (admin) =>
        (await admin.listGroups(WITHIN)).groups.map(({ group }) => group),
      ),
    transactionalIds: (given) =>
      fromCluster(host, given, async (admin) =>
        (await admin.transactions.list(WITHIN)).transactions.map((each) => each.transactionalId),
      ),
    queues: (given) =>
      fromCluster(host, given, async (admin) =>
        (await admin.queues.list(WITHIN)).groups.map(({ group }) => group),
      ),
    subjects: (given) =>
      fromCluster(host, given, async (admin) =>
        (await admin.schemas.list(WITHIN)).map(({ subject }) => subject),
      ),
    mirrors: (given) =>
      fromCluster(host, given, async (admin) =>
        (await admin.mirrors.list(WITHIN)).map(({ name }) => name),
      ),
    profiles: () => orNothing(() => Object.keys(readProfiles(host.env).profiles)),
  });
  host.stdout.write(linesOf(found));
}

const linesOf = (found: TabCompletionCandidates): string =>
  found === 'files'
    ? ':files\n'
    : found
        // Skip names with control characters: they are unsafe to print, and wrong if escaped.
        .filter(({ value }) => escapeControlCharacters(value) === value)
        .map(({ value, description }) => `${value}\t${description}\n`)
        .join('');

/** Fetches names to suggest from the cluster. Returns none if anything fails. */
async function fromCluster(
  host: ProcessHost,
  given: ReadonlyMap<string, string>,
  names: (admin: Admin) => Promise<readonly string[]>,
): Promise<readonly string[]> {
  try {
    const { Relevo } = await import('@relevo/client');
    const options = Object.fromEntries([...given].map(([name, value]) => [name.slice(2), value]));
    const addresses = resolveBootstrapAddresses(host.env, options);
    const relevo = await Relevo.connect({
      brokers: addresses,
      ...(await connectionSecurityFrom(host, options, { addresses, mayAsk: false })),
      connectTimeoutMs: WITHIN.timeoutMs,
      logLevel: 'error',
    });
    try {
      return await names(relevo.admin);
    } finally {
      await relevo.close();
    }
  } catch {
    // Ignore the error. Printing it would garble the command line that the user is typing.
    return [];
  }
}

function orNothing(look: () => readonly string[]): readonly string[] {
  try {
    return look();
  } catch {
    return [];
  }
}
