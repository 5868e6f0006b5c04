/**
 * The produce stream to one broker, shared by all partitions that it leads. Answers are matched to requests
 * by correlation id. When the stream breaks, the writers of all in-flight batches are told. It is opened
 * again on its next use, after a backoff.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { CLIENT_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, TimerHandle } from '@relevo/base/ports';
import { ProduceService, produceResponse } from '@relevo/rpc/gen/client/produce';
import type { ProduceRequest, ProduceResponse } from '@relevo/rpc/gen/client/produce';
import type { ProduceAttempt } from '@relevo/client-core/partition-producer';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { isAuthenticationFailure } from '@relevo/client-connection/errors';
import { isDoneWithin } from '@relevo/client-connection/waiting';
import type { ProducerBatch } from './producer-batch.ts';

/** If a produce response takes this long, the metadata is refreshed, in case the leader has changed. */
const LATE_MS = 1_000;
/** Added to the client's request timeout, so that the broker times out first and sends a more precise error. */
const GRACE_MS = 1_000;
/** With acks "none", `close` allows the broker at least this long to read the last produce requests. */
const CLOSE_WAIT_MS = 500;

export type BatchAttempt = ProduceAttempt<ProducerBatch, ProduceResponse>;

/** The callbacks through which a produce stream reports to the sender of a batch. */
export interface ProduceChannelListener {
  onAnswer(attempt: BatchAttempt, answer: ProduceResponse): void;
  onBroken(attempt: BatchAttempt): void;
  /** The channel accepts requests again. */
  onChannelReady(): void;
}

interface SentBatch {
  readonly user: ProduceChannelListener;
  readonly attempt: BatchAttempt;
  readonly sentMs: number;
  readonly bytes: number;
}

export interface ProduceChannelOptions {
  readonly requestTimeoutMs: number;
  /** Whether the broker responds to produce requests. It does not with acks "none". */
  readonly answered: boolean;
  /** Called when the broker repeatedly cannot be reached or answers late: it may no longer be the leader. */
  readonly onTrouble: () => void;
}

export class ProduceChannel {
  readonly address: string;
  readonly #ports: ClientPorts;
  readonly #connections: BrokerConnectionPool;
  readonly #options: ProduceChannelOptions;
  readonly #sent = new Map<number, SentBatch>();
  readonly #waiting = new Set<ProduceChannelListener>();
  #stream: RpcStreamSender<ProduceRequest> | undefined;
  #nextCorrelationId = 1;
  #isFull = false;
  #reopenTimer: TimerHandle | undefined;
  #watchdog: TimerHandle | undefined;
  #failedInARow = 0;
  /** When the broker's quota throttling ends, in monotonic ms. Request timeouts count only from then. */
  #throttledUntilMs = -Infinity;
  #closed = false;
  /** With acks "none", set while the previous stream closes. Opening a new one earlier could reorder records. */
  #ending: PromiseWithResolvers<void> | undefined;

  constructor(
    address: string,
    ports: ClientPorts,
    connections: BrokerConnectionPool,
    options: ProduceChannelOptions,
  ) {
    this.address = address;
    this.#ports = ports;
    this.#connections = connections;
    this.#options = options;
  }

  /** Whether the broker has told this client to pause, because it exceeds a quota. */
  get isThrottled(): boolean {
    return this.#ports.clock.monotonicMs() < this.#throttledUntilMs;
  }

