/**
 * Follows a guide as its reader would: types the commands into bash from top to bottom, and saves the files that they name.
 * Only addresses, paths and placeholders are replaced. A command must succeed and print what its `#>` lines show,
 * unless its comment starts with `fails` or `keeps running`.
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { CLI, ROOT } from '../lib/paths.ts';
import { freeStartPort } from '../lib/ports.ts';
import { storeDirectory } from '../lib/store-directory.ts';
import { blocksOf, commandsOf, isMarked, literally } from './blocks.ts';
import type { Block, Command } from './blocks.ts';
import { runExcerpt } from './excerpts.ts';
import { Terminal } from './terminal.ts';

/** For `expect.poll`. A window of a minute must close within it. */
export const WAIT = { timeout: 120_000, interval: 250 };
/** These change nothing, so they are repeated until a program in the background has done its work. */
const READS = /^(?:cat|(?:npx )?relevo consume(?!.*--(?:group|share))) /;
const ASSIGNMENT = /^(?:export \w+=.*|\w+=\S+)$/;

/** Defines the test of a page. It fails if `follow` leaves out a command or a block that has no mark. */
export function followGuide(path: string, follow: (reader: Reader) => Promise<unknown>): void {
  test(`the examples of ${path} work`, { timeout: 400_000 }, async () => {
    const reader = new Reader(path, await freeStartPort(3));
    await follow(reader);
    expect(reader.leftOut()).toEqual([]);
  });
}

export class Reader {
  readonly home = storeDirectory();
  readonly env: NodeJS.ProcessEnv;
  readonly #commands: Command[];
  readonly #blocks: Set<Block>;
  // The workspace has the packages under their scoped names.
  readonly #replacements = new Map([["'relevo/", "'@relevo/"]]);
  readonly #assignments: string[] = [];

  /** `port` takes the place of 9093. */
  constructor(path: string, port: number) {
    const blocks = blocksOf(path).filter((block) => !isMarked(block));
    this.#commands = blocks.filter(({ language }) => language === 'sh').flatMap(commandsOf);
    this.#blocks = new Set(blocks.filter(({ language }) => language !== 'sh'));
    this.env = {
      PATH: [join(this.home, 'bin'), process.env.PATH].join(delimiter),
      HOME: this.home,
      RELEVO_BOOTSTRAP: `localhost:${port}`,
    };
    this.replace('/tmp', this.home);
    // The home may be below /tmp itself.
    this.replace(this.home, this.home);
    for (const step of [-1, 0, 1]) this.replace(9093 + step, port + step);
    symlinkSync(join(ROOT, 'node_modules'), join(this.home, 'node_modules'), 'junction');
    this.write('.curlrc', 'fail-with-body\nsilent\nshow-error\n');
    // In the workspace, the real `npx relevo` could start a build under the other tests.
    this.install('npx', 'exec "$@"');
    this.install('tsx', 'exec node --import tsx "$@"');
    const ownPort = `[[ $1 == start ]] && set -- start --port ${port} "\${@:2}"`;
    this.install('relevo', `${ownPort}\nexec node "${CLI}" "$@"`);
  }

  /** Starts the cluster that the guide assumes, and connects to it. */
  async startCluster(options: Parameters<typeof startCluster>[0] = {}) {
    const cluster = await startCluster({ brokers: 1, ...options });
    onTestFinished(() => cluster.stop());
    const { bootstrap, kafkaBootstrap, httpUrl, credentials } = cluster;
    this.env.RELEVO_BOOTSTRAP = bootstrap.join();
    this.replace('localhost:9092', kafkaBootstrap[0]);
    this.replace('localhost:9093', bootstrap[0]);
    this.replace('localhost:9094', new URL(httpUrl).host);
    const connect = async (): Promise<Relevo> => {
      const client = await Relevo.connect({ bootstrap, ...credentials, logLevel: 'silent' });
      onTestFinished(() => client.close());
      return client;
    };
    return { cluster, connect, relevo: await connect() };
  }

  replace(printed: string | number, actual: string | number): void {
    this.#replacements.set(String(printed), String(actual));
  }

  write(name: string, text: string, mode = 0o644): void {
    mkdirSync(dirname(join(this.home, name)), { recursive: true });
    writeFileSync(join(this.home, name), text, { mode });
  }

