import { closeSync, openSync, readSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { LineProcess } from '../../lib/line-process.ts';
import { compiledProgram } from '../../lib/compiled-program.ts';
import { until } from '../../lib/wait.ts';
import { eventsOf, type GroupEvent } from './group-events.ts';

const PROGRAM = fileURLToPath(new URL('group-instance.ts', import.meta.url));
/** Long, because many may start at once. */
const START_MS_MAX = 180_000;
const READ_BYTES = 1024 * 1024;
const LINE_FEED = 10;

/** An instance of a service, in a process of its own. It writes events to a file; see `group-events.ts`. */
export class GroupProcess {
  readonly name: string;
  readonly #file: string;
  readonly #process: LineProcess;
  readonly #events: GroupEvent[] = [];
  #readBytes = 0;

  /** `file` is what the program writes its events to. */
  constructor(name: string, file: string, [program, ...args]: readonly [string, ...string[]]) {
    this.name = name;
    this.#file = file;
    this.#process = new LineProcess(program, args);
  }

  /** All events so far. */
  get events(): readonly GroupEvent[] {
    this.#read();
    return this.#events;
  }

  ready(): Promise<unknown> {
    return until(`${this.name} to be ready`, () => this.events.length > 0, {
      everyMs: 200,
      deadlineMs: START_MS_MAX,
    });
  }

  join(): void {
    this.#process.tell('join');
  }

  async leave(): Promise<void> {
    this.#process.tell('leave');
    await this.#process.ended();
  }

  signal(signal: NodeJS.Signals): void {
    this.#process.signal(signal);
  }

  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.#process.ended();
  }

  /** Only what is new, because the files become long. */
  #read(): void {
    let file: number;
    try {
      file = openSync(this.#file, 'r');
    } catch {
      return;
    }
    const bytes = Buffer.allocUnsafe(READ_BYTES);
    try {
      for (;;) {
        const count = readSync(file, bytes, 0, READ_BYTES, this.#readBytes);
        // The last line may not be complete yet.
        const end = bytes.subarray(0, count).lastIndexOf(LINE_FEED) + 1;
        if (end === 0) return;
        this.#events.push(...eventsOf(this.name, bytes.toString('utf8', 0, end)));
        this.#readBytes += end;
      }
    } finally {
      closeSync(file);
    }
  }
}

/** An instance that uses the SDK. */
export function relevoInstance(
  name: string,
  file: string,
  facts: { readonly brokers: readonly string[]; readonly topic: string; readonly group: string },
): GroupProcess {
  const args = [file, facts.brokers.join(','), facts.topic, facts.group];
  return new GroupProcess(name, file, [process.execPath, compiledProgram(PROGRAM), ...args]);
}
