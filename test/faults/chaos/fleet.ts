/** The processes of one service. Like a supervisor, the fleet replaces each process that ends. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from '../../interop/install.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { pause, until } from '../../lib/wait.ts';

/** Long, because all start at once. */
const START_MS_MAX = 180_000;
const RESTART_MS = 200;

interface FleetOptions {
  readonly name: string;
  readonly size: number;
  /** Gets the output of each process. */
  readonly directory: string;
  /** A replacement has the same `slot`, and a new `eventsFile`. A program prints a line when it is ready. */
  readonly command: (slot: number, eventsFile: string) => Command;
}

export interface Instance {
  readonly name: string;
  readonly slot: number;
  readonly process: LineProcess;
  isReady: boolean;
  fault: 'killed' | 'frozen' | 'dismissed' | undefined;
}

export class Fleet {
  /** Of all processes so far. A file is missing if its process wrote nothing. */
  readonly eventsFiles: string[] = [];
  readonly #options: FleetOptions;
  readonly #running = new Set<Instance>();
  /** By slot. */
  readonly #supervised: Promise<void>[] = [];
  #size = 0;
  #exits = 0;
  #isStopped = false;

  constructor(options: FleetOptions) {
    this.#options = options;
    this.resize(options.size);
  }

  /** The processes of the last slots get SIGTERM, as soon as they are ready and have no fault. */
  resize(size: number): void {
    this.#size = size;
    while (this.#supervised.length < size)
      this.#supervised.push(this.#supervise(this.#supervised.length));
    this.#dismissSurplus();
  }

  /** How many processes have ended by themselves. */
  get exits(): number {
    return this.#exits;
  }

  get running(): readonly Instance[] {
    return [...this.#running];
  }

  /** Those that are ready and have no fault. */
  get working(): readonly Instance[] {
    return [...this.#running].filter(({ isReady, fault }) => isReady && fault === undefined);
  }

  async ready(): Promise<void> {
    const { name, size } = this.#options;
    const first = [...this.#running];
    await until(
      `${size} processes of ${name} to start`,
      () => first.every((each) => each.isReady || !this.#running.has(each)),
      { deadlineMs: START_MS_MAX },
    );
    const failed = first.find(({ isReady }) => !isReady);
    if (failed !== undefined) throw new Error(`${failed.name} did not start: see its log`);
  }

  kill(instance: Instance): void {
    instance.fault = 'killed';
    instance.process.signal('SIGKILL');
  }

  /** Resolves when the instance runs again. */
  async freeze(instance: Instance, ms: number): Promise<void> {
    instance.fault = 'frozen';
    instance.process.signal('SIGSTOP');
    await pause(ms);
    instance.process.signal('SIGCONT');
    instance.fault = undefined;
    this.#dismissSurplus();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const instance of this.#running) this.kill(instance);
    await Promise.all(this.#supervised);
  }

  #dismissSurplus(): void {
    for (const instance of this.working.filter(({ slot }) => slot >= this.#size)) {
      instance.fault = 'dismissed';
      instance.process.signal('SIGTERM');
    }
  }

  async #supervise(slot: number): Promise<void> {
    for (let life = 1; !this.#isStopped; await pause(RESTART_MS)) {
      if (slot >= this.#size) continue;
      const instance = this.#start(slot, `${this.#options.name}-${slot}.${life++}`);
      this.#running.add(instance);
      await instance.process.ended();
      this.#running.delete(instance);
      if (instance.fault !== 'killed' && instance.fault !== 'dismissed') this.#exits++;
    }
  }

  #start(slot: number, name: string): Instance {
    const path = join(this.#options.directory, name);
    this.eventsFiles.push(`${path}.events`);
    const [program, ...args] = this.#options.command(slot, `${path}.events`);
    const log = (text: string): void => appendFileSync(`${path}.log`, text);
    const onLine = (line: string): void => {
      instance.isReady = true;
      log(`${line}\n`);
      this.#dismissSurplus();
    };
    const process = new LineProcess(program, args, { onErrors: log, onLine });
    const instance: Instance = { name, slot, process, isReady: false, fault: undefined };
    return instance;
  }
}
