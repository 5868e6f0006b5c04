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
import type { BrokerImage } from './image.ts';

/**
 * The broker in the controller's own process is fenced only after this many session timeouts of
 * silence. It cannot be dead and is most likely just slow, but it may be unable to connect to its
 * own address.
 */
const OWN_SESSIONS = 4;

export interface SessionOptions {
  /** The id of the controller's node. */
  readonly nodeId?: BrokerId;
  /** A broker that is silent for this long is fenced. Default: 1,500 ms. */
  readonly sessionTimeoutMs: number;
}

export interface Heartbeat {
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
  /** The last entry of the metadata log that the broker has applied. */
  readonly metadataIndex: LogIndex;
  /** Duration of the last fsync, or of the current one so far; -1 if it failed. */
  readonly diskSyncMs: number;
  /** Whether this heartbeat renews the session. Only one that acknowledges a recent controller reply does. */
  readonly counts: boolean;
}

/**
 * What a heartbeat shows about its broker. With `diskFailed`, it cannot make anything durable, so
 * it must not lead. With `unknown`, it has no session in that epoch.
 */
export type SessionVerdict = 'alive' | 'diskFailed' | 'unknown';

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
  /** Whether the session was already reported as expired. Reset when the broker is heard again. */
  expired: boolean;
}

export class BrokerSessions {
  readonly #configuredMs: number;
  readonly #nodeId: BrokerId | undefined;
  readonly #stretch: (timeoutMs: number) => number;
  readonly #sessions = new Map<BrokerId, Session>();
  #lastTickMs: number | undefined;

  /**
   * `stretch` adjusts the session timeout. It must never shorten it, because a broker assumes that
   * it may keep serving for the configured timeout after a heartbeat.
   */
  constructor(options: SessionOptions, stretch: (timeoutMs: number) => number = (ms) => ms) {
    this.#configuredMs = options.sessionTimeoutMs;
    this.#nodeId = options.nodeId;
    this.#stretch = stretch;
  }

  /** The session timeout that applies now. */
  get timeoutMs(): number {
    return this.#stretch(this.#configuredMs);
  }

  /** How long this broker may be silent. */
  timeoutOf(brokerId: BrokerId): number {
    return this.timeoutMs * (brokerId === this.#nodeId ? OWN_SESSIONS : 1);
  }

  /** Restarts every broker's session timeout. Called when this node becomes the active controller. */
  takeOver(brokers: Iterable<BrokerImage>, committed: LogIndex, nowMs: number): void {
    this.#sessions.clear();
    this.#lastTickMs = nowMs;
    for (const { id, epoch } of brokers) this.#begin(id, epoch, committed, nowMs);
  }

  /** The broker registered with a new epoch, in log entry `at`. */
  registered(brokerId: BrokerId, brokerEpoch: BrokerEpoch, at: LogIndex, nowMs: number): void {
    this.#begin(brokerId, brokerEpoch, at, nowMs);
  }

  /**
   * The broker was fenced by log entry `at`. It must apply that entry before it is unfenced:
   * otherwise it would continue as the leader it was before.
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

  heard(heartbeat: Heartbeat, nowMs: number): SessionVerdict {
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

  /**
   * True if the broker has applied its registration and its last fencing, so it may be unfenced.
   */
  isCaughtUp(brokerId: BrokerId, brokerEpoch: BrokerEpoch): boolean {
    const session = this.#session(brokerId, brokerEpoch);
    return session !== undefined && session.metadataIndex >= session.appliesUpTo;
  }

  /** The last log entry that the broker has reported as applied; 0 if it has reported none. */
  metadataIndex(brokerId: BrokerId): LogIndex {
    return this.#sessions.get(brokerId)?.metadataIndex ?? logIndex(0);
  }

  /**
   * Whether another process may take over the broker's id. That normally needs an expired session,
   * because a disconnected broker may just be reconnecting to a new controller. If the new process
   * has the same address, a broken heartbeat stream is enough: two processes cannot listen on one
   * address.
   */
  isGone(brokerId: BrokerId, sameAddress: boolean, nowMs: number): boolean {
    const session = this.#sessions.get(brokerId);
    if (session === undefined) return true;
    if (nowMs - session.lastHeardMs >= this.#configuredMs) return true;
    return !session.connected && sameAddress;
  }

  /**
   * Brokers whose sessions have expired since the last call. Call this at `nextDeadlineMs`, and
   * several times per session. A late call means that this process was paused and could not receive
   * heartbeats, so the pause is added to all sessions.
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