  /** Whether a request can be sent now. If not, `onChannelReady` is called later. */
  canSend(user: ProduceChannelListener): boolean {
    if (this.#closed) return false;
    if (!this.#isFull && this.#reopenTimer === undefined && this.#ending === undefined) return true;
    this.#waiting.add(user);
    return false;
  }

  /** Ends the backoff, because the broker is known to be back. */
  endBackoff(): void {
    if (this.#reopenTimer === undefined) return;
    this.#reopenTimer.cancel();
    this.#reopenTimer = undefined;
    this.#wake();
  }

  /** Sends a produce request. Call it only after `canSend` has returned true. */
  send(
    user: ProduceChannelListener,
    attempt: BatchAttempt,
    request: Omit<ProduceRequest, 'correlationId'>,
  ): void {
    const stream = this.#stream ?? this.#open();
    const correlationId = this.#nextCorrelationId++;
    if (this.#options.answered) {
      const sentMs = this.#ports.clock.monotonicMs();
      this.#sent.set(correlationId, { user, attempt, sentMs, bytes: request.batch.length });
      this.#watchdog ??= this.#startWatchdog(LATE_MS);
    }
    if (!stream.send({ correlationId, ...request })) this.#isFull = true;
  }

  /**
   * Closes the stream. With acks "none", it waits about `timeoutMs` for the broker to read all
   * requests, because a busy broker drops the unread requests of a closed connection.
   */
  async close(timeoutMs: number): Promise<void> {
    this.#closed = true;
    const ended = this.closeStream();
    if (this.#ending === undefined) return;
    const waitMs = Math.max(CLOSE_WAIT_MS, Math.min(timeoutMs, this.#options.requestTimeoutMs));
    await isDoneWithin(this.#ports.timers, this.#connections.allowing(waitMs), ended);
  }

  /** Closes the stream; the next request reopens it. With acks "none", waits until the broker has read all requests. */
  async closeStream(): Promise<void> {
    this.#reopenTimer?.cancel();
    this.#watchdog?.cancel();
    this.#reopenTimer = this.#watchdog = undefined;
    this.#sent.clear();
    this.#waiting.clear();
    this.#isFull = false;
    const stream = this.#stream;
    this.#stream = undefined;
    if (stream !== undefined && !this.#options.answered) this.#ending = Promise.withResolvers();
    stream?.end();
    await this.#ending?.promise;
  }

  #onStreamClosed(): void {
    this.#ending?.resolve();
    this.#ending = undefined;
    this.#wake();
  }

  #open(): RpcStreamSender<ProduceRequest> {
    const channel = this.#connections.channel(this.address);
    const stream: RpcStreamSender<ProduceRequest> = channel.open(ProduceService.stream, {
      onMessage: (answer) => {
        if (this.#stream === stream) this.#onResponse(answer);
      },
      onDrain: () => {
        if (this.#stream !== stream) return;
        this.#isFull = false;
        this.#wake();
      },
      onEnd: (error) => {
        if (this.#stream === stream) this.#onEnd(error);
        else if (this.#ending !== undefined) this.#onStreamClosed();
      },
    });
    this.#stream = stream;
    return stream;
  }

  #onResponse(answer: ProduceResponse): void {
    this.#connections.leaderAnswered(this.address);
    this.#failedInARow = 0;
    if (answer.throttleTimeMs !== undefined) this.#throttle(answer.throttleTimeMs);
    const sent = this.#sent.get(answer.correlationId);
    if (sent === undefined) return;
    this.#sent.delete(answer.correlationId);
    sent.user.onAnswer(sent.attempt, answer);
  }

  #onEnd(error: RpcError | undefined): void {
    const { logger, random } = this.#ports;
    const { address } = this;
    logger.debug('produce stream ended', { address, error: error?.message, sent: this.#sent.size });
    const broken = [...this.#sent.values()];
    this.#sent.clear();
    this.#stream = undefined;
    this.#isFull = false;
    this.#watchdog?.cancel();
    this.#watchdog = undefined;
    // Streams also end for harmless reasons, so the first retry is immediate.
    const attempt = this.#failedInARow++;
    const waitMs = attempt === 0 ? 0 : backoffMs(CLIENT_STREAM_RETRY, attempt - 1, random);
    this.#pause(waitMs);
    if (attempt > 0) this.#options.onTrouble();
    for (const sent of broken) {
      if (error !== undefined && isAuthenticationFailure(error))
        sent.user.onAnswer(sent.attempt, loginRefusal(error));
      else sent.user.onBroken(sent.attempt);
    }
  }

  #throttle(ms: number): void {
    this.#throttledUntilMs = this.#ports.clock.monotonicMs() + ms;
    this.#pause(ms);
  }

  #pause(ms: number): void {
    this.#reopenTimer?.cancel();
    this.#reopenTimer = this.#ports.timers.after(ms, () => {
      this.#reopenTimer = undefined;
      this.#wake();
    });
  }

  #wake(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const user of waiting) user.onChannelReady();
  }

  #startWatchdog(ms: number): TimerHandle {
    return this.#ports.timers.after(ms, () => {
      this.#watchdog = undefined;
      const [oldest] = this.#sent.values();
      if (oldest === undefined) return;
      const limitMs = this.#options.requestTimeoutMs + this.#connections.allowing(GRACE_MS);
      const ageMs =
        this.#ports.clock.monotonicMs() - Math.max(oldest.sentMs, this.#throttledUntilMs);
      if (ageMs < limitMs) {
        // Refresh the metadata: a leader that has lost contact with the cluster just never answers.
        if (ageMs >= LATE_MS) this.#options.onTrouble();
        this.#watchdog = this.#startWatchdog(Math.min(LATE_MS, limitMs - ageMs));
        return;
      }
      const error = new RpcError('DEADLINE_EXCEEDED', `no answer for ${Math.round(ageMs)} ms`);
      this.#stream?.cancel(error);
      if (this.#stream !== undefined) this.#onEnd(error);
    });
  }
}

const loginRefusal = ({ message }: RpcError): ProduceResponse =>
  produceResponse({
    error: ERROR_CODE_TABLE.SASL_AUTHENTICATION_FAILED.number,
    message,
    notWritten: true,
  });
