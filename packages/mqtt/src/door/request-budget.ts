/**
 * Limits unanswered MQTT requests, both per connection and for the whole broker. While the broker
 * applies back-pressure to producers (`ProducerBackpressure`), the byte limit per connection is lower.
 */
import { LIGHT_PRODUCER_BYTES_MAX } from '@relevo/services/core/producer-backpressure';
import type { BackpressureWriteGroup } from '@relevo/services/core/producer-backpressure';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';

/** Limit for one connection's unanswered requests. Clients are told it as the Receive Maximum. */
export const MQTT_UNANSWERED_REQUESTS_MAX = 1024;
const CONNECTION_BYTES_MAX = 4 * 1024 * 1024;
const BYTES_MAX = 64 * 1024 * 1024;
/** The memory that is counted for each request in addition to its packet's bytes. */
const OVERHEAD_BYTES = 1024;

const heavyPart = (bytes: number): number => Math.max(0, bytes - LIGHT_PRODUCER_BYTES_MAX);

export interface RequestLimitedConnection {
  /** Called when the limits on unanswered requests may allow another, so the connection retries. */
  wake(): void;
}

export class MqttRequestBudget {
  readonly #open = new Map<RequestLimitedConnection, { count: number; bytes: number }>();
  /** Connections that wait for room under the limit for all connections, longest waiting first. */
  readonly #waiting = new Set<RequestLimitedConnection>();
  readonly #heavy: BackpressureWriteGroup;
  #bytes = 0;

  constructor(produces: Pick<ProduceRequestHandler, 'pool'>) {
    // The callback fires when the broker stops throttling producers. It need not wake throttled
    // connections: each has unanswered requests, and is woken whenever one of those is answered.
    this.#heavy = produces.pool(() => undefined);
  }

  get isEmpty(): boolean {
    return this.#open.size === 0;
  }

  has(requester: RequestLimitedConnection): boolean {
    return this.#open.has(requester);
  }

  /** Whether an MQTT connection may start another request. If not, `requester.wake` is called when it should retry. */
  admits(requester: RequestLimitedConnection): boolean {
    const own = this.#open.get(requester);
    if (
      own !== undefined &&
      (own.count >= MQTT_UNANSWERED_REQUESTS_MAX || own.bytes >= CONNECTION_BYTES_MAX)
    )
      return false;
    if (this.#heavy.isHeld && heavyPart(own?.bytes ?? 0) > 0) return false;
    if (this.#bytes < BYTES_MAX) return true;
    this.#waiting.add(requester);
    return false;
  }

  take(requester: RequestLimitedConnection, bytes: number): void {
    const own = this.#open.get(requester) ?? { count: 0, bytes: 0 };
    if (own.count++ === 0) this.#open.set(requester, own);
    this.#count(own, bytes + OVERHEAD_BYTES);
    this.#bytes += bytes + OVERHEAD_BYTES;
  }

  give(requester: RequestLimitedConnection, bytes: number): void {
    const own = this.#open.get(requester);
    if (own === undefined) return;
    if (--own.count === 0) this.#open.delete(requester);
    this.#count(own, -(bytes + OVERHEAD_BYTES));
    this.#free(bytes + OVERHEAD_BYTES);
    requester.wake();
  }

  /** Frees the budget held by a connection whose open requests will never be answered. */
  forget(requester: RequestLimitedConnection): void {
    const bytes = this.#open.get(requester)?.bytes ?? 0;
    this.#heavy.add(-heavyPart(bytes));
    this.#free(bytes);
    this.#open.delete(requester);
  }

  #count(own: { bytes: number }, bytes: number): void {
    const before = heavyPart(own.bytes);
    own.bytes += bytes;
    this.#heavy.add(heavyPart(own.bytes) - before);
  }

  #free(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    // First wake the connections that have no unanswered requests, or busy connections would take
    // all the freed memory again.
    for (const requester of waiting) if (!this.has(requester)) requester.wake();
    for (const requester of waiting) if (this.has(requester)) requester.wake();
  }
}
