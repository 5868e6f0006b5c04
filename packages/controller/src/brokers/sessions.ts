/**
 * Broker sessions, tracked by the active controller. They are not replicated: a new controller
 * gives every broker a full session.
 *
 *   event                         │ effect
 *   ──────────────────────────────┼────────────────────────────────────────────────────────────────────
 *   heartbeat that counts         │ the session is renewed; if the disk hangs or fails, the broker is fenced
 *   heartbeat that does not count │ the session is not renewed: the broker may not hear us
 *   no heartbeat for a session    │ the session expires
 *   broken stream                 │ the session continues, but the caller probes the broker
 *   probe refused or unanswered   │ the caller fences the broker
 *   pause of this process         │ the pause does not count against the brokers
 *
 * Fencing is always safe, because epochs protect the data. Sessions only decide when it happens.
 */
import type { BrokerEpoch, BrokerId, LogIndex } from '@relevo/base/ids';
import { logIndex } from '@relevo/base/ids';
import type { BrokerImage } from '../image.ts';

/**
 * The session timeout is multiplied by this for the broker that runs in the controller's own
 * process. That broker cannot be dead, so missing heartbeats most likely mean that it is slow. It
 * still needs a timeout, because it may be unable to connect to its own address.
 */
const OWN_SESSIONS = 4;

export interface BrokerSessionOptions {
  /** The id of the controller's node. */
  readonly nodeId?: BrokerId;
  /** A broker that is silent for this long is fenced. Default: 1,500 ms. */
  readonly sessionTimeoutMs: number;
}

export interface BrokerSessionHeartbeat {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
  /** The last entry of the metadata log that the broker has applied. */
  readonly metadataIndex: LogIndex;
  /** How long the broker's latest fsync took, or has taken so far; -1 if it failed. */
  readonly diskSyncMs: number;
  /** Whether the heartbeat proves that the broker gets the controller's replies. Only then is its session renewed. */
  readonly counts: boolean;
}

/**
 * The controller's conclusion from a heartbeat. `diskFailed`: the broker cannot fsync, and so must
 * not lead. `unknown`: there is no session for that broker id and epoch.
 */
export type BrokerHeartbeatVerdict = 'alive' | 'diskFailed' | 'unknown';

interface Session {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
  /**
   * The metadata log index of the broker's registration or latest fencing. The broker can be
   * unfenced only after it has applied the log up to this index.
   */
  appliesUpTo: LogIndex;
  lastHeardMs: number;
  metadataIndex: LogIndex;
  connected: boolean;
  /** Whether the expiry of this broker session has been reported. Renewing the session clears it. */
  expired: boolean;
}

export class BrokerSessions {
  readonly #configuredMs: number;
  readonly #nodeId: BrokerId | undefined;
  readonly #stretch: (timeoutMs: number) => number;
  readonly #sessions = new Map<BrokerId, Session>();
  #lastTickMs: number | undefined;

  /**
   * `stretch` maps the configured session timeout to a longer one under overload. It must never
   * return less, because brokers rely on not being fenced before the configured timeout.
   */
  constructor(options: BrokerSessionOptions, stretch: (timeoutMs: number) => number = (ms) => ms) {
    this.#configuredMs = options.sessionTimeoutMs;
    this.#nodeId = options.nodeId;
    this.#stretch = stretch;
  }

  /** The session timeout that applies now. */
  get timeoutMs(): number {
    return this.#stretch(this.#configuredMs);
  }

