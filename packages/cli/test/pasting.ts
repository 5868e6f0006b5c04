/** Does with a command's output what a user does: finds the commands in it, and gives them to a shell. */
import { execFileSync } from 'node:child_process';
import { Writable } from 'node:stream';
import type { Command } from 'commander';
import type { ProcessHost } from '#compiled/context';
import { programWithAllCommands } from '#compiled/program';

const PRINTED = /\brelevo [a-z](?:'[^'\n]*'|\\'|(?!, |\. )[^"`;()\n'])*/g;

export const commandsIn = (text: string): string[] => text.match(PRINTED) ?? [];

/** The arguments that the program gets from a shell. */
export const argumentsOf = (command: string): string[] =>
  execFileSync('sh', ['-c', `relevo() { printf '%s\\0' "$@"; }; ${command}`], { encoding: 'utf8' })
    .split('\0')
    .slice(0, -1);

/** Returns a function that gives a command to the parser without running it, and rejects if it is refused. */
export async function commandParser(): Promise<(words: readonly string[]) => Promise<void>> {
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  const host = { env: {}, stdout: silent, stderr: silent } as unknown as ProcessHost;
  const disarm = (command: Command): void => {
    if (command.commands.length === 0) command.action(() => undefined);
    command.commands.forEach(disarm);
  };
  const program = await programWithAllCommands(host);
  disarm(program);
  return async (words) => {
    await program.parseAsync(words, { from: 'user' }).catch((error: { code?: string }) => {
      if (error.code !== 'commander.helpDisplayed') throw error;
    });
  };
}

/** All commands of the parser, by names such as `topic create`, and whether they connect to a cluster. */
export async function allCommands(): Promise<Map<string, { connects: boolean }>> {
  const below = (command: Command, path: string[]): [string, { connects: boolean }][] =>
    command.commands.length > 0
      ? command.commands.flatMap((one) => below(one, [...path, one.name()]))
      : [[path.join(' '), { connects: command.options.some(({ long }) => long === '--profile') }]];
  const { stdout, stderr } = process;
  return new Map(
    below(await programWithAllCommands({ env: {}, stdout, stderr } as unknown as ProcessHost), []),
  );
}
