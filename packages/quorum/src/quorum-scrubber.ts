/**
 * Checks the Raft files in the background, because damage would otherwise go unnoticed until a
 * restart. A damaged file is repaired from the state in memory, without help from other nodes:
 *
 *     hard state, durable mark, snapshot    written again
 *     a segment of the log                  sealed; deleted when a new snapshot covers it
 *
 * If the node crashes before the repair, the damage is handled at startup (`voter-directory.ts`).
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Counter, InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import { isDiskFullError } from './quorum-files.ts';
import type { QuorumStorage } from './quorum-storage.ts';
import type { QuorumScrubOptions } from './quorum-types.ts';
import type { Snapshotter } from './snapshotter.ts';
import { isOutOfFileDescriptors } from '@relevo/log/files/log-error';

const PIECE_BYTES = 128 * 1024;
/** How often to check whether a snapshot has made a damaged Raft log segment obsolete, so that it can be deleted. */
const COVER_CHECK_MS = 100;
/** Bounds for the pause between two checks of the Raft files. The upper bound avoids a timer overflow. */
const INTERVAL_MIN_MS = 250;
const INTERVAL_MAX_MS = 2 ** 30;
const OFF: QuorumScrubOptions = { intervalMs: 0, bytesPerSecond: Infinity };

export interface QuorumScrubberDeps extends Pick<
  InjectableIoPorts,
  'timers' | 'logger' | 'metrics'
> {
  readonly storage: QuorumStorage;
  readonly snapshots: Snapshotter;
  /** A repair has failed, so the state of the files is unknown. */
  readonly onFailure: (error: unknown) => void;
}

export class QuorumScrubber {
  readonly #deps: QuorumScrubberDeps;
  readonly #options: QuorumScrubOptions;
  readonly #repairs: Counter;
  #pausing: { readonly timer: TimerHandle; readonly resume: () => void } | undefined;
  #running: Promise<void> | undefined;
  #stopped = false;

  constructor(deps: QuorumScrubberDeps, options: QuorumScrubOptions = OFF) {
    this.#deps = deps;
    this.#options = options;
    const help = 'Damaged files of the metadata quorum that this voter has repaired.';
    this.#repairs = deps.metrics.counter('relevo_quorum_repairs_total', help);
  }

  start(): void {
    if (this.#options.intervalMs > 0) this.#running = this.#run();
  }

  /** Resolves when the files are not used any more. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#pausing?.timer.cancel();
    this.#pausing?.resume();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { storage, logger, onFailure } = this.#deps;
    const pauseMs = Math.min(Math.max(this.#options.intervalMs, INTERVAL_MIN_MS), INTERVAL_MAX_MS);
    while (await this.#pause(pauseMs)) {
      try {
        for (const file of await storage.repairFiles()) this.#repaired(file);
        await this.#readLog();
        await this.#dropDamaged();
      } catch (error) {
        if (isOutOfFileDescriptors(error)) {
          logger.warn('skipped a scrub of the quorum: raise the limit of open files', {});
          continue;
        }
        if (!isDiskFullError(error)) return onFailure(error);
        logger.error('no room to repair a damaged file of the quorum: free some space', {
          why: errorMessageOf(error),
        });
      }
    }
  }

  async #readLog(): Promise<void> {
    const { storage, logger } = this.#deps;
    const scrub = storage.log.scrub(0);
    while (!scrub.isDone) {
      const { bytes, damage } = await scrub.next(PIECE_BYTES);
      if (damage !== undefined) {
        logger.warn('the metadata log is damaged: a snapshot will replace that part', {
          reason: damage.message,
        });
      }
      if (!(await this.#pause((1000 * bytes) / this.#options.bytesPerSecond))) scrub.close();
    }
  }

  async #dropDamaged(): Promise<void> {
    const { storage, snapshots } = this.#deps;
    const { repair } = storage.log;
    if (this.#stopped || repair.recheckDamage().length === 0) return;
    do {
      await repair.seal();
      const last = repair.recheckDamage().at(-1);
      if (last === undefined) return this.#repaired('the log');
      if (storage.snapshotIndex >= last.to - 1) storage.trim(storage.snapshotIndex);
      else snapshots.snapshotUpTo(last.to - 1);
    } while (await this.#pause(COVER_CHECK_MS));
  }

  #repaired(file: string): void {
    this.#repairs.add(1);
    this.#deps.logger.warn('repaired a damaged file of the quorum', { file, do: 'check the disk' });
  }

  /** Sleeps for `ms`. Returns false if the scrubber was stopped. */
  async #pause(ms: number): Promise<boolean> {
    if (this.#stopped) return false;
    await new Promise<void>((resume) => {
      this.#pausing = { timer: this.#deps.timers.after(ms, resume), resume };
    });
    return !this.#stopped;
  }
}