  /** Returns how long the broker may go without a heartbeat before its session expires. */
  timeoutOf(brokerId: BrokerId): number {
    return this.timeoutMs * (brokerId === this.#nodeId ? OWN_SESSIONS : 1);
  }

  /** Restarts every broker's session timeout. Called when this node becomes the active controller. */
  onBecomeActive(brokers: Iterable<BrokerImage>, committed: LogIndex, nowMs: number): void {
    this.#sessions.clear();
    this.#lastTickMs = nowMs;
    for (const { id, epoch } of brokers) this.#begin(id, epoch, committed, nowMs);
  }

  /** Starts a session for a newly registered broker. `at` is the registration's index in the metadata log. */
  registered(brokerId: BrokerId, brokerEpoch: BrokerEpoch, at: LogIndex, nowMs: number): void {
    this.#begin(brokerId, brokerEpoch, at, nowMs);
  }

  /**
   * Notes that the metadata log entry `at` has fenced the broker. The broker is not unfenced until
   * it has applied that entry, or it would still believe that it leads its former partitions.
   */
  fenced(brokerId: BrokerId, brokerEpoch: BrokerEpoch, at: LogIndex): void {
    const session = this.#session(brokerId, brokerEpoch);
    if (session !== undefined) session.appliesUpTo = at;
  }

  /** Forgets the session of a broker that is no longer registered. */
  removed(brokerId: BrokerId): void {
    this.#sessions.delete(brokerId);
  }

  #begin(brokerId: BrokerId, brokerEpoch: BrokerEpoch, at: LogIndex, nowMs: number): void {
    this.#sessions.set(brokerId, {
      brokerId,
      brokerEpoch,
      appliesUpTo: at,
      lastHeardMs: nowMs,
      metadataIndex: logIndex(0),
      connected: false,
      expired: false,
    });
  }

  onHeartbeat(heartbeat: BrokerSessionHeartbeat, nowMs: number): BrokerHeartbeatVerdict {
    const session = this.#session(heartbeat.brokerId, heartbeat.brokerEpoch);
    if (session === undefined) return 'unknown';
    session.connected = true;
    if (heartbeat.counts) {
      session.lastHeardMs = nowMs;
      session.expired = false;
    }
    if (heartbeat.metadataIndex > session.metadataIndex) {
      session.metadataIndex = heartbeat.metadataIndex;
    }
    const { diskSyncMs } = heartbeat;
    return diskSyncMs < 0 || diskSyncMs > this.timeoutMs ? 'diskFailed' : 'alive';
  }

  /** Notes that the broker's heartbeat stream broke. Its session continues. */
  disconnected(brokerId: BrokerId, brokerEpoch: BrokerEpoch): void {
    const session = this.#session(brokerId, brokerEpoch);
    if (session !== undefined) session.connected = false;
  }

  /** Whether the broker's own metadata shows its registration and latest fencing. Only then may it be unfenced. */
  isCaughtUp(brokerId: BrokerId, brokerEpoch: BrokerEpoch): boolean {
    const session = this.#session(brokerId, brokerEpoch);
    return session !== undefined && session.metadataIndex >= session.appliesUpTo;
  }

  /** The last log entry that the broker has reported as applied; 0 if it has reported none. */
  metadataIndex(brokerId: BrokerId): LogIndex {
    return this.#sessions.get(brokerId)?.metadataIndex ?? logIndex(0);
  }

  /**
   * Whether a broker's old process counts as stopped, so that a new process may register with its
   * id. That is so once the old session has expired. It is also so if the old process has
   * disconnected and the new one has the same address, because two processes cannot listen on one
   * address.
   */
  isGone(brokerId: BrokerId, sameAddress: boolean, nowMs: number): boolean {
    const session = this.#sessions.get(brokerId);
    if (session === undefined) return true;
    if (nowMs - session.lastHeardMs >= this.#configuredMs) return true;
    return !session.connected && sameAddress;
  }

  /**
   * Returns the brokers whose sessions have expired since the last call. Call it at
   * `nextDeadlineMs`, and several times per session timeout. A long gap between calls means that
   * the controller was paused and could not receive heartbeats, so all sessions are extended by
   * that gap.
   */
  expired(nowMs: number): BrokerId[] {
    const pauseMs = this.#lastTickMs === undefined ? 0 : nowMs - this.#lastTickMs;
    this.#lastTickMs = nowMs;
    const found: BrokerId[] = [];
    for (const session of this.#sessions.values()) {
      if (pauseMs > this.timeoutMs / 2) session.lastHeardMs += pauseMs;
      if (session.expired || nowMs - session.lastHeardMs < this.timeoutOf(session.brokerId))
        continue;
      session.expired = true;
      found.push(session.brokerId);
    }
    return found;
  }

  /** When the next session expires if no heartbeat arrives; undefined without open sessions. */
  nextDeadlineMs(): number | undefined {
    let next: number | undefined;
    for (const session of this.#sessions.values()) {
      if (session.expired) continue;
      const deadline = session.lastHeardMs + this.timeoutOf(session.brokerId);
      if (next === undefined || deadline < next) next = deadline;
    }
    return next;
  }

  #session(brokerId: BrokerId, brokerEpoch: BrokerEpoch): Session | undefined {
    const session = this.#sessions.get(brokerId);
    return session?.brokerEpoch === brokerEpoch ? session : undefined;
  }
}
