/**
 * The brokers' sessions on the active controller: one stream per broker, with heartbeats in one
 * direction and the state of the broker in the other. `BrokerSessions` keeps track of time; this
 * file acts on it.
 *
 * - Unfence: a fenced broker sends a good heartbeat and has applied its own registration. While no
 *   broker serves, it may wait for others to get that far (`controller/src/brokers/cold-start.ts`).
 * - A stream breaks: connect back at once. If the connection is refused, fence the broker at once. If it is
 *   accepted, wait for the session to expire: the process may be alive, or a new one may be about to register.
 * - Fence: no heartbeat for a session, or a disk that does not sync.
 * - A new controller first finds out which brokers are alive ("takes stock"): every unfenced broker
 *   either sends a heartbeat, registers again, or is found dead. The controller then fences all
 *   dead brokers in one decision, before it unfences any broker. So after a restart of the whole
 *   cluster, no broker is serving yet at that decision, and no in-sync set is reduced to brokers
 *   that have not opened their logs.
 * - Shutdown: move leadership away, and release the broker when it leads nothing that another could take over
 *   and all other brokers know the new leaders.
 */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { ApiError, ERROR_CODE_TABLE, errorMessageOf } from '@relevo/base/errors';
import { brokerEpoch, brokerId, logIndex } from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId, LogIndex } from '@relevo/base/ids';
import type {
  Clock,
  Logger,
  RpcStreamSender,
  StreamEvents,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import type { ErrorCode } from '@relevo/base/errors';
import { sleep } from '@relevo/base/sleep';
import { countLeadershipsToMove } from '@relevo/controller/brokers/broker-commands';
import { coldStartUnfenceDelayMs } from '@relevo/controller/brokers/cold-start';
import type { BrokerImage, ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import { BrokerSessions } from '@relevo/controller/brokers/sessions';
import { heartbeatReply } from '@relevo/rpc/gen/cluster/controller';
import type { BrokerHeartbeat, HeartbeatReply } from '@relevo/rpc/gen/cluster/controller';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import { isNotController } from './controller-errors.ts';
import type { ControllerEventLogger } from './controller-event-logger.ts';
import type { MetadataProposals } from './metadata-proposals.ts';

/**
 * The timeout of a connection attempt that checks whether a broker is alive. A healthy host accepts
 * a connection within a round trip, even if the process is slow.
 */
const PROBE_TIMEOUT_MS = 150;
const PROBE_AGAIN_MS = 25;
/**
 * When a broker's heartbeat stream breaks, the controller tests with new connections whether the
 * broker is alive, and stops after this many were accepted. One is not enough: a dying process may
 * close its streams before its listener.
 */
const ACCEPTED_PROBES = 3;
/**
 * A broker counts as dead if connection attempts get no answer for the session timeout divided by
 * this number.
 */
export const BROKER_PROBE_TIMEOUT_DIVISOR = 3;
/**
 * A new controller waits to hear from all brokers for at most the session timeout divided by this
 * number.
 */
const TAKING_STOCK_PART = 2;
/**
 * How many times per session timeout the controller checks for expired broker sessions. Keep it
 * well above 2: if two checks are half a timeout apart, the controller assumes that its process was
 * paused.
 */
const TICKS_PER_SESSION = 6;
/**
 * Limit for the heartbeat arrival times that are remembered per broker. They pile up while the
 * broker acknowledges none of the controller's replies.
 */
const UNHEARD_MAX = 64;

export interface BrokerHeartbeatStreamsDeps extends RoundTripTimeDeps, OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly transport: Transport;
  readonly logger: Logger;
  readonly proposals: MetadataProposals;
  readonly events: ControllerEventLogger;
  /** Returns the cluster metadata, with committed changes only. */
  readonly image: () => ClusterImage;
}

export interface BrokerHeartbeatStreamsOptions {
  /** The controller's own node id. The broker with this id needs no test connection to see whether it is alive. */
  readonly nodeId: BrokerId;
  readonly sessionTimeoutMs: number;
}

interface Connection {
  readonly stream: RpcStreamSender<HeartbeatReply>;
  brokerId: BrokerId;
  brokerEpoch: BrokerEpoch;
  lastSequence: number;
  /** When the broker's latest heartbeat arrived. */
  lastReceivedMs: number;
  /**
   * The sequence number of the last heartbeat that has renewed the broker's session. It is set only
   * after a majority of the voters has confirmed that this controller is still active.
   */
  lastCounted: number;
  /**
   * Arrival times of heartbeats by sequence number, starting with the last heartbeat whose reply
   * the broker has acknowledged.
   */
  readonly receivedMs: Map<number, number>;
  /** The number of heartbeats that wait for a majority to confirm that this controller leads. */
  unconfirmed: number;
  /** Whether the broker's latest heartbeat qualifies it to be unfenced. */
  isReady: boolean;
  wantsShutdown: boolean;
  released: boolean;
  /**
   * During a controlled shutdown: the metadata log index at which the broker had no leadership left
   * to hand over. The broker may stop once all other unfenced brokers have applied this index.
   */
  movedAt: LogIndex | undefined;
}

interface Gone {
  readonly broker: BrokerImage;
  readonly reason: string;
}

interface Stock {
  /**
   * The brokers that the new controller still waits for: they have sent it no heartbeat, and are
   * not known to be dead.
   */
  readonly unheard: Set<BrokerId>;
  readonly gone: Gone[];
  readonly timer: TimerHandle;
}

export class BrokerHeartbeatStreams {
  readonly #deps: BrokerHeartbeatStreamsDeps;
  readonly #options: BrokerHeartbeatStreamsOptions;
  readonly #sessions: BrokerSessions;
  readonly #connections = new Map<BrokerId, Connection>();
  /**
   * Heartbeat streams with an unknown broker id or a stale epoch. Before refusing them, the
   * controller confirms that it is still active, since otherwise its own metadata could be
   * outdated.
   */
  readonly #refusing = new Set<RpcStreamSender<HeartbeatReply>>();
  #timer: TimerHandle | undefined;
  #active = false;
  /** Set only while a newly elected controller is still finding out which brokers are alive. */
  #livenessSurvey: Stock | undefined;
  /** While no broker serves: when the first one was ready to be unfenced. */
  #coldStartMs: number | undefined;

  constructor(deps: BrokerHeartbeatStreamsDeps, options: BrokerHeartbeatStreamsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#sessions = new BrokerSessions(options, (ms) => overloadAdjustedTimeoutMs(deps, ms));
  }

  /**
   * Starts a session for each broker, and finds out which are alive. Call it when this node has
   * become the active controller.
   */
  activate(): void {
    const { clock } = this.#deps;
    const image = this.#deps.image();
    this.#active = true;
    this.#coldStartMs = undefined;
    this.#sessions.onBecomeActive(image.brokers.values(), image.index, clock.monotonicMs());
    this.#startLivenessSurvey([...image.brokers.values()].filter(({ fenced }) => !fenced));
    this.#schedule();
  }

  #startLivenessSurvey(serving: readonly BrokerImage[]): void {
    const { timers } = this.#deps;
    const unheard = new Set(serving.map(({ id }) => id));
    const withinMs = this.#sessions.timeoutMs / TAKING_STOCK_PART;
    const stock: Stock = {
      unheard,
      gone: [],
      timer: timers.after(withinMs, () => this.#finishLivenessSurvey(stock)),
    };
    this.#livenessSurvey = stock;
    for (const broker of serving) {
      // Try to connect to the broker. If it died together with the previous controller, it can then
      // be fenced without waiting for its session to expire.
      void this.#probe(broker).then((reason) => {
        if (reason === undefined) return;
        if (this.#livenessSurvey !== stock) return this.#fenceSilent([{ broker, reason }]);
        stock.gone.push({ broker, reason });
        this.#markSurveyed(broker.id);
      });
    }
    if (unheard.size === 0) this.#finishLivenessSurvey(stock);
  }

  /**
   * A newly elected controller first waits to learn which brokers are alive. This notes that one
   * broker is now known to be alive or dead, and ends the wait after the last broker.
   */
  #markSurveyed(id: BrokerId): void {
    const stock = this.#livenessSurvey;
    if (stock?.unheard.delete(id) === true && stock.unheard.size === 0)
      this.#finishLivenessSurvey(stock);
  }

  #finishLivenessSurvey(stock: Stock): void {
    if (this.#livenessSurvey !== stock) return;
    this.#livenessSurvey = undefined;
    stock.timer.cancel();
    this.#fenceSilent(stock.gone);
    this.#unfenceReady();
  }

  deactivate(error: () => Parameters<RpcStreamSender<never>['cancel']>[0]): void {
    this.#active = false;
    this.#timer?.cancel();
    this.#livenessSurvey?.timer.cancel();
    this.#livenessSurvey = undefined;
    const open = [...this.#connections.values()];
    this.#connections.clear();
    for (const { stream } of open) stream.cancel(error());
  }

  /** The last index of the metadata log that the broker has reported as applied. */
  metadataIndex(broker: BrokerId): LogIndex {
    return this.#sessions.metadataIndex(broker);
  }

  /** Whether another process may register with this broker's id. */
  isGone(known: BrokerImage, peerAddress: string): boolean {
    const sameAddress = known.peerAddress === peerAddress;
    return this.#sessions.isGone(known.id, sameAddress, this.#deps.clock.monotonicMs());
  }

  /** Handles a broker's new heartbeat stream. Call it only on the active controller. */
  open(stream: RpcStreamSender<HeartbeatReply>): StreamEvents<BrokerHeartbeat> {
    let connection: Connection | undefined;
    return {
      onMessage: (heartbeat) => {
        if (!this.#active) return;
        connection ??= this.#acceptOrRefuseStream(stream, heartbeat);
        if (connection === undefined) return;
        if (heartbeat.brokerId !== connection.brokerId) {
          const message = `the session of broker ${connection.brokerId} cannot send heartbeats for another broker`;
          throw new ApiError('INVALID_REQUEST', message);
        }
        if (this.#connections.get(connection.brokerId) === connection) {
          this.#onHeartbeat(connection, heartbeat);
        }
      },
      onEnd: () => {
        if (connection !== undefined) this.#disconnected(connection);
      },
    };
  }

  /** Updates the sessions after a committed metadata change. */
  observe(delta: MetadataDelta): void {
    if (!this.#active) return;
    const nowMs = this.#deps.clock.monotonicMs();
    for (const { before, after } of delta.brokers) {
      const connection = this.#connections.get(after.id);
      if (before?.epoch !== after.epoch) {
        this.#sessions.registered(after.id, after.epoch, delta.to, nowMs);
        this.#markSurveyed(after.id);
        if (connection !== undefined && connection.brokerEpoch !== after.epoch) {
          this.#refuse(connection, 'STALE_BROKER_EPOCH');
        }
      } else if (before.fenced !== after.fenced) {
        if (after.fenced) {
          this.#sessions.fenced(after.id, after.epoch, delta.to);
        }
        if (connection !== undefined) this.#reply(connection);
      }
    }
    for (const { id } of delta.removedBrokers) {
      this.#sessions.removed(id);
      const connection = this.#connections.get(id);
      // The broker has connected while it was being removed, and must register again.
      if (connection !== undefined) this.#refuse(connection, 'BROKER_ID_NOT_REGISTERED');
    }
    this.#approveFinishedShutdowns();
  }

  /**
   * Accepts or refuses a broker's heartbeat stream at its first message. It replaces the broker's
   * previous stream only if that message has the current broker epoch.
   */
  #acceptOrRefuseStream(
    stream: RpcStreamSender<HeartbeatReply>,
    first: BrokerHeartbeat,
  ): Connection | undefined {
    const connection: Connection = {
      stream,
      brokerId: checked(first.brokerId, brokerId),
      brokerEpoch: checked(first.brokerEpoch, brokerEpoch),
      lastSequence: 0,
      lastReceivedMs: 0,
      lastCounted: 0,
      receivedMs: new Map(),
      unconfirmed: 0,
      isReady: false,
      wantsShutdown: false,
      released: false,
      movedAt: undefined,
    };
    if (this.#refusalOf(connection, first.brokerEpoch) !== undefined) {
      connection.lastSequence = first.sequence;
      this.#refuseConfirmed(connection, first.brokerEpoch);
      return undefined;
    }
    const before = this.#connections.get(connection.brokerId);
    this.#connections.set(connection.brokerId, connection);
    before?.stream.end();
    this.#markSurveyed(connection.brokerId);
    return connection;
  }

  #refusalOf(connection: Connection, epoch: number): ErrorCode | undefined {
    const broker = this.#deps.image().brokers.get(connection.brokerId);
    if (broker === undefined) return 'BROKER_ID_NOT_REGISTERED';
    const isCurrent = broker.epoch === connection.brokerEpoch && broker.epoch === epoch;
    return isCurrent ? undefined : 'STALE_BROKER_EPOCH';
  }

  #onHeartbeat(connection: Connection, heartbeat: BrokerHeartbeat): void {
    const broker = this.#deps.image().brokers.get(connection.brokerId);
    const nowMs = this.#deps.clock.monotonicMs();
    const counts = this.#record(connection, heartbeat, nowMs);
    if (broker === undefined || this.#refusalOf(connection, heartbeat.brokerEpoch) !== undefined) {
      this.#refuseConfirmed(connection, heartbeat.brokerEpoch);
      return;
    }
    const { diskSyncMs, wantsShutdown } = heartbeat;
    // Cap the metadata index that the broker reports: it cannot have applied more than is
    // committed.
    const told = checked(heartbeat.metadataIndex, logIndex);
    const metadataIndex = logIndex(Math.min(told, this.#deps.image().index));
    const verdict = this.#sessions.onHeartbeat(
      { brokerId: broker.id, brokerEpoch: broker.epoch, metadataIndex, diskSyncMs, counts },
      nowMs,
    );
    connection.wantsShutdown ||= wantsShutdown;
    connection.isReady = false;
    if (verdict === 'diskFailed') {
      const how = diskSyncMs < 0 ? 'failed' : `took ${diskSyncMs} ms`;
      this.#fence([{ broker, reason: `its disk does not sync: the last fsync ${how}` }]);
    } else if (connection.wantsShutdown) {
      this.#shutDown(connection, broker);
    } else if (counts && broker.fenced && this.#sessions.isCaughtUp(broker.id, broker.epoch)) {
      connection.isReady = true;
      if (this.#livenessSurvey === undefined) this.#unfenceReady();
    }
    this.#approveFinishedShutdowns();
    // Reply at once if this heartbeat did not renew the session, or if earlier replies are still
    // waiting for the quorum to confirm this controller's leadership. The broker needs a reply
    // soon, because its heartbeats renew the session only if they acknowledge a recent reply.
    if (!counts || connection.unconfirmed > 1) this.#reply(connection);
  }

  /**
   * Records a heartbeat, and returns whether it renews the broker's session. It does only if it
   * acknowledges a recent reply of the controller, which shows that the broker can still receive.
   */
  #record(connection: Connection, heartbeat: BrokerHeartbeat, nowMs: number): boolean {
    const { receivedMs } = connection;
    const { sequence, heard } = heartbeat;
    connection.lastSequence = sequence;
    connection.lastReceivedMs = nowMs;
    const heardMs = receivedMs.get(heard) ?? -Infinity;
    for (const earlier of receivedMs.keys()) if (earlier < heard) receivedMs.delete(earlier);
    // Limit the remembered heartbeat arrival times, which would pile up for a broker that never
    // acknowledges the controller's replies.
    if (receivedMs.size < UNHEARD_MAX) receivedMs.set(sequence, nowMs);
    const counts = nowMs - heardMs <= this.#sessions.timeoutMs / 2;
    if (counts) this.#extendLease(connection, sequence);
    return counts;
  }

  /**
   * Extends the broker's lease for this heartbeat, once a majority of voters has confirmed that
   * this controller still leads. A deposed controller must not extend leases, because its successor
   * may have fenced the broker.
   */
  #extendLease(connection: Connection, sequence: number): void {
    const settled = (): void => {
      connection.unconfirmed--;
    };
    const counted = (): void => {
      settled();
      if (this.#connections.get(connection.brokerId) !== connection) return;
      connection.lastCounted = Math.max(connection.lastCounted, sequence);
      this.#reply(connection);
    };
    connection.unconfirmed++;
    // Before replying, confirm with the quorum that this controller is still active. To save
    // messages, that normally rides on the next Raft heartbeat. For a fenced broker it is done at
    // once, because that broker cannot serve clients until it has the reply.
    const awaitsHeartbeat = this.#deps.image().brokers.get(connection.brokerId)?.fenced === false;
    this.#deps.proposals.confirmed(awaitsHeartbeat).then(counted, settled);
  }

  #reply(connection: Connection): void {
    const broker = this.#deps.image().brokers.get(connection.brokerId);
    connection.stream.send(
      heartbeatReply({
        fenced: broker?.fenced ?? true,
        mayShutDown: connection.released,
        sessionTimeoutMs: this.#options.sessionTimeoutMs,
        answers: connection.lastSequence,
        counted: connection.lastCounted,
        heldMs: Math.ceil(this.#deps.clock.monotonicMs() - connection.lastReceivedMs),
        metadataIndex: this.#deps.image().index,
      }),
    );
  }

  /**
   * Refuses the stream of a broker that is unknown or has a stale epoch. Confirms our leadership
   * first: if this controller was deposed, its successor may know the broker.
   */
  #refuseConfirmed(connection: Connection, epoch: number): void {
    const { stream } = connection;
    if (this.#refusing.has(stream)) return;
    this.#refusing.add(stream);
    this.#deps.proposals
      .confirmed()
      .then(
        () => {
          const code = this.#refusalOf(connection, epoch);
          if (code !== undefined) this.#refuse(connection, code);
        },
        // Ignore a failed leadership check: a controller that steps down closes this stream anyway.
        () => undefined,
      )
      .finally(() => this.#refusing.delete(stream));
  }

  #refuse(connection: Connection, code: ErrorCode): void {
    if (this.#connections.get(connection.brokerId) === connection) {
      this.#connections.delete(connection.brokerId);
    }
    connection.stream.send(
      heartbeatReply({
        error: ERROR_CODE_TABLE[code].number,
        fenced: true,
        sessionTimeoutMs: this.#options.sessionTimeoutMs,
        answers: connection.lastSequence,
      }),
    );
    connection.stream.end();
  }

  #disconnected(connection: Connection): void {
    if (this.#connections.get(connection.brokerId) !== connection) return;
    this.#connections.delete(connection.brokerId);
    if (!this.#active) return;
    this.#sessions.disconnected(connection.brokerId, connection.brokerEpoch);
    const broker = this.#deps.image().brokers.get(connection.brokerId);
    if (broker === undefined || broker.fenced || broker.epoch !== connection.brokerEpoch) return;
    if (connection.released) this.#fence([{ broker, reason: 'it has stopped' }]);
    else {
      void this.#probe(broker).then((reason) => {
        if (reason !== undefined) this.#fenceSilent([{ broker, reason }]);
      });
    }
  }

  /**
   * Fences the brokers that were found dead, except those that have since opened a new heartbeat
   * stream.
   */
  #fenceSilent(gone: readonly Gone[]): void {
    if (this.#active) this.#fence(gone.filter(({ broker }) => !this.#connections.has(broker.id)));
  }

  /**
   * Opens test connections to a broker. Returns why the broker counts as dead, or undefined if it
   * is alive. It is dead if it refuses a connection, or accepts none for a third of the session
   * timeout. A broker that is merely slow passes, because its kernel accepts the connections.
   */
  async #probe(broker: BrokerImage): Promise<string | undefined> {
    const { clock, timers, transport, logger } = this.#deps;
    const { peerAddress } = broker;
    if (broker.id === this.#options.nodeId) return undefined;
    const startMs = clock.monotonicMs();
    for (let accepted = 0; ;) {
      const result = await transport.probe(
        peerAddress,
        timeoutPlusConnectLatency(
          this.#deps,
          overloadAdjustedTimeoutMs(this.#deps, PROBE_TIMEOUT_MS),
        ),
      );
      logger.debug('checked whether a broker still accepts connections', {
        broker: broker.id,
        result,
      });
      if (!this.#active || this.#connections.has(broker.id)) return undefined;
      if (result === 'accepted' && ++accepted === ACCEPTED_PROBES) return undefined;
      if (result === 'refused') return `nothing listens at ${peerAddress}`;
      if (
        clock.monotonicMs() - startMs >=
        this.#sessions.timeoutMs / BROKER_PROBE_TIMEOUT_DIVISOR
      ) {
        if (accepted > 0) return undefined;
        return `its stream broke, and nothing answers at ${peerAddress}`;
      }
      await sleep(timers, PROBE_AGAIN_MS);
    }
  }

  /**
   * Fences brokers with a single command, except those that have registered again meanwhile. Even
   * an already fenced broker is included: if it died right after restarting, it may still be in
   * ISRs, and must be removed so that leaders do not wait for it.
   */
  #fence(gone: readonly Gone[]): void {
    const { proposals, events } = this.#deps;
    if (!proposals.active) return;
    const { brokers: decided } = proposals.speculative();
    const brokers = gone.flatMap(({ broker: { id, epoch }, reason }) => {
      const known = decided.get(id);
      if (known?.epoch !== epoch) return [];
      const connection = this.#connections.get(id);
      if (connection !== undefined) connection.isReady = false;
      if (!known.fenced) events.fencing(id, epoch, reason);
      return [{ brokerId: id, brokerEpoch: epoch }];
    });
    if (brokers.length === 0) return;
    this.#logIfCommandFails(proposals.execute({ kind: 'fenceBrokers', brokers }));
  }

  #unfenceReady(): void {
    const { proposals, clock } = this.#deps;
    if (!proposals.active) return;
    const image = proposals.speculative();
    const connected = [...this.#connections.values()];
    const fenced = connected.filter((one) => image.brokers.get(one.brokerId)?.fenced === true);
    const ready = fenced.filter(
      (one) => one.isReady && this.#sessions.isCaughtUp(one.brokerId, one.brokerEpoch),
    );
    const [first, ...others] = ready.map((one) => ({
      brokerId: one.brokerId,
      brokerEpoch: one.brokerEpoch,
    }));
    if (first === undefined) return;
    if (fenced.length === connected.length) {
      const ids = ready.map((one) => one.brokerId);
      this.#coldStartMs ??= clock.monotonicMs();
      if (clock.monotonicMs() - this.#coldStartMs < coldStartUnfenceDelayMs(image, ids)) return;
    }
    this.#coldStartMs = undefined;
    this.#logIfCommandFails(proposals.execute({ kind: 'unfenceBroker', ...first, others }));
  }

  #shutDown(connection: Connection, broker: BrokerImage): void {
    if (broker.fenced || connection.released) return;
    if (broker.shuttingDown && countLeadershipsToMove(this.#deps.image(), broker.id) === 0) return;
    const { id, epoch } = broker;
    const { proposals } = this.#deps;
    this.#logIfCommandFails(
      proposals.execute({ kind: 'shutDownBroker', brokerId: id, brokerEpoch: epoch }),
    );
  }

  /** Tells each broker in a controlled shutdown that it may exit, if its partitions have new leaders by now. */
  #approveFinishedShutdowns(): void {
    for (const connection of this.#connections.values()) {
      if (!connection.wantsShutdown || connection.released) continue;
      if (!this.#mayShutDown(connection)) continue;
      connection.released = true;
      this.#reply(connection);
    }
  }

  #mayShutDown(connection: Connection): boolean {
    const image = this.#deps.image();
    const broker = image.brokers.get(connection.brokerId);
    if (broker === undefined || broker.fenced) return true;
    if (!broker.shuttingDown) return false;
    if (countLeadershipsToMove(image, broker.id) > 0) {
      connection.movedAt = undefined;
      return false;
    }
    // The stopping broker may exit only after all other unfenced brokers know the new leaders.
    // Otherwise they would still direct clients to it.
    const movedAt = (connection.movedAt ??= image.index);
    for (const other of image.brokers.values()) {
      if (other.id === broker.id || other.fenced) continue;
      if (this.#sessions.metadataIndex(other.id) < movedAt) return false;
    }
    return true;
  }

  #schedule(): void {
    const { clock, timers } = this.#deps;
    const { sessionTimeoutMs } = this.#options;
    const longestMs = sessionTimeoutMs / TICKS_PER_SESSION;
    const dueMs = (this.#sessions.nextDeadlineMs() ?? Infinity) - clock.monotonicMs();
    this.#timer = timers.after(Math.min(Math.max(dueMs, 1), longestMs), () => {
      this.#tick();
      this.#schedule();
    });
  }

  #tick(): void {
    const { brokers } = this.#deps.image();
    const expired = this.#sessions.expired(this.#deps.clock.monotonicMs());
    this.#fence(
      expired.flatMap((id) => {
        const broker = brokers.get(id);
        const reason = `no heartbeat for ${Math.round(this.#sessions.timeoutOf(id))} ms`;
        return broker === undefined ? [] : [{ broker, reason }];
      }),
    );
  }

  /** Logs the failure of a controller command that nobody awaits, unless this node has merely lost its leadership. */
  #logIfCommandFails(decision: Promise<unknown>): void {
    decision.catch((error: unknown) => {
      if (isNotController(error)) return;
      this.#deps.logger.error('could not write a change of a broker to the metadata log', {
        error: errorMessageOf(error),
      });
    });
  }
}

function checked<Branded>(value: number, brand: (value: number) => Branded): Branded {
  try {
    return brand(value);
  } catch (error) {
    throw new ApiError('INVALID_REQUEST', `invalid heartbeat: ${errorMessageOf(error)}`);
  }
}
