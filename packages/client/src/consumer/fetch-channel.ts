/**
 * The fetch stream to one broker. Several fetch requests can be in flight, but each partition is in
 * at most one of them. So a busy partition can be fetched again at once, while idle partitions wait
 * for new records in another request.
 */
import { LargeMessageProgressDetector } from '@relevo/base/arrival-watch';
import { CLIENT_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, TimerHandle } from '@relevo/base/ports';
import { FetchService } from '@relevo/rpc/gen/client/fetch';
import type { FetchRequest, FetchResponse } from '@relevo/rpc/gen/client/fetch';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { AdaptiveFetchSize } from './adaptive-fetch-size.ts';
import type { PartitionReader } from './partition-reader.ts';

/** Time limit for an answer, in addition to the broker's maximum wait, ms. */
const GRACE_MS = 5_000;
/** In-flight requests per stream: one less than a broker accepts. */
const REQUESTS_MAX = 15;
/** With this many fetches in flight, new ones get a short `maxWaitMs`, so that idle fetches do not pile up. */
const LONG_REQUESTS_MAX = 4;
const BRIEF_WAIT_MS = 25;
/** Caps `maxWaitMs` at low bandwidth. Only one fetch is then in flight, and all other partitions wait for it. */
const NARROW_WAIT_MS = 500;

export interface SentFetch {
  readonly readers: readonly { readonly reader: PartitionReader; readonly generation: number }[];
  readonly sentMs: number;
  /** How long the broker may wait for records before it answers. */
  readonly maxWaitMs: number;
}

export interface FetchChannelEvents {
  onAnswer(sent: SentFetch, response: FetchResponse): void;
  onBroken(sent: readonly SentFetch[], failedInARow: number, error?: RpcError): void;
  /** The channel can be used again after `isReady` was false. */
  onReady(): void;
}

export class FetchChannel {
  readonly address: string;
  readonly #ports: ClientPorts;
  readonly #connections: BrokerConnectionPool;
  readonly #events: FetchChannelEvents;
  readonly #maxWaitMs: number;
  readonly #sent = new Map<number, SentFetch>();
  readonly #arrival = new LargeMessageProgressDetector();
  readonly #window: AdaptiveFetchSize;
  #stream: RpcStreamSender<FetchRequest> | undefined;
  #nextCorrelationId = 1;
  #reopenTimer: TimerHandle | undefined;
  #watchdog: TimerHandle | undefined;
  #failedInARow = 0;
  /** When the broker's quota throttling ends, in monotonic ms. Fetch timeouts count only from then. */
  #throttledUntilMs = -Infinity;

  constructor(
    address: string,
    deps: { readonly ports: ClientPorts; readonly connections: BrokerConnectionPool },
    options: { readonly maxWaitMs: number; readonly answerBytesMax: number },
    events: FetchChannelEvents,
  ) {
    this.address = address;
    this.#ports = deps.ports;
    this.#connections = deps.connections;
    this.#maxWaitMs = options.maxWaitMs;
    this.#events = events;
    this.#window = new AdaptiveFetchSize(deps.ports.timers, options.answerBytesMax);
  }

  /** The current size limit of a fetch response. At low bandwidth, it is below the configured limit. */
  get responseBytesMax(): number {
    return this.#window.bytes;
  }

  /** Whether bandwidth is so low that only one fetch may be in flight. */
  get isLowBandwidth(): boolean {
    return this.#window.isLowBandwidth;
  }

  get isFast(): boolean {
    return this.#window.isFast;
  }

  /** Whether a fetch can be sent. It is false during the backoff after the stream has broken. */
  get isReady(): boolean {
    return this.#reopenTimer === undefined;
  }

  /** Ends the backoff, because the broker is known to be back. */
  endBackoff(): void {
    this.#reopenTimer?.cancel();
    this.#reopenTimer = undefined;
  }

  get requestCount(): number {
    return this.#sent.size;
  }

