/**
 * Flow control for one producer's stream. The stream is paused while the broker has too many
 * unanswered bytes (from `hold` to `release`), or while the producer does not read its responses,
 * which would pile up here. It ends when the client has half-closed it and every request is
 * answered.
 */
import type { RpcStreamSender } from '@relevo/base/ports';
import type { ProduceResponse } from '@relevo/rpc/gen/client/produce';

export class ProduceStream {
  readonly #stream: RpcStreamSender<ProduceResponse>;
  #isHeld = false;
  #isBlocked = false;
  #isPaused = false;
  #isHalfClosed = false;
  #inFlight = 0;

  constructor(stream: RpcStreamSender<ProduceResponse>) {
    this.#stream = stream;
  }

  /** Counts a new produce request as unanswered. Call `settle` when it is complete. */
  countRequest(): void {
    this.#inFlight += 1;
  }

  /** Completes a request and sends its response. Pass undefined if none is wanted (acks=0). */
  settle(response: ProduceResponse | undefined): void {
    this.#inFlight -= 1;
    if (response !== undefined && !this.#stream.send(response)) {
      this.#isBlocked = true;
      this.#pauseOrResume();
    }
    this.#endIfDone();
  }

  drained(): void {
    this.#isBlocked = false;
    this.#pauseOrResume();
  }

  halfClosed(): void {
    this.#isHalfClosed = true;
    this.#endIfDone();
  }

  hold(): void {
    this.#isHeld = true;
    this.#pauseOrResume();
  }

  release(): void {
    this.#isHeld = false;
    this.#pauseOrResume();
  }

  #pauseOrResume(): void {
    const isPaused = this.#isHeld || this.#isBlocked;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#stream.pause();
    else this.#stream.resume();
  }

  #endIfDone(): void {
    if (this.#isHalfClosed && this.#inFlight === 0) this.#stream.end();
  }
}
