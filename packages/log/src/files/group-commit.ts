/**
 * Lets concurrent callers share one run of an expensive action, such as an fsync. A caller never
 * joins a run that has already begun: it waits for the next run, together with all other new
 * callers.
 */
export class FsyncGroupCommit {
  readonly #run: () => Promise<void>;
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;

  constructor(run: () => Promise<void>) {
    this.#run = run;
  }

  get isIdle(): boolean {
    return this.#running === undefined;
  }

  request(): Promise<void> {
    if (this.#running === undefined) return this.#start();
    const start = (): Promise<void> => this.#start();
    this.#next ??= this.#running.then(start, start);
    return this.#next;
  }

  /** Resolves when nothing is running. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running.catch(() => undefined);
  }

  #start(): Promise<void> {
    this.#next = undefined;
    const running = this.#run();
    this.#running = running;
    running.then(this.#settled, this.#settled);
    return running;
  }

  readonly #settled = (): void => {
    if (this.#next === undefined) this.#running = undefined;
  };
}
