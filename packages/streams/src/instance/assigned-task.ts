/**
 * A task from its assignment to this instance until its end.
 *
 *   waiting for its offsets --> restoring --> running --revoked--> finishing --last commit--> ended
 *   any state --lost | a commit fails--> ended
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RelevoError } from '@relevo/client/errors';
import type { OwnedPartition } from '@relevo/client/processor/owned-partition';
import { deferred } from '@relevo/client/waiting';
import { Task } from '../task/task.ts';
import type { TaskHost } from '../task/task-state.ts';
import { mistake } from '../topology/graph.ts';
import type { Plan, Stage } from '../topology/plan.ts';
import type { Restorer } from './restorer.ts';

const OFFSETS_POLL_MS = 5;
const RETRY_MS = 500;
const LASTING = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'STORAGE_ERROR']);

export class AssignedTask {
  readonly stage: Stage;
  readonly partition: number;
  readonly sources: readonly OwnedPartition[];
  /** Set while it is running or finishing. */
  task: Task | undefined;
  /** Settles when `open` does not write to the local stores any more. */
  opened: Promise<void> = Promise.resolve();
  readonly #abort = new AbortController();
  readonly #ended = deferred<void>();

  constructor(stage: Stage, partition: number, sources: readonly OwnedPartition[]) {
    this.stage = stage;
    this.partition = partition;
    this.sources = sources;
  }

  get isRevoked(): boolean {
    return this.sources.some(({ isOpen }) => !isOpen);
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Does nothing more once the task has ended. */
  async open(plan: Plan, restorer: Restorer, host: TaskHost): Promise<void> {
    const { stage, partition, sources } = this;
    const { signal } = this.#abort;
    const localStore = (changelog: string): ReturnType<Restorer['localStore']> =>
      restorer.localStore(changelog, partition);
    try {
      while (sources.some(({ position }) => position === undefined))
        await sleep(OFFSETS_POLL_MS, undefined, { signal });
      // A repartition topic without offsets may just be new.
      const lacksOffsets =
        stage.sources.every(({ kind }) => kind === 'input') &&
        sources.every(({ metadata }) => metadata === undefined);
      for (const changelog of stage.changelogs) {
        await this.#restore(restorer, changelog, host);
        if (lacksOffsets && (await localStore(changelog).keys({}, 1)).length > 0) {
          const { id } = plan.graph.settings;
          throw mistake(
            `"${changelog}" has state, but group "${id}" has lost its offsets, so records would count twice; set them with relevo group reset, or use relevo streams reset ${id}`,
          );
        }
      }
      signal.throwIfAborted();
      this.task = new Task(plan, { stage, partition, sources, localStore }, host);
      host.wake();
    } catch (error) {
      if (!signal.aborted && !this.isRevoked) throw error;
    }
  }

  end(): void {
    if (this.task !== undefined) this.task.state.isOver = true;
    this.task = undefined;
    this.#abort.abort();
    this.#ended.resolve();
  }

  /** Waits for the cluster as long as a consumer does. */
  async #restore(restorer: Restorer, changelog: string, host: TaskHost): Promise<void> {
    const { signal } = this.#abort;
    for (;;) {
      try {
        return await restorer.restore(changelog, this.partition, signal);
      } catch (error) {
        const mayPass = error instanceof RelevoError && error.retriable && !LASTING.has(error.code);
        if (!mayPass) throw error;
        host.warn('cannot restore yet, trying again', { step: changelog, why: error.message });
        await sleep(RETRY_MS, undefined, { signal });
      }
    }
  }
}