  /** Puts a script on the PATH. */
  install(name: string, script: string): void {
    this.write(`bin/${name}`, `#!/usr/bin/env bash\n${script}\n`, 0o755);
  }

  /** Types the commands up to the next one that contains `text`, and returns that one's stdout. It gets `input` on stdin. */
  async upTo(text: string, input = ''): Promise<string> {
    return this.#type(await this.reach(text), input);
  }

  async toTheEnd(): Promise<void> {
    for (const command of this.#commands.splice(0)) await this.#type(command);
  }

  /** Like `upTo`, for a command that runs until it is stopped. */
  async keepRunning(text: string): Promise<Terminal> {
    return this.#start(await this.reach(text));
  }

  /** Types the commands before the next one that contains `text`, and leaves that one to the caller. */
  async reach(text: string): Promise<Command> {
    const count = this.#commands.findIndex((command) => command.text.includes(text));
    if (count === -1) throw new Error(`no further command contains "${text}"`);
    for (const command of this.#commands.splice(0, count)) await this.#type(command);
    return this.#commands.shift();
  }

  /** Types a command that is not in the guide, to prepare or check something. */
  own(text: string, input = ''): Promise<string> {
    return this.#type({ text, output: /^/ }, input);
  }

  /** Starts a command, and leaves it to the caller to wait for it. */
  open(command: string, input = ''): Terminal {
    this.#saveFilesNamedIn(command);
    const script = this.#replaced([...this.#assignments, command].join('\n'));
    return new Terminal(script, this.home, this.env, input);
  }

  /** The first unused block that contains `text` and is not for the shell. The caller must use it. */
  take(text: string): string {
    const block = [...this.#blocks].find(({ code }) => code.includes(text));
    if (block === undefined) throw new Error(`no further block contains "${text}"`);
    this.#blocks.delete(block);
    return this.#replaced(block.code);
  }

  /** Runs the TypeScript block that contains `text`, as `runExcerpt` describes. */
  excerpt(text: string, variables: object = {}, result = '') {
    return runExcerpt(this.take(text), variables, result);
  }

  leftOut(): string[] {
    const places = [...this.#blocks].map(({ place }) => place);
    return [...this.#commands.map(({ text }) => text), ...places];
  }

  async #type(command: Command, input = ''): Promise<string> {
    const { text, output } = command;
    if (text.includes('# keeps running')) return (await this.#start(command)).stdout;
    const fails = text.includes('# fails');
    const deadline = Date.now() + (READS.test(text) ? WAIT.timeout : 0);
    for (;;) {
      const terminal = this.open(text, input);
      const hasFailed = (await terminal.ended) !== 0;
      const { stdout, stderr } = terminal;
      const printed = fails ? stdout + stderr : stdout;
      if ((hasFailed !== fails || !output.test(printed)) && Date.now() < deadline) continue;
      expect(hasFailed, `${text}\n${stdout}${stderr}`).toBe(fails);
      expect(printed, text).toMatch(output);
      if (ASSIGNMENT.test(text)) this.#assignments.push(text);
      return printed;
    }
  }

  async #start({ text, output }: Command): Promise<Terminal> {
    const terminal = this.open(text);
    const isCluster = this.#replaced(text).includes('relevo start');
    // Its brokers have process groups of their own, so only Ctrl-C ends them.
    if (isCluster)
      onTestFinished(async () => {
        await terminal.stop();
      });
    const stdout = expect.stringMatching(isCluster ? /Relevo is running/ : output);
    const printed = () => ({ stdout: terminal.stdout, stderr: terminal.stderr });
    await expect.poll(printed, WAIT).toEqual({ stdout, stderr: expect.any(String) });
    return terminal;
  }

  #saveFilesNamedIn(text: string): void {
    for (const { fileName, code } of this.#blocks) {
      if (fileName === undefined || !text.includes(fileName)) continue;
      this.write(fileName, this.take(code));
      this.#saveFilesNamedIn(code);
    }
  }

  #replaced(text: string): string {
    const longestFirst = [...this.#replacements.keys()].toSorted((a, b) => b.length - a.length);
    const pattern = new RegExp(`(?<!\\d)(?:${longestFirst.map(literally).join('|')})`, 'g');
    return text.replaceAll(pattern, (printed) => this.#replacements.get(printed));
  }
}
