/** Keeps a worker in its share group. Any broker sends the heartbeats for it, as long as the `Join` stream is open. */
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, TimerHandle } from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import type { ReaderReport } from '@relevo/domain/reader-report';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import type {
  JoinQueueRequest,
  JoinQueueResponse,
  QueueSubscription,
} from '@relevo/rpc/gen/client/queues';
import { toRelevoError, isRetriable } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';
import { isDoneBeforeAbort } from '@relevo/client-connection/waiting';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import type { OperationStall } from '../health/activity.ts';

/** After this long without an answer to a join, another broker is tried. */
const SILENCE_MS = 5_000;
/** The same holds if a later message is this overdue. */
const OVERDUE_MS = 4_000;
/** How often a broker repeats its answer, unless it names another time. */
const REPEAT_MS = 1_000;
/** How often the worker looks whether it has something to report. A `HealthReporter` needs at least 2 s between looks. */
const REPORT_EVERY_MS = 2_050;
/** How long to wait for the broker to confirm that the worker has left. */
const LEAVE_MS = 2_000;
/** One warning is logged for this many consecutive failures to join. */
const FAILURES_PER_WARNING = 10;

export interface QueueMembershipEvents {
  /** Called when the worker first joins the queue, and again if it rejoins because the cluster was replaced. */
  onJoined(metadataIndex: number): void;
  /** Called for each message of the broker: every few seconds, and when the queue's settings change. */
  onHeard(answer: JoinQueueResponse): void;
  /** Returns the report to send, if one is due. See `HealthReporter.next`. */
  nextReport(mayBeLost: boolean): ReaderReport | undefined;
  onFailed(error: RelevoError): void;
}

export class QueueMembership {
  /** While attempts to join the queue keep failing: since when, and why. */
  joining: OperationStall | undefined;
  readonly #memberId: string;
  readonly #deps: CoordinatorLinkDeps;
  readonly #events: QueueMembershipEvents;
  readonly #subscription: QueueSubscription;
  #stream: RpcStreamSender<JoinQueueRequest> | undefined;
  #timer: TimerHandle | undefined;
  #reportTimer: TimerHandle | undefined;
  /** The id of the cluster in which this worker has joined the queue; undefined before the first join. */
  #joinedClusterId: string | undefined;
  /** The broker of the latest attempt to join. */
  #address: string | undefined;
  #failures = 0;
  #isNewStream = true;
  #left: PromiseWithResolvers<void> | undefined;

  constructor(
    memberId: string,
    subscription: QueueSubscription,
    deps: CoordinatorLinkDeps,
    events: QueueMembershipEvents,
  ) {
    this.#memberId = memberId;
    this.#subscription = subscription;
    this.#deps = deps;
    this.#events = events;
  }

  get hasJoined(): boolean {
    return this.#joinedClusterId !== undefined;
  }

  join(): void {
    const { metadata, connections } = this.#deps;
    const { clusterId } = metadata.view;
    // An attempt at a silent broker costs `SILENCE_MS`, so avoid the one that has just failed, and the fenced ones.
    const fenced = metadata.view.brokers().filter((broker) => broker.fenced);
    this.#address = metadata.anyBroker.pick(this.#address, ...fenced.map(({ address }) => address));
    const channel = connections.channel(this.#address);
    const stream: RpcStreamSender<JoinQueueRequest> = channel.open(QueuesService.join, {
      onMessage: (answer) => {
        // Ignore responses if the cluster id has changed since this stream was opened. The stream
        // then times out, and the worker rejoins, sending the queue's settings to the new cluster.
        const isCurrent = this.#stream === stream && clusterId === metadata.view.clusterId;
        if (isCurrent && this.#left === undefined) this.#onResponse(clusterId, answer);
      },
      onEnd: (error) => {
        if (this.#stream === stream)
          this.#onEnd(error ?? new RpcError('UNAVAILABLE', 'the stream has ended'));
      },
    });
    this.#stream = stream;
    this.#isNewStream = true;
    // Send the settings only on the first join, so a reconnect does not undo an operator's changes.
    const settings = this.#joinedClusterId === clusterId ? new Map() : this.#subscription.settings;
    stream.send({
      memberId: this.#memberId,
      subscription: { ...this.#subscription, settings },
      report: undefined,
      isPatient: true,
    });
    this.#expectResponse(SILENCE_MS);
  }

  async leave(): Promise<void> {
    this.#reportTimer?.cancel();
    this.#timer?.cancel();
    if (this.#stream === undefined) return;
    this.#left = Promise.withResolvers();
    this.#stream.end();
    this.#expectResponse(LEAVE_MS);
    await isDoneBeforeAbort(this.#deps.deadline?.passed, this.#left.promise);
  }

  #expectResponse(withinMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#deps.ports.timers.after(this.#deps.connections.allowing(withinMs), () => {
      const error = new RpcError('CANCELLED', `the broker has not answered for ${withinMs} ms`);
      const stream = this.#stream;
      this.#onEnd(error);
      stream?.cancel(error);
    });
  }

  #onResponse(clusterId: string, answer: JoinQueueResponse): void {
    this.#events.onHeard(answer);
    this.#failures = 0;
    this.joining = undefined;
    if (answer.takesReports && this.#isNewStream) this.#report();
    this.#isNewStream = false;
    this.#expectResponse((answer.repeatMs || REPEAT_MS) + OVERDUE_MS);
    if (this.#joinedClusterId === clusterId) return;
    this.#joinedClusterId = clusterId;
    this.#events.onJoined(answer.metadataIndex);
  }

  #report(): void {
    const report = this.#events.nextReport(this.#isNewStream);
    if (report !== undefined)
      this.#stream?.send({ memberId: '', subscription: undefined, report, isPatient: false });
    this.#reportTimer = this.#deps.ports.timers.after(REPORT_EVERY_MS, () => this.#report());
  }

  #onEnd(error: RpcError): void {
    this.#reportTimer?.cancel();
    this.#stream = undefined;
    this.#timer?.cancel();
    if (this.#left !== undefined) {
      this.#left.resolve();
      return;
    }
    const { group } = this.#subscription;
    const { hasJoined } = this;
    const cannotStart =
      !hasJoined && (error.code === 'UNKNOWN_TOPIC_OR_PARTITION' || error.code === 'DISK_FULL');
    const isTransient = isRetriable(error) || (hasJoined && error.code === undefined);
    if (cannotStart || !isTransient) {
      this.#events.onFailed(toRelevoError(`joining queue "${group}"`, error));
      return;
    }
    const { clock, timers, random, logger } = this.#deps.ports;
    this.joining = { sinceMs: this.joining?.sinceMs ?? clock.monotonicMs(), why: error.message };
    this.#timer = timers.after(backoffMs(DEFAULT_RETRY, this.#failures++, random), () =>
      this.join(),
    );
    if (this.#failures % FAILURES_PER_WARNING !== 0) return;
    logger.warn('cannot join the queue, still trying', { group, why: error.message });
  }
}