  /**
   * Returns `maxWaitMs` for the next fetch, or undefined if too many fetches are in flight. The new
   * fetch is timed to expire with the oldest one, so that the partitions of both can share the next
   * request. If many fetches are in flight, the wait is short instead.
   */
  nextWaitMs(): number | undefined {
    const [oldest] = this.#sent.values();
    if (this.isLowBandwidth)
      return oldest === undefined ? Math.min(this.#maxWaitMs, NARROW_WAIT_MS) : undefined;
    if (oldest === undefined) return this.#maxWaitMs;
    if (this.#sent.size >= REQUESTS_MAX) return undefined;
    const brief = Math.min(BRIEF_WAIT_MS, this.#maxWaitMs);
    if (this.#sent.size >= LONG_REQUESTS_MAX) return brief;
    const endMs = oldest.sentMs + oldest.maxWaitMs;
    const leftMs = Math.floor(endMs - this.#ports.clock.monotonicMs());
    return leftMs > 0 ? leftMs : brief;
  }

  send(sent: SentFetch, request: Omit<FetchRequest, 'correlationId' | 'maxWaitMs'>): void {
    const stream = this.#stream ?? this.#open();
    const correlationId = this.#nextCorrelationId++;
    this.#sent.set(correlationId, sent);
    stream.send({ ...request, correlationId, maxWaitMs: sent.maxWaitMs });
    this.#watchdog ??= this.#startWatchdog(this.#maxWaitMs + GRACE_MS);
  }

  close(): void {
    this.#window.stop();
    this.#reopenTimer?.cancel();
    this.#watchdog?.cancel();
    this.#sent.clear();
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.cancel(new RpcError('CANCELLED', 'the consumer was closed'));
  }

  #open(): RpcStreamSender<FetchRequest> {
    const channel = this.#connections.channel(this.address);
    const stream: RpcStreamSender<FetchRequest> = channel.open(FetchService.stream, {
      onMessage: (response) => {
        if (this.#stream === stream) this.#onResponse(response);
      },
      onEnd: (error) => {
        if (this.#stream === stream) this.#onEnd(error);
      },
    });
    this.#stream = stream;
    this.#window.watch(stream);
    return stream;
  }

  #onResponse(response: FetchResponse): void {
    this.#connections.leaderAnswered(this.address);
    if (response.starts !== undefined) this.#connections.seenStarts.advance(response.starts);
    this.#failedInARow = 0;
    if (response.throttleTimeMs !== undefined)
      this.#throttledUntilMs = this.#ports.clock.monotonicMs() + response.throttleTimeMs;
    const sent = this.#sent.get(response.correlationId);
    if (sent === undefined) return;
    this.#sent.delete(response.correlationId);
    const bytes = response.partitions.reduce((sum, { batches }) => sum + batches.length, 0);
    this.#window.answered(bytes, this.#ports.clock.monotonicMs() - sent.sentMs);
    this.#events.onAnswer(sent, response);
  }

  #onEnd(error: RpcError | undefined): void {
    const { logger, random, timers } = this.#ports;
    logger.debug('fetch stream ended', { address: this.address, error: error?.message });
    this.#window.stop();
    const broken = [...this.#sent.values()];
    this.#sent.clear();
    this.#stream = undefined;
    this.#watchdog?.cancel();
    this.#watchdog = undefined;
    // Streams also end for harmless reasons, so the first retry is immediate.
    const attempt = this.#failedInARow++;
    const waitMs = attempt === 0 ? 0 : backoffMs(CLIENT_STREAM_RETRY, attempt - 1, random);
    this.#reopenTimer = timers.after(waitMs, () => {
      this.#reopenTimer = undefined;
      this.#events.onReady();
    });
    this.#events.onBroken(broken, this.#failedInARow, error);
  }

  #startWatchdog(ms: number): TimerHandle {
    return this.#ports.timers.after(ms, () => {
      this.#watchdog = undefined;
      const [oldest] = this.#sent.values();
      if (oldest === undefined) return;
      const limitMs = this.#maxWaitMs + this.#connections.allowing(GRACE_MS);
      const ageMs =
        this.#ports.clock.monotonicMs() - Math.max(oldest.sentMs, this.#throttledUntilMs);
      if (ageMs < limitMs || this.#arrival.isReceiving(this.#stream)) {
        this.#watchdog = this.#startWatchdog(ageMs < limitMs ? limitMs - ageMs : GRACE_MS);
        return;
      }
      const error = new RpcError('DEADLINE_EXCEEDED', `no answer for ${Math.round(ageMs)} ms`);
      this.#stream?.cancel(error);
      if (this.#stream !== undefined) this.#onEnd(error);
    });
  }
}
