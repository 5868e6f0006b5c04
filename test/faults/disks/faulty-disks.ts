/** Controls the FUSE file system of `fuse/`, which gives each broker a disk that can fail. */
import { join } from 'node:path';
import type { BrokerProcess } from '../../lib/cluster.ts';
import { LineProcess } from '../../lib/line-process.ts';

export const DISK_FAULTS = [
  'sync-errors',
  'write-errors',
  'read-errors',
  'read-only',
  'flaky',
  'hanging',
] as const;

type Fault = (typeof DISK_FAULTS)[number] | 'ignored-syncs' | 'none';

/** An operation of FUSE. `mknod` creates a file. `change` is any change or sync. */
export type Operation =
  | 'write'
  | 'fsync'
  | 'fsyncdir'
  | 'rename'
  | 'mknod'
  | 'mkdir'
  | 'unlink'
  | 'change';

export const BROKER_IDS = [1, 2, 3];

export class FaultyDisks {
  /** What all power cuts so far have destroyed, by kind. */
  readonly losses: Record<string, number> = {};
  readonly #server: LineProcess;

  private constructor(server: LineProcess) {
    this.#server = server;
  }

  /** The disk of broker n is `directory/n`. Make one call at a time. */
  static async mount(directory: string, seed: string): Promise<FaultyDisks> {
    const program = join(import.meta.dirname, 'fuse', 'main.py');
    const args = ['-B', program, directory, String(BROKER_IDS.length), seed];
    const disks = new FaultyDisks(new LineProcess('python3', args));
    await disks.hasPower();
    return disks;
  }

  /** Starts at the same instant on all these disks. It lasts until the next call or power cut. */
  fail(ids: readonly number[], fault: Fault): Promise<void> {
    return this.#call('fail', ids, fault);
  }

  /** How many calls the current fault of a disk has affected. */
  hits(id: number): Promise<number> {
    return this.#call('hits', id);
  }

  /** The files with data that can be read, but that a failed sync has kept from the disk. */
  withDroppedData(id: number): Promise<string[]> {
    return this.#call('with_dropped_data', id);
  }

  /** All disks stop after `count` more such operations. Call `cutPower` then. */
  stopAfter(operation: Operation, count: number): Promise<void> {
    return this.#call('stop_after', operation, count);
  }

  hasPower(): Promise<boolean> {
    return this.#call('has_power');
  }

  /** Kills the brokers. Each disk keeps a share (0 to 1) of what is unsynced, and then works again. Returns the files' sizes before the cut, by their paths below the mount. */
  async cutPower(
    brokers: readonly BrokerProcess[],
    keptShare: () => number,
  ): Promise<Record<string, number>> {
    await this.#call('stop');
    const sizes = await this.#call<Record<string, number>>('sizes');
    const kills = brokers.filter(({ running }) => running).map((broker) => broker.kill());
    await this.#call('release');
    await Promise.all(kills);
    const losses = await this.#call<Record<string, number>>('restore', BROKER_IDS.map(keptShare));
    for (const [kind, count] of Object.entries(losses)) {
      this.losses[kind] = (this.losses[kind] ?? 0) + count;
    }
    return sizes;
  }

  async #call<Answer>(...command: unknown[]): Promise<Answer> {
    return JSON.parse(await this.#server.ask(JSON.stringify(command))) as Answer;
  }
}
