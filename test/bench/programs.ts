/** Runs programs that measure something and print the result. */
import { spawn } from 'node:child_process';
import type { Figures } from '../lib/figures.ts';
import { atExit } from '../lib/at-exit.ts';
import type { TestCluster } from '../lib/cluster.ts';

interface Surroundings {
  readonly cwd?: string;
  /** Added to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
}

/**
 * Runs a program to its end and returns what it printed. The program and everything that it starts
 * are killed if this process ends first.
 */
export function output(
  program: string,
  args: readonly string[],
  { cwd, env }: Surroundings = {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, ...env },
      // Its own process group, so that programs behind a shell script are also killed.
      detached: true,
      ...(cwd !== undefined && { cwd }),
    });
    const forget = atExit(() => {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
    });
    let printed = '';
    let errors = '';
    child.stdout.on('data', (chunk: Buffer) => (printed += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
    child.once('error', (error) => {
      forget();
      reject(error);
    });
    child.once('close', (code, signal) => {
      forget();
      const command = [program, ...args].join(' ');
      if (code === 0) resolve(printed);
      else reject(new Error(`${command} exited with ${code ?? signal}: ${errors || printed}`));
    });
  });
}

/** Runs a Node.js program that prints one flat JSON object. */
export const measured = async (command: readonly string[]): Promise<Figures> =>
  JSON.parse(await output(process.execPath, command)) as Figures;

/** `relevo bench …` of the same version as the cluster. */
export const cliBench = (cluster: TestCluster, ...command: string[]): Promise<Figures> =>
  measured([
    cluster.cli,
    'bench',
    ...command,
    '--json',
    '--bootstrap',
    cluster.bootstrap.join(','),
  ]);

/** Arguments of node to run a TypeScript file of the workspace. */
export const source = (file: string): string[] => [
  '--import',
  'tsx',
  '--conditions=@relevo/source',
  file,
];

export function at(figures: Figures, name: string): number {
  const value = figures[name];
  if (value === undefined)
    throw new Error(`the figure ${name} is missing in ${JSON.stringify(figures)}`);
  return value;
}
