/**
 * A broker's membership in the cluster: it registers with the active controller, keeps a session
 * with it, and at the end asks to be released.
 *
 *   state       │ becomes      │ when
 *   ────────────┼──────────────┼─────────────────────────────────────────────────────────────────
 *   registering │ inSession    │ the controller has assigned an epoch
 *               │ failed       │ it refuses for good: other cluster, decommissioned, or the id is in use by a live broker
 *   inSession   │ registering  │ the controller does not know the epoch any more, or has a newer one
 *               │ stopped      │ `shutdown` is done
 *
 * The stream of a session may break and be reopened, also to another controller. What counts is the
 * lease: a reply to a heartbeat sent at t means that the controller will not fence this broker
 * before t + session timeout, because it counts from the arrival, which is later. When the lease
 * has run out, the broker considers itself fenced until it gets a reply again. Epochs keep the data
 * safe even without the lease; it keeps clients from talking to a broker that the cluster has given
 * up on. Stalls extend the lease, and so do a partition's followers (replicas/src/lease.ts).
 *
 * Whether the broker may report the end offsets of its logs depends on `certain`, which is shorter:
 * a controller that sees a stream break and finds nobody at the address fences the broker before
 * the session ends.
 */
import { ApiError, errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { brokerEpoch } from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import { RpcError, unadjustedMachineClock } from '@relevo/base/ports';
import type {
  RpcChannel,
  Clock,
  Logger,
  RpcStreamSender,
  Random,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import type { ClusterImage } from '@relevo/controller/image';
import {
  ControllerService as methods,
  brokerHeartbeat,
  registerBrokerRequest,
} from '@relevo/rpc/gen/cluster/controller';
import type { BrokerHeartbeat, HeartbeatReply } from '@relevo/rpc/gen/cluster/controller';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { featuresToWire } from '../metadata/supported-features.ts';
import { BROKER_PROBE_TIMEOUT_DIVISOR } from '../controller/broker-heartbeat-streams.ts';
import { unreachableLogLevel } from '@relevo/base/unreachable-log-level';
import { TryAnotherController } from './controller-client.ts';
import type { ControllerClient } from './controller-client.ts';
import type { DiskHealthCheck } from './disk-health-check.ts';
import type { BrokerLifecycleOptions } from './lifecycle-options.ts';

/** The interval between warnings that no controller can be found. */
const WAITING_LINE_MS = 5000;
/** How long a broker looks for a controller before it logs a warning. A normal cluster start takes about this long. */
const FIRST_WAITING_LINE_MS = 2000;
/**
 * After DUPLICATE_BROKER_REGISTRATION, a broker retries for this many session timeouts, because the
 * session of its own previous process may not have expired yet.
 */
const PREDECESSOR_SESSIONS = 3;
/** The controller never fences a broker within this fraction of the session timeout after a confirmed heartbeat. */
export const FENCING_GRACE_FRACTION: number = 1 / BROKER_PROBE_TIMEOUT_DIVISOR;
/**
 * An overloaded broker extends its lease, the time for which it may serve clients without a
 * heartbeat reply. The lease never exceeds this many session timeouts.
 */
const LEASE_SESSIONS_MAX = 8;
/** A safety factor for clock drift, applied to how long a heartbeat proves that this broker is not fenced. */
const CLOCK_MARGIN = 0.95;
/** Errors of the broker's registration that a retry cannot fix. */
const FATAL: readonly ErrorCode[] = [
  'BROKER_DECOMMISSIONED',
  'DUPLICATE_BROKER_REGISTRATION',
  'INCONSISTENT_CLUSTER_ID',
  'OLDER_DATA_DIRECTORY',
  'UNSUPPORTED_VERSION',
];
/** Limit for the remembered send times of heartbeats that the controller has not confirmed yet. */
const UNCOUNTED_MAX = 64;

export interface BrokerLifecycleDeps extends OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly publisher: MetadataPublisher;
  readonly client: ControllerClient;
  readonly diskHealthCheck: DiskHealthCheck;
  /**
   * Called once if the cluster refuses this broker for good. It must stop the node and tell the
   * operator.
   */
  readonly onFatal: (error: ApiError) => void;
  /** Whether this node's IP address has changed, and DNS may still give others the old one. */
  readonly isAddressPending?: () => boolean;
  /** Called with the time from sending each heartbeat to the reply that confirms it. */
  readonly onCounted?: (tookMs: number) => void;
  /** Called with each measured round trip to the active controller. */
  readonly onRoundTrip?: (tookMs: number) => void;
}

/** A heartbeat that is sent late by more than this fraction of the session timeout is logged. */
const LATE_SHARE = 0.2;

interface Sending {
  readonly atMs: number;
  /** The machine's wall clock, which also advances while the machine is suspended. */
  readonly wallMs: number;
}

interface Session {
  readonly stream: RpcStreamSender<BrokerHeartbeat>;
  readonly channel: RpcChannel;
  sequence: number;
  /** The send time of each heartbeat that the controller has not confirmed yet, by sequence number. */
  readonly sent: Map<number, Sending>;
  /** The sequence number of the last heartbeat that got a reply, or 0 if none has. */
  heard: number;
  answered: boolean;
}

type State = 'idle' | 'registering' | 'inSession' | 'failed' | 'stopped';

/**
 * How a controlled shutdown has ended: the controller has allowed the broker to exit (`released`),
 * time has run out, or no controller has answered, as when the whole cluster is stopping.
 */
export type ControlledShutdownOutcome = 'released' | 'timedOut' | 'unanswered';

export class BrokerLifecycle {
  readonly #deps: BrokerLifecycleDeps;
  readonly #options: BrokerLifecycleOptions;
  #state: State = 'idle';
  #brokerEpoch: BrokerEpoch | undefined;
  #wasCleanShutdown: boolean;
  #session: Session | undefined;
  /** Whether this broker is fenced according to the controller's last reply. */
  #fencedByController = true;
  #leaseEndMs = Number.NEGATIVE_INFINITY;
  /** The send time of the latest heartbeat that the controller has confirmed. */
  #confirmedHeartbeatMs: Sending | undefined;
  /** The highest metadata log index that the controller has reported in a heartbeat reply. */
  #controllerIndex = 0;
  #certainWaiters: (() => void)[] = [];
  #certainLimit: TimerHandle | undefined;
  /** When a heartbeat last reported a hung or failed disk. */
  #badDiskMs = -Infinity;
  #diskHangs = false;
  #informed: Sending | undefined;
  #wasFenced = true;
  #attempts = 0;
  #retry: { readonly timer: TimerHandle; readonly run: () => void } | undefined;
  #heartbeatTimer: TimerHandle | undefined;
  #beatSoon = false;
  #roundTripMs = 0;
  #loopDelayMs = 0;
  #waitingSinceMs: number | undefined;
  #nextLogMs = 0;
  #predecessorSinceMs: number | undefined;
  #wantsShutdown = false;
  #released: (() => void) | undefined;
  #waitLimit: TimerHandle | undefined;
  /** Whether the cluster image has shown this broker with its current epoch since it registered. */
  #seenInImage = false;
  /** The id of the last change of users, rights or quotas that a heartbeat has reported as applied. */
  #reportedChange: string | undefined;
  readonly #listeners = new Set<(fenced: boolean) => void>();
  readonly #registeredWaiters: (() => void)[] = [];
  readonly #unsubscribe: (() => void)[] = [];

  constructor(deps: BrokerLifecycleDeps, options: BrokerLifecycleOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#wasCleanShutdown = options.wasCleanShutdown;
  }

  /**
   * The epoch that the controller has assigned, or undefined before the registration. It changes if
   * the broker has to register again.
   */
  get brokerEpoch(): BrokerEpoch | undefined {
    return this.#brokerEpoch;
  }

  /**
   * Whether the controller has fenced this broker, or has not answered its heartbeats in time. In
   * the second case, the broker may keep leading partitions whose followers still confirm it as the
   * leader.
   */
  get fenced(): boolean {
    return this.#fencedByController || this.#deps.clock.monotonicMs() >= this.#leaseEndMs;
  }

  /**
   * Whether this broker is unfenced, and sent a confirmed heartbeat within the configured session
   * timeout. This is stricter than `!fenced`, which allows extra time while the node is overloaded.
   */
  get hasStrictLease(): boolean {
    return !this.fenced && (this.leaseLeftMs ?? 0) > 0;
  }

  /** Whether the last heartbeat has reported an fsync that takes longer than the broker's session timeout. */
  get diskHangs(): boolean {
    return this.#diskHangs;
  }

  /** The time until the broker's session expires without further heartbeats; undefined if it is already fenced. */
  get leaseLeftMs(): number | undefined {
    if (this.#fencedByController || this.#confirmedHeartbeatMs === undefined) return undefined;
    return (
      this.#confirmedHeartbeatMs.atMs +
      this.#options.sessionTimeoutMs -
      this.#deps.clock.monotonicMs()
    );
  }

  /**
   * True if no controller can have fenced this broker yet: less than a third of the session timeout
   * has passed since it sent a heartbeat that was confirmed. Checks the wall clock too, to notice
   * that the machine was suspended.
   */
  get certain(): boolean {
    const informed = this.#lastConfirmedHeartbeat();
    if (this.fenced || informed === undefined) return false;
    // A broker that has reported a bad disk or asked to shut down may be removed from the ISRs at
    // any moment, however recent its last heartbeat is.
    if (informed.atMs <= this.#badDiskMs || this.#wantsShutdown) return false;
    return (
      this.metadataAgeMs < this.#options.sessionTimeoutMs * FENCING_GRACE_FRACTION * CLOCK_MARGIN
    );
  }

  /** This broker has applied every metadata change that is older than this. Infinity: it cannot tell. */
  get metadataAgeMs(): number {
    const { clock } = this.#deps;
    const informed = this.#lastConfirmedHeartbeat();
    if (informed === undefined) return Infinity;
    const { atMs, wallMs } = informed;
    return Math.max(clock.monotonicMs() - atMs, unadjustedMachineClock(clock).wallMs() - wallMs);
  }

  /**
   * Returns when this broker sent its latest confirmed heartbeat. If the broker has not yet applied
   * the metadata that the controller had when it replied, an earlier heartbeat's time is returned.
   */
  #lastConfirmedHeartbeat(): Sending | undefined {
    const isApplied = this.#deps.publisher.image().index >= this.#controllerIndex;
    return isApplied ? this.#confirmedHeartbeatMs : this.#informed;
  }

  get brokerId(): BrokerId {
    return this.#options.brokerId;
  }

  /** Whether this broker is surely unfenced, and has all metadata that the controller had at its last reply. */
  get knowsElections(): boolean {
    return this.certain && this.#deps.publisher.image().index >= this.#controllerIndex;
  }

  /**
   * Waits until a recent heartbeat proves that this broker is not fenced, and sends one if needed.
   * Resolves after a third of the session timeout at the latest.
   */
  untilCertain(): Promise<void> {
    if (this.certain || this.#state !== 'inSession') return Promise.resolve();
    return new Promise((resolve) => {
      this.#certainWaiters.push(resolve);
      if (this.#certainWaiters.length > 1) return;
      this.#heartbeatNow();
      const waitLimitMs = this.#options.sessionTimeoutMs / BROKER_PROBE_TIMEOUT_DIVISOR;
      this.#certainLimit = this.#deps.timers.after(waitLimitMs, () => this.#notifyCertainWaiters());
    });
  }

  #notifyCertainWaiters(): void {
    this.#certainLimit?.cancel();
    for (const resolve of this.#certainWaiters.splice(0)) resolve();
  }

  /**
   * Adds a listener for changes of `fenced`, and returns a function that removes it. The end of a
   * lease is noticed within one heartbeat interval.
   */
  onFenced(listener: (fenced: boolean) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Registers the broker with the active controller, retrying indefinitely. Resolves once it is registered. */
  start(): Promise<void> {
    const { publisher } = this.#deps;
    this.#unsubscribe.push(
      publisher.onController(() => this.#controllerMoved()),
      publisher.subscribe((_, image) => this.#imageChanged(image)),
    );
    this.#state = 'registering';
    this.#waitingSinceMs = this.#deps.clock.monotonicMs();
    const registered = new Promise<void>((resolve) => this.#registeredWaiters.push(resolve));
    void this.#register();
    return registered;
  }

  /**
   * Performs a controlled shutdown: asks the controller to move this broker's leaderships away.
   * Resolves when that is done, after `timeoutMs`, or when no controller has answered for a session
   * timeout. The broker must keep serving clients until then.
   */
  async shutdown(timeoutMs: number): Promise<ControlledShutdownOutcome> {
    // A broker that never registered leads nothing.
    let outcome: ControlledShutdownOutcome =
      this.#brokerEpoch === undefined ? 'released' : 'unanswered';
    if (this.#state === 'inSession' && timeoutMs > 0) {
      this.#wantsShutdown = true;
      const beganMs = this.#deps.clock.monotonicMs();
      outcome = await new Promise<ControlledShutdownOutcome>((resolve) => {
        this.#released = () => resolve('released');
        this.#scheduleShutdownTimeout(beganMs, timeoutMs, resolve);
        this.#heartbeatNow();
      });
    }
    this.stop();
    return outcome;
  }

  #scheduleShutdownTimeout(
    beganMs: number,
    timeoutMs: number,
    giveUp: (outcome: ControlledShutdownOutcome) => void,
  ): void {
    const { clock, timers } = this.#deps;
    // If the whole cluster is stopping, the controller quorum may be gone before the last brokers
    // ask to shut down. So give up early if no controller answers, instead of waiting for the whole
    // shutdown timeout.
    const aloneMs = Math.max(this.#leaseEndMs, beganMs + this.#options.sessionTimeoutMs);
    const waitMs = Math.min(aloneMs, beganMs + timeoutMs) - clock.monotonicMs();
    if (waitMs <= 0) giveUp(aloneMs < beganMs + timeoutMs ? 'unanswered' : 'timedOut');
    else
      this.#waitLimit = timers.after(waitMs, () =>
        this.#scheduleShutdownTimeout(beganMs, timeoutMs, giveUp),
      );
  }

  /** Stops sending heartbeats to the controller at once, without a controlled shutdown. */
  stop(): void {
    if (this.#state === 'stopped') return;
    if (this.#state !== 'failed') this.#state = 'stopped';
    this.#retry?.timer.cancel();
    this.#heartbeatTimer?.cancel();
    this.#waitLimit?.cancel();
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    const session = this.#session;
    this.#session = undefined;
    session?.stream.end();
    this.#fencedByController = true;
    this.#notifyFenced();
    this.#notifyCertainWaiters();
  }

  // ---------------------------------------------------------------------------------------- registering

  async #register(): Promise<void> {
    const { client } = this.#deps;
    const { clusterId, brokerId, incarnations, directoryId, rack, supported } = this.#options;
    const { clientAddress, peerAddress, listeners } = this.#options;
    const request = registerBrokerRequest({
      clusterId,
      brokerId,
      incarnationId: incarnations.at(-1) ?? '',
      incarnations,
      directoryId,
      clientAddress,
      peerAddress,
      rack,
      listeners,
      wasCleanShutdown: this.#wasCleanShutdown,
      features: featuresToWire(supported),
    });
    try {
      const answer = await client.tryOnce(methods.registerBroker, request);
      if (this.#state === 'registering') this.#registered(brokerEpoch(answer.brokerEpoch));
    } catch (error) {
      if (this.#state === 'registering') this.#notRegistered(error);
    }
  }

  #registered(epoch: BrokerEpoch): void {
    this.#deps.logger.info('registered with the controller', { brokerEpoch: epoch });
    this.#brokerEpoch = epoch;
    this.#state = 'inSession';
    // Any later registration by this same process reports a clean shutdown: the process has not
    // restarted in between, so it cannot have lost unsynced data.
    this.#wasCleanShutdown = true;
    this.#seenInImage = false;
    this.#attempts = 0;
    this.#waitingSinceMs = undefined;
    this.#predecessorSinceMs = undefined;
    this.#openSession();
    for (const resolve of this.#registeredWaiters.splice(0)) resolve();
  }

  #notRegistered(error: unknown): void {
    const { clock, logger } = this.#deps;
    const nowMs = clock.monotonicMs();
    if (error instanceof TryAnotherController) {
      this.#logWaiting(errorMessageOf(error));
      this.#retryLater(error.atOnce, () => void this.#register());
      return;
    }
    const code = error instanceof RpcError ? error.code : undefined;
    const waitLimitMs = PREDECESSOR_SESSIONS * this.#options.sessionTimeoutMs;
    if (code === 'DUPLICATE_BROKER_REGISTRATION') {
      this.#predecessorSinceMs ??= nowMs;
      if (nowMs - this.#predecessorSinceMs < waitLimitMs) {
        this.#retryLater(false, () => void this.#register());
        return;
      }
    }
    if (code !== undefined && FATAL.includes(code)) {
      this.#fail(new ApiError(code, errorMessageOf(error)));
      return;
    }
    logger.warn('the controller refused the registration: retrying', {
      error: errorMessageOf(error),
    });
    this.#retryLater(false, () => void this.#register());
  }

  #fail(error: ApiError): void {
    this.#state = 'failed';
    this.stop();
    this.#deps.onFatal(error);
  }

  #logWaiting(reason: string): void {
    const { clock, logger } = this.#deps;
    const nowMs = clock.monotonicMs();
    if (this.#waitingSinceMs === undefined) {
      this.#waitingSinceMs = nowMs;
      this.#nextLogMs = 0;
    }
    const forMs = nowMs - this.#waitingSinceMs;
    if (forMs < Math.max(FIRST_WAITING_LINE_MS, this.#nextLogMs)) return;
    this.#nextLogMs = forMs + WAITING_LINE_MS;
    const address = this.#brokerEpoch === undefined ? this.#options.peerAddress : undefined;
    logger[unreachableLogLevel(forMs, address)](
      'waiting for an active controller: a majority of the controllers must be running',
      {
        forMs: Math.round(forMs),
        last: reason,
      },
    );
  }

  #retryLater(atOnce: boolean, run: () => void): void {
    const { timers, random } = this.#deps;
    this.#retry?.timer.cancel();
    // Controllers may redirect to each other in circles while leadership moves, so every fourth
    // attempt backs off.
    const waitMs =
      atOnce && this.#attempts % 4 !== 3 ? 0 : backoffMs(FAILOVER_RETRY, this.#attempts, random);
    this.#attempts++;
    const timer = timers.after(waitMs, () => {
      this.#retry = undefined;
      run();
    });
    this.#retry = { timer, run };
  }

  // --------------------------------------------------------------------------------------------- session

  #openSession(): void {
    if (this.#state !== 'inSession') return;
    const { client } = this.#deps;
    const channel = client.channel();
    const stream = channel.open(methods.session, {
      onMessage: (reply) => {
        if (this.#session === session) this.#onHeartbeatResponse(session, reply);
      },
      onEnd: (error) => {
        if (this.#session === session) this.#broken(session, error);
      },
    });
    const session: Session = {
      stream,
      channel,
      sequence: 0,
      sent: new Map(),
      heard: 0,
      answered: false,
    };
    this.#session = session;
    this.#heartbeat();
  }

  #heartbeat(): void {
    const { clock, timers, publisher, diskHealthCheck } = this.#deps;
    const { brokerId, heartbeatIntervalMs, sessionTimeoutMs } = this.#options;
    const session = this.#session;
    const epoch = this.#brokerEpoch;
    this.#heartbeatTimer?.cancel();
    if (session === undefined || epoch === undefined) return;
    const dueMs = clock.monotonicMs() + heartbeatIntervalMs;
    this.#heartbeatTimer = timers.after(heartbeatIntervalMs, () => {
      this.#loopDelayMs = Math.max(0, Math.floor(clock.monotonicMs() - dueMs));
      this.#warnIfLate(this.#loopDelayMs);
      this.#heartbeat();
    });
    this.#notifyFenced();
    const nowMs = clock.monotonicMs();
    if (this.#isUnanswered(session, nowMs)) {
      // Heartbeats go unanswered, so the controller or the network hangs. Reconnect now, because
      // the broker's session would time out before the connection is reset.
      this.#broken(session, new RpcError('DEADLINE_EXCEEDED', 'heartbeats are not answered'));
      return;
    }
    const diskSyncMs = diskHealthCheck.syncMs();
    this.#diskHangs = diskSyncMs > sessionTimeoutMs;
    if (diskSyncMs < 0 || this.#diskHangs) this.#badDiskMs = nowMs;
    this.#reportedChange = publisher.image().appliedChanges.at(-1);
    session.sequence++;
    session.sent.set(session.sequence, {
      atMs: nowMs,
      wallMs: unadjustedMachineClock(clock).wallMs(),
    });
    session.sent.delete(session.sequence - UNCOUNTED_MAX);
    session.stream.send(
      brokerHeartbeat({
        brokerId,
        brokerEpoch: epoch,
        metadataIndex: publisher.image().index,
        diskSyncMs,
        roundTripMs: this.#roundTripMs,
        loopDelayMs: this.#loopDelayMs,
        wantsShutdown: this.#wantsShutdown,
        sequence: session.sequence,
        heard: session.heard,
        addressPending: this.#deps.isAddressPending?.() ?? false,
      }),
    );
  }

  /** Whether the oldest heartbeat without a reply has waited so long that the stream seems to hang. */
  #isUnanswered(session: Session, nowMs: number): boolean {
    const oldest = Math.max(session.heard, session.sequence - UNCOUNTED_MAX) + 1;
    const sentMs = session.sent.get(oldest)?.atMs;
    if (sentMs === undefined) return false;
    // Wait longer for the controller's reply if this process has stalled, up to a whole session
    // timeout. After a stall, timers fire before sockets are read, so the reply may have arrived
    // unread. Reconnecting would lose it, and take several round trips.
    const sessionMs = overloadAdjustedTimeoutMs(this.#deps, this.#options.sessionTimeoutMs);
    const stalledMs = this.#deps.localHealth?.stalledMs(sentMs) ?? 0;
    return (
      nowMs - sentMs >
      Math.min(overloadAdjustedTimeoutMs(this.#deps, sessionMs / 3) + stalledMs, sessionMs)
    );
  }

  /**
   * Warns if a heartbeat is sent late. A delay of a whole session timeout would get this broker
   * fenced.
   */
  #warnIfLate(lateMs: number): void {
    if (lateMs <= this.#options.sessionTimeoutMs * LATE_SHARE) return;
    this.#deps.logger.warn('a heartbeat is late: the event loop was blocked', {
      lateMs,
    });
  }

  /**
   * Sends an extra heartbeat, for a change that somebody is waiting for. Sends at most one per turn
   * of the event loop.
   */
  #heartbeatNow(): void {
    if (this.#beatSoon) return;
    this.#beatSoon = true;
    this.#deps.timers.soon(() => {
      this.#beatSoon = false;
      this.#heartbeat();
    });
  }

  #onHeartbeatResponse(session: Session, reply: HeartbeatReply): void {
    if (reply.error !== 0) {
      this.#lostEpoch(session, reply.error);
      return;
    }
    if (!session.answered) {
      session.answered = true;
      this.#attempts = 0;
      this.#waitingSinceMs = undefined;
      this.#deps.client.worked(session.channel);
      // Send a second heartbeat at once. A heartbeat renews the session only if it acknowledges an
      // earlier reply of the controller, so the first heartbeat on this stream has not renewed it.
      this.#heartbeatNow();
    }
    const sentMs = session.sent.get(reply.answers)?.atMs;
    if (sentMs !== undefined && reply.heldMs !== undefined) {
      const tookMs = this.#deps.clock.monotonicMs() - sentMs - reply.heldMs;
      this.#roundTripMs = Math.max(0, Math.floor(tookMs));
      this.#deps.onRoundTrip?.(this.#roundTripMs);
    }
    this.#informed = this.#lastConfirmedHeartbeat();
    session.heard = Math.max(session.heard, reply.answers);
    const { sessionTimeoutMs } = this.#options;
    const leaseMs = Math.min(
      overloadAdjustedTimeoutMs(this.#deps, sessionTimeoutMs),
      LEASE_SESSIONS_MAX * sessionTimeoutMs,
    );
    for (const [sequence, sending] of session.sent) {
      if (sequence > reply.counted) break;
      session.sent.delete(sequence);
      this.#deps.onCounted?.(this.#deps.clock.monotonicMs() - sending.atMs);
      if (sending.atMs >= (this.#confirmedHeartbeatMs?.atMs ?? -Infinity))
        this.#confirmedHeartbeatMs = sending;
      const endMs = sending.atMs + leaseMs;
      if (endMs > this.#leaseEndMs) this.#leaseEndMs = endMs;
    }
    this.#controllerIndex = Math.max(this.#controllerIndex, reply.metadataIndex);
    this.#fencedByController = reply.fenced;
    this.#notifyFenced();
    if (this.#certainWaiters.length > 0 && this.certain) this.#notifyCertainWaiters();
    if (reply.mayShutDown && this.#wantsShutdown) this.#released?.();
  }

  #lostEpoch(session: Session, error: number): void {
    this.#deps.logger.warn('the controller ended the session: registering again', {
      reason: errorCodeFromWireNumber(error),
    });
    this.#session = undefined;
    session.stream.end();
    this.#heartbeatTimer?.cancel();
    this.#fencedByController = true;
    this.#leaseEndMs = Number.NEGATIVE_INFINITY;
    this.#confirmedHeartbeatMs = undefined;
    this.#informed = undefined;
    this.#notifyFenced();
    this.#state = 'registering';
    void this.#register();
  }

  #broken(session: Session, error: RpcError | undefined): void {
    this.#session = undefined;
    session.stream.cancel(new RpcError('CANCELLED', 'the session is being reopened'));
    this.#heartbeatTimer?.cancel();
    const reason = error?.message ?? 'the controller ended it';
    this.#deps.logger.debug('the session stream broke', { with: session.channel.address, reason });
    const atOnce = this.#deps.client.failed(session.channel, error);
    this.#logWaiting(reason);
    this.#retryLater(atOnce, () => this.#openSession());
    // The expiry of the broker's lease is normally noticed when a heartbeat is sent. None is sent
    // while the stream to the controller is down, so set a timer for the expiry.
    const leftMs = this.#leaseEndMs - this.#deps.clock.monotonicMs();
    if (leftMs > 0) {
      this.#heartbeatTimer = this.#deps.timers.after(leftMs, () => this.#notifyFenced());
    }
  }

  #controllerMoved(): void {
    const controller = this.#deps.publisher.controller();
    if (controller === undefined) return;
    this.#attempts = 0;
    const session = this.#session;
    if (session !== undefined) {
      if (session.channel.address === controller.address) return;
      this.#session = undefined;
      session.stream.end();
      this.#openSession();
      return;
    }
    // A new active controller is known, so run any pending retry now instead of after its backoff.
    const retry = this.#retry;
    this.#retry = undefined;
    retry?.timer.cancel();
    retry?.run();
  }

  #imageChanged(image: ClusterImage): void {
    if (this.#state !== 'inSession') return;
    if (this.#certainWaiters.length > 0 && this.certain) this.#notifyCertainWaiters();
    const { brokerId } = this.#options;
    if (!this.#seenInImage && image.brokers.get(brokerId)?.epoch === this.#brokerEpoch) {
      // The broker's own registration has reached its metadata. Report that at once, because the
      // controller waits for this report before it unfences the broker.
      this.#seenInImage = true;
      this.#heartbeatNow();
      return;
    }
    // If users, ACLs or quotas have changed, send an extra heartbeat: the admin request waits until
    // all brokers have reported applying the change. Skip it if many heartbeats are unconfirmed,
    // since only `UNCOUNTED_MAX` are tracked, and a reply to an untracked one does not renew the
    // lease.
    const hasRoom = (this.#session?.sent.size ?? Infinity) < UNCOUNTED_MAX / 4;
    if (hasRoom && image.appliedChanges.at(-1) !== this.#reportedChange) this.#heartbeatNow();
    for (const broker of image.brokers.values()) {
      // If another broker is shutting down, send a heartbeat at once. It may exit only after all
      // brokers have reported that they know the new leaders of its partitions.
      if (!broker.shuttingDown || broker.id === brokerId) continue;
      this.#heartbeatNow();
      return;
    }
  }

  #notifyFenced(): void {
    const { fenced } = this;
    if (fenced === this.#wasFenced) return;
    this.#wasFenced = fenced;
    const { logger } = this.#deps;
    if (this.#state === 'stopped' || this.#wantsShutdown) logger.debug('the session has ended');
    else if (!fenced)
      logger.info('unfenced: this broker is serving', { brokerEpoch: this.#brokerEpoch });
    else if (this.#fencedByController) logger.warn('fenced: this broker acknowledges nothing');
    else {
      logger.warn(
        'no controller answered within the session timeout: this broker serves only what its followers confirm',
        {
          sessionTimeoutMs: this.#options.sessionTimeoutMs,
        },
      );
    }
    for (const listener of this.#listeners) listener(fenced);
  }
}
