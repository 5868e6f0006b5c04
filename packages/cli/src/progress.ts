/** Refreshes a progress display from a timer, so that the code doing the work need not read the clock. */
export class ProgressTicker {
  readonly #everyMs: number;
  readonly #show: (elapsedMs: number) => void;
  readonly #startedMs = performance.now();
  #timer: NodeJS.Timeout | undefined;

  constructor(everyMs: number, show: (elapsedMs: number) => void) {
    this.#everyMs = everyMs;
    this.#show = show;
  }

  start(): this {
    this.#timer = setInterval(() => this.#show(this.elapsedMs), this.#everyMs);
    this.#timer.unref();
    return this;
  }

  get elapsedMs(): number {
    return performance.now() - this.#startedMs;
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}
