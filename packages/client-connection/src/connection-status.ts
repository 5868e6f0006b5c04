/**
 * Tells the application when the whole cluster becomes unreachable, and when it is back. The
 * failure of a single broker is not reported, because the client switches to another within a
 * second.
 *
 * The client counts as disconnected when no broker has answered for 3 s. The timer for that runs
 * only while there is no metadata stream, because an open stream delivers a message every 500 ms.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import type { ClientPorts } from './client-ports.ts';
import type { BrokerConnectionPool } from './broker-connection-pool.ts';
import { checkFunction, checkedChoice } from './options.ts';

/** Whether the client reaches the cluster. */
export type ConnectionStatus =
  | { readonly state: 'connected' }
  | {
      readonly state: 'disconnected';
      /** When a broker last answered, ms since 1970 UTC. */
      readonly sinceMs: number;
      /** Why the client is disconnected: the last error from each broker, or "the client is closed". */
      readonly reason: string;
    };

export type StatusListener = (status: ConnectionStatus) => void;

/** Without an answer for this long, the client counts as disconnected. */
const SILENCE_MAX_MS = 3_000;
const CONNECTED: ConnectionStatus = { state: 'connected' };

export interface ConnectionStatusTrackerDeps {
  readonly ports: Pick<ClientPorts, 'clock' | 'timers' | 'logger'>;
  readonly connections: BrokerConnectionPool;
  /** Why no broker can be used, as far as known. */
  readonly reason: () => string;
}

export class ConnectionStatusTracker {
  readonly #deps: ConnectionStatusTrackerDeps;
  readonly #listeners: Readonly<Record<ConnectionStatus['state'], Set<StatusListener>>> = {
    connected: new Set(),
    disconnected: new Set(),
  };
  #status: ConnectionStatus = CONNECTED;
  /** When a broker last answered, on the monotonic clock. */
  #lastResponseMs: number;
  /** The value of `connections.answers` at the last check, to detect new answers. */
  #responseCount = 0;
  #timer: TimerHandle | undefined;

  constructor(deps: ConnectionStatusTrackerDeps) {
    this.#deps = deps;
    this.#lastResponseMs = deps.ports.clock.monotonicMs();
    // A produce or fetch response also ends an outage; the metadata stream may reconnect later.
    deps.connections.onLeaderAnswer = (address) => {
      if (this.#status.state === 'disconnected') this.heard(address);
    };
  }

  get status(): ConnectionStatus {
    return this.#status;
  }

  /** Returns a function that removes the listener. */
  on(state: ConnectionStatus['state'], listener: StatusListener): () => void {
    checkedChoice('the event', state, ['connected', 'disconnected']);
    checkFunction('the listener', listener);
    const listeners = this.#listeners[state];
    listeners.add(listener);
    return () => listeners.delete(listener);
  }

  /** Marks the client as connected, because a message has arrived on its metadata stream. */
  heard(address: string): void {
    const { clock, logger } = this.#deps.ports;
    this.#timer?.cancel();
    this.#timer = undefined;
    const forMs = Math.round(this.silentMs());
    this.#lastResponseMs = clock.monotonicMs();
    if (this.#status.state === 'connected') return;
    logger.info('connected to the cluster again', { broker: address, forMs });
    this.#setStatus(CONNECTED);
  }

  /** Starts the timer for reporting the client as disconnected. Call it when the metadata stream has ended. */
  startDisconnectTimer(): void {
    if (this.#status.state === 'disconnected' || this.#timer !== undefined) return;
    this.#responseCount = this.#deps.connections.answers;
    this.#timer = this.#scheduleCheck(SILENCE_MAX_MS - this.silentMs());
  }

  /** Marks the client as disconnected. Listeners are notified only if `failure`, a fatal error, is given. */
  close(failure?: string): void {
    this.#deps.connections.onLeaderAnswer = undefined;
    this.#timer?.cancel();
    const sinceMs = Math.round(this.#deps.ports.clock.wallMs());
    this.#status = { state: 'disconnected', sinceMs, reason: failure ?? 'the client is closed' };
    if (failure !== undefined) this.#setStatus(this.#status);
    for (const listeners of Object.values(this.#listeners)) listeners.clear();
  }

  /** Returns for how long no broker has answered. */
  silentMs(): number {
    return this.#deps.ports.clock.monotonicMs() - this.#lastResponseMs;
  }

  #scheduleCheck(ms: number): TimerHandle {
    return this.#deps.ports.timers.after(Math.max(0, ms), () => {
      this.#timer = undefined;
      this.#checkStatus();
    });
  }

  #checkStatus(): void {
    const { ports, connections, reason } = this.#deps;
    // Any response since the last check shows that the cluster is reachable, even without metadata.
    if (connections.answers !== this.#responseCount) {
      this.#responseCount = connections.answers;
      this.#lastResponseMs = ports.clock.monotonicMs();
    }
    const silentMs = this.silentMs();
    if (silentMs < SILENCE_MAX_MS) {
      this.#timer = this.#scheduleCheck(SILENCE_MAX_MS - silentMs);
      return;
    }
    const why = reason();
    ports.logger.warn('no broker can be reached, still trying', {
      forMs: Math.round(silentMs),
      why,
    });
    const sinceMs = Math.round(ports.clock.wallMs() - silentMs);
    this.#setStatus({ state: 'disconnected', sinceMs, reason: why });
  }

  #setStatus(status: ConnectionStatus): void {
    this.#status = status;
    for (const listener of [...this.#listeners[status.state]]) {
      try {
        listener(status);
      } catch (error) {
        const facts = { event: status.state, error: errorMessageOf(error) };
        this.#deps.ports.logger.error('a listener threw', facts);
      }
    }
  }
}
