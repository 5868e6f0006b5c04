/**
 * A task from its assignment to this instance until its end.
 *
 *   waiting for its offsets --> checking --> restoring --> running --revoked--> finishing --last commit--> ended
 *   any state --lost | a commit fails--> ended
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RelevoError } from '@relevo/client/errors';
import type { OwnedPartition } from '@relevo/client/processor/owned-partition';
import type { TransactionalMember } from '@relevo/client/processor/transactional-member';
import { deferred } from '@relevo/client/waiting';
import { Task } from '../task/task.ts';
import type { TaskHost } from '../task/task-state.ts';
import { mistake } from '../topology/graph.ts';
import type { Plan, Stage } from '../topology/plan.ts';
import type { Continuity } from './continuity.ts';
import type { Restorer } from './restorer.ts';

const POLL_MS = 5;
const RETRY_MS = 500;
const LASTING = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'STORAGE_ERROR']);

interface TaskDeps {
  readonly plan: Plan;
  readonly member: TransactionalMember;
  readonly continuity: Continuity;
  readonly restorer: Restorer;
  readonly host: TaskHost;
}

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
  async open(deps: TaskDeps): Promise<void> {
    const { plan, continuity, restorer, host } = deps;
    const { stage, partition, sources } = this;
    const { signal } = this.#abort;
    const localStore = (changelog: string): ReturnType<Restorer['localStore']> =>
      restorer.localStore(changelog, partition);
    try {
      await this.#until(() => sources.every(({ position }) => position !== undefined));
      await this.#retrying(host, async () => {
        await this.#check(deps);
        for (const changelog of stage.changelogs)
          await restorer.restore(changelog, partition, signal);
      });
      signal.throwIfAborted();
      this.task = new Task(plan, { stage, partition, sources, localStore }, host);
      continuity.markAsRead(sources, this.task.state);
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

  async #check({ continuity, member }: TaskDeps): Promise<void> {
    const { signal } = this.#abort;
    const read = this.sources.map((each) => ({
      topic: each.topic,
      topicId: member.topicIdOf(each),
    }));
    await continuity.checkTopics(this.stage, read, signal);
    const problem = await continuity.lostOffset(this.sources, signal);
    if (problem === undefined) return;
    // This process may have stood still, while the next owner began to read.
    await this.#until(() => member.mayRead());
    throw mistake(problem);
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) await sleep(POLL_MS, undefined, { signal: this.#abort.signal });
  }

  /** Waits for the cluster as long as a consumer does. */
  async #retrying(host: TaskHost, work: () => Promise<void>): Promise<void> {
    const { signal } = this.#abort;
    for (;;) {
      try {
        return await work();
      } catch (error) {
        const mayPass = error instanceof RelevoError && error.retriable && !LASTING.has(error.code);
        if (!mayPass) throw error;
        host.warn('cannot restore yet, trying again', {
          step: this.stage.changelogs.join(),
          why: error.message,
        });
        await sleep(RETRY_MS, undefined, { signal });
      }
    }
  }
}
