/** Hands a worker's jobs to its `run` handlers or its for-await loop, at most `concurrency` at a time. */
import { Fifo } from '@relevo/base/fifo';
import type { HeldJob } from '@relevo/client-core/work/held-job';
import { QueueWorkerSession } from '@relevo/client-core/work/work-session';
import type {
  LeaderAddressAndEpoch,
  QueueWorkerSessionDeps,
} from '@relevo/client-core/work/work-session';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import { toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { isDoneBeforeAbort } from '@relevo/client-connection/waiting';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import type { OperationStall } from '../health/activity.ts';
import type { HealthProblem } from '../health/health.ts';
import { queueLeaderHealthProblem } from '../health/reporter.ts';
import { TimeSlicer } from '../time-slicer.ts';
import { PrefetchEstimator } from './prefetch.ts';
import type { QueueWorkerSettings } from './queue-options.ts';

export interface StartedJob {
  readonly held: HeldJob;
  readonly startedMs: number;
  readonly bytes: number;
}

export class JobFeed {
  readonly #settings: QueueWorkerSettings;
  readonly #deps: CoordinatorLinkDeps;
  readonly #prefetch: PrefetchEstimator;
  readonly #turns: TimeSlicer;
  readonly #waiting = new Fifo<(job: StartedJob | undefined) => void>();
  /** The jobs that the application has received, and whose locks this worker still holds, with their start times. */
  readonly #started = new Map<HeldJob, number>();
  #session: QueueWorkerSession | undefined;
  #loops = 1;
  #isStopped = false;
  #onSettled: (() => void) | undefined;
  #stopListening: (() => void) | undefined;

  constructor(settings: QueueWorkerSettings, deps: CoordinatorLinkDeps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#turns = new TimeSlicer(deps.ports.timers, () => this.#dispatchJobs());
    this.#prefetch = new PrefetchEstimator(settings.prefetch);
  }

  get stall(): OperationStall | undefined {
    return this.#session?.stall;
  }

  /** How long the application has had its oldest unacknowledged job. */
  get oldestMs(): number | undefined {
    const [startedMs] = this.#started.values();
    return startedMs === undefined ? undefined : this.#deps.ports.clock.monotonicMs() - startedMs;
  }

  /** The jobs that hold up whole partitions, so that this worker gets nothing from them. */
  get problems(): HealthProblem[] {
    return this.#session?.problems.map(queueLeaderHealthProblem) ?? [];
  }

  isLastAttempt(job: HeldJob): boolean {
    return this.#session ? job.attempt >= this.#session.attemptsMax : job.isLastAttempt;
  }

  /** Starts fetching jobs. Call it once the worker has joined the queue, and again if the cluster is replaced. */
  start(
    member: { readonly memberId: string; readonly metadataIndex: number },
    onFailed: (error: RelevoError) => void,
  ): void {
    if (this.#isStopped) return;
    this.#forgetCluster();
    const { ports, metadata, connections } = this.#deps;
    const { group, topics, prioritized: isPrioritized } = this.#settings;
    const session = new QueueWorkerSession(
      { ...member, group, topics, isPrioritized },
      sessionDeps(this.#deps),
      {
        demand: () => ({
          free: this.#dispatchableCount,
          prefetch: this.#prefetch.count(this.#loops, ports.clock.monotonicMs()),
        }),
        onHeard: () => {
          connections.answers++;
          this.#dispatchJobs();
        },
        onUnreachable: () => metadata.refresh(),
        onLeaders: (leaders) =>
          leaders.length > 0 ? metadata.applyLeaders(leaders) : metadata.refresh(),
        onFailed: (error) => onFailed(toRelevoError(`queue "${group}"`, error)),
      },
    );
    this.#session = session;
    const { clusterId } = metadata.view;
    this.#stopListening = metadata.onChange(() => {
      if (metadata.view.clusterId === clusterId) session.leadersChanged();
      else this.#forgetCluster();
    });
    session.leadersChanged();
  }

  /** Notes that a loop is done with `previous`, and returns its next job if one can start at once, which saves a promise. */
  finishAndTakeNext(previous: StartedJob | undefined): StartedJob | undefined {
    if (previous === undefined || this.#isStopped) return undefined;
    const nowMs = this.#deps.ports.clock.monotonicMs();
    this.#prefetch.finished(previous, nowMs);
    return this.#started.size < this.#settings.concurrency ? this.#take(nowMs) : undefined;
  }

  /** Resolves to the next job, or to undefined if the worker is closing. */
  next(): Promise<StartedJob | undefined> {
    if (this.#isStopped) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#loops = Math.max(this.#loops, this.#waiting.size);
      this.#dispatchJobs();
    });
  }

  /** Frees a job's concurrency slot, after the job was acknowledged or has lost its lock. */
  releaseSlot(job: HeldJob): void {
    if (!this.#started.delete(job)) return;
    if (this.#started.size === 0) this.#onSettled?.();
    this.#dispatchJobs();
  }

  /** Stops handing out jobs, and returns prefetched ones to the queue. Resolves when the running ones have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#session?.stop();
    for (const resolve of this.#waiting.clear()) resolve(undefined);
    if (this.#started.size > 0) await new Promise<void>((resolve) => (this.#onSettled = resolve));
  }

  /** Returns unfinished jobs to the queue, and waits until the leaders have answered all acknowledgements. */
  async leave(): Promise<void> {
    const session = this.#session;
    if (session && !(await isDoneBeforeAbort(this.#deps.deadline?.passed, session.leave())))
      session.abort('the client is closed');
    this.#stopListening?.();
  }

  /** Drops all streams and held jobs, which are invalid once another cluster has replaced the brokers. */
  #forgetCluster(): void {
    this.#stopListening?.();
    this.#session?.abort('another cluster has replaced all brokers');
    this.#session = undefined;
  }

  get #dispatchableCount(): number {
    return Math.min(this.#waiting.size, this.#settings.concurrency - this.#started.size);
  }

  #dispatchJobs(): void {
    while (this.#dispatchableCount > 0) {
      const job = this.#take(this.#deps.ports.clock.monotonicMs());
      if (job === undefined) return;
      this.#waiting.shift()?.(job);
    }
  }

  #take(startedMs: number): StartedJob | undefined {
    const held = this.#turns.isSliceUsedUp(startedMs) ? undefined : this.#session?.take();
    if (held === undefined) return undefined;
    this.#turns.started(startedMs);
    this.#prefetch.started(startedMs);
    this.#started.set(held, startedMs);
    const bytes = (held.record.key?.length ?? 0) + (held.record.value?.length ?? 0);
    return { held, startedMs, bytes };
  }
}

const sessionDeps = ({
  ports,
  metadata,
  connections,
}: CoordinatorLinkDeps): QueueWorkerSessionDeps => ({
  ...ports,
  leadersOf: (topic) => leadersOf(metadata, topic),
  clusterSilentMs: () => metadata.contact.silentMs(),
  open: (address, events) => connections.channel(address).open(QueuesService.workAtLeader, events),
});

const leadersOf = (
  metadata: ClientMetadataManager,
  topic: string,
): readonly LeaderAddressAndEpoch[] =>
  Array.from(metadata.view.topic(topic)?.partitions ?? [], (partition) => ({
    address: partition === undefined ? undefined : metadata.leaderAddress(partition),
    leaderEpoch: partition?.leaderEpoch ?? -1,
  }));
