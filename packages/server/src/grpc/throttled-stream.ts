/**
 * Enforces a byte quota on a stream through ordinary back-pressure. Over the quota, a producer's
 * stream is paused, and a consumer's stream reports that it is full. Responses that have a
 * `throttleTimeMs` field carry the delay.
 */
import type { RpcStreamSender, RpcError, TimerHandle, Timers } from '@relevo/base/ports';
import { FetchService } from '@relevo/rpc/gen/client/fetch';
import { GroupAdminService } from '@relevo/rpc/gen/client/groups';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import type { Caller } from '@relevo/services/core/caller';
import { capFetchToQuota, quotaPayloadBytes } from '@relevo/services/security/quotas';
import type { ClientQuotas } from '@relevo/services/security/quotas';

type ByteQuota = 'producer_byte_rate' | 'consumer_byte_rate';

/** The quota that applies to each gRPC method that carries records, by method path. */
export const BYTE_QUOTA_BY_GRPC_METHOD: ReadonlyMap<string, ByteQuota> = new Map([
  [ProduceService.stream.path, 'producer_byte_rate'],
  [ProduceService.send.path, 'producer_byte_rate'],
  [ProduceService.sendOnce.path, 'producer_byte_rate'],
  [FetchService.stream.path, 'consumer_byte_rate'],
  [FetchService.consume.path, 'consumer_byte_rate'],
  [GroupAdminService.consume.path, 'consumer_byte_rate'],
  [QueuesService.work.path, 'consumer_byte_rate'],
  [QueuesService.workAtLeader.path, 'consumer_byte_rate'],
]);

export interface ThrottledStreamOptions {
  readonly caller: Caller;
  readonly quota: ByteQuota;
  /** Called when back-pressure or a quota delay ends, to trigger the stream handler's `onDrain`. */
  readonly onRoom: () => void;
}

export interface ThrottleDeps {
  readonly timers: Timers;
  readonly quotas: ClientQuotas;
}

export class ThrottledStream implements RpcStreamSender<unknown> {
  readonly #stream: RpcStreamSender<unknown>;
  readonly #options: ThrottledStreamOptions;
  readonly #deps: ThrottleDeps;
  readonly #isProducer: boolean;
  #wait: TimerHandle | undefined;
  #isPausedByHandler = false;
  #isFull = false;
  #isPaused = false;

  constructor(
    stream: RpcStreamSender<unknown>,
    options: ThrottledStreamOptions,
    deps: ThrottleDeps,
  ) {
    this.#stream = stream;
    this.#options = options;
    this.#deps = deps;
    this.#isProducer = options.quota === 'producer_byte_rate';
  }

  /**
   * Applies the quota to an incoming message: charges a producer's bytes, or caps the size of a
   * fetch. Returns the message to pass to the handler.
   */
  received(message: unknown): unknown {
    const rate = this.#rate;
    if (rate === undefined) return message;
    if (!this.#isProducer) return capFetchToQuota(message, rate);
    this.#charge(quotaPayloadBytes(message));
    return message;
  }

  send(message: unknown): boolean {
    const throttleTimeMs =
      this.#rate === undefined
        ? 0
        : this.#charge(this.#isProducer ? 0 : quotaPayloadBytes(message));
    this.#isFull = !this.#stream.send(
      throttleTimeMs === 0 ? message : Object.assign({}, message, { throttleTimeMs }),
    );
    this.#pauseOrResume();
    return this.#hasRoom;
  }

  drained(): void {
    this.#isFull = false;
    this.#pauseOrResume();
    if (this.#hasRoom) this.#options.onRoom();
  }

  pause(): void {
    this.#isPausedByHandler = true;
    this.#pauseOrResume();
  }

  resume(): void {
    this.#isPausedByHandler = false;
    this.#pauseOrResume();
  }

  queuedBytes(): number {
    return this.#stream.queuedBytes();
  }

  end(): void {
    this.#stream.end();
  }

  cancel(error: RpcError): void {
    this.#stream.cancel(error);
  }

  close(): void {
    this.#wait?.cancel();
  }

  get #rate(): number | undefined {
    return this.#deps.quotas.rateOf(this.#options.caller, this.#options.quota);
  }

  get #hasRoom(): boolean {
    return !this.#isFull && (this.#isProducer || this.#wait === undefined);
  }

  /**
   * Pauses or resumes reading from the client's stream. Exceeding a quota pauses only producers: a
   * throttled queue worker must still be able to acknowledge records and renew their locks.
   */
  #pauseOrResume(): void {
    const isPaused =
      this.#wait === undefined
        ? this.#isPausedByHandler
        : this.#isProducer || (this.#isPausedByHandler && this.#isFull);
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#stream.pause();
    else this.#stream.resume();
  }

  #charge(bytes: number): number {
    const { caller, quota, onRoom } = this.#options;
    const delayMs = this.#deps.quotas.charge(caller, quota, bytes);
    if (delayMs === 0 || bytes === 0) return delayMs;
    this.#wait?.cancel();
    this.#wait = this.#deps.timers.after(delayMs, () => {
      this.#wait = undefined;
      this.#pauseOrResume();
      if (!this.#isProducer && !this.#isFull) onRoom();
    });
    this.#pauseOrResume();
    return delayMs;
  }
}
