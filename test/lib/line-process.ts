import { spawn, type ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';
import { atExit } from './at-exit.ts';

interface LineProcessOptions {
  readonly cwd?: string;
  /**
   * The program stays in this process's session, and signals reach only the program itself. Linux may share the CPU by
   * session, and then priorities count only within one. Default: false.
   */
  readonly sharesSession?: boolean;
  /** Gets what it writes to stderr. Default: stderr of this process. */
  readonly onErrors?: (text: string) => void;
  /** Gets the lines that it prints without being asked. Default: they are printed. */
  readonly onLine?: (line: string) => void;
}

/**
 * A program that does what the lines of its input say. It is killed when this process ends. Signals also reach the programs
 * that it has started.
 */
export class LineProcess {
  readonly #child: ChildProcess;
  readonly #ended: Promise<void>;
  readonly #hasOwnGroup: boolean;
  #isRunning = true;
  readonly #asked: ((line: string | undefined) => void)[] = [];

  constructor(program: string, args: readonly string[], options: LineProcessOptions = {}) {
    this.#hasOwnGroup = options.sharesSession !== true;
    const child = spawn(program, args, {
      stdio: ['pipe', 'pipe', 'pipe'],
      detached: this.#hasOwnGroup,
      cwd: options.cwd,
    });
    this.#child = child;
    // The program may end while it is told something.
    child.stdin.on('error', () => undefined);
    const { onErrors = (text: string) => process.stderr.write(text), onLine = console.log } =
      options;
    child.stderr.setEncoding('utf8').on('data', onErrors);
    child.once('exit', () => (this.#isRunning = false));
    createInterface({ input: child.stdout }).on('line', (line) => {
      const answer = this.#asked.shift();
      if (answer === undefined) onLine(line);
      else answer(line);
    });
    const forget = atExit(() => this.signal('SIGKILL'));
    this.#ended = new Promise((resolve) => {
      child.once('close', () => {
        forget();
        for (const answer of this.#asked.splice(0)) answer(undefined);
        resolve();
      });
    });
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Null while the program runs, and if a signal has ended it. */
  get exitCode(): number | null {
    return this.#child.exitCode;
  }

  tell(line: string): void {
    this.#child.stdin?.write(`${line}\n`);
  }

  /** Returns the line that the program prints then. */
  async ask(line: string): Promise<string> {
    if (!this.#isRunning) throw new Error(`the program has ended before "${line}"`);
    const answer = new Promise<string | undefined>((resolve) => this.#asked.push(resolve));
    this.tell(line);
    const answered = await answer;
    if (answered === undefined) throw new Error(`the program ended without an answer to "${line}"`);
    return answered;
  }

  signal(signal: NodeJS.Signals): void {
    const { pid } = this.#child;
    // A negative id is the group of the process.
    if (pid !== undefined && this.#isRunning) process.kill(this.#hasOwnGroup ? -pid : pid, signal);
  }

  /** Resolves when the program has ended by itself, or by a signal. */
  ended(): Promise<void> {
    return this.#ended;
  }
}
