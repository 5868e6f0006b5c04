/** Runs Java programs on the files that docs/reference/kafka-tools.md shows, until the test ends. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { LineProcess } from '../lib/line-process.ts';
import { fileOfPage } from '../lib/page-files.ts';
import { until } from '../lib/wait.ts';
import { JAVA_RELEASE } from './install.ts';
import type { Command } from './install.ts';

/** JVMs start slowly on a busy machine. */
export const START_MS = 240_000;

export class Java {
  readonly directory: string;
  readonly #command: Command;
  #endOfLogs = '';

  /** The last word of `command` is the class path. */
  constructor(command: Command, parent: string) {
    this.#command = command;
    this.directory = mkdtempSync(join(parent, 'java-'));
  }

  write(name: string, text: string): string {
    writeFileSync(join(this.directory, name), text);
    return name;
  }

  /** Writes the block whose first line names this file, with the addresses of the test. */
  fromPage(name: string, addresses: Readonly<Record<string, string>> = {}): string {
    const block = fileOfPage('reference/kafka-tools.md', name);
    const replaced = (address: string): string => {
      if (address in addresses) return addresses[address];
      throw new Error(`the test has no server for ${address}`);
    };
    return this.write(name, block.replaceAll(/[\w-]+:\d{4}\b/g, replaced));
  }

  compile(file: string): Promise<void> {
    const options = [...JAVA_RELEASE, '-proc:none', '-d', '.'];
    return this.start('com.sun.tools.javac.Main', ...options, file).ended();
  }

  start(...args: string[]): LineProcess {
    const keep = (text: string): void =>
      void (this.#endOfLogs = (this.#endOfLogs + text).slice(-5000));
    const command = this.#command.with(-1, `${this.#command.at(-1)}:.`);
    const quiet = '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn';
    const started = new LineProcess('env', ['-C', this.directory, ...command, quiet, ...args], {
      onErrors: keep,
      onLine: keep,
    });
    onTestFinished(() => {
      started.signal('SIGKILL');
      return started.ended();
    });
    return started;
  }

  readonly until: typeof until = (what, condition) =>
    until(what, condition, { deadlineMs: START_MS, everyMs: 500, state: () => this.#endOfLogs });
}
