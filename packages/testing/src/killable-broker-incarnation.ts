/**
 * One run of a broker, from its start to its death. Several brokers share this process, so a killed
 * one must be silenced here: none of its callbacks runs any more, and none of its promises settles.
 */
export class KillableBrokerIncarnation {
  #alive = true;
  readonly #running = new Set<Promise<unknown>>();
  readonly #ends: (() => Promise<void> | void)[] = [];
  #ended: Promise<void> | undefined;

  get alive(): boolean {
    return this.#alive;
  }

  /** Releases something when the broker dies. */
  onEnd(release: () => Promise<void> | void): void {
    this.#ends.push(release);
  }

  /** Settles like `work`, but never once the broker has been killed. */
  unlessKilled<Value>(work: Promise<Value>): Promise<Value> {
    return new Promise((resolve, reject) => {
      work.then(
        (value) => (this.#alive ? resolve(value) : undefined),
        (error: unknown) => (this.#alive ? reject(error) : undefined),
      );
    });
  }

  /** Wraps I/O that cannot be cancelled. A killed broker never gets the result, but the cleanup waits for it. */
  trackUncancellable<Value>(work: Promise<Value>): Promise<Value> {
    this.#running.add(work);
    const over = (): unknown => this.#running.delete(work);
    work.then(over, over);
    return this.unlessKilled(work);
  }

  /** Resolves when everything is released and the work that had begun is over. */
  end(): Promise<void> {
    this.#ended ??= this.#end();
    return this.#ended;
  }

  async #end(): Promise<void> {
    // Wait for a new turn of the event loop, so that no broker code is interrupted halfway.
    await new Promise((resolve) => setImmediate(resolve));
    this.#alive = false;
    await Promise.all(this.#ends.splice(0).map(async (release) => release()));
    await Promise.allSettled(this.#running);
    // Wait one more turn of the event loop, in which the broker's outgoing connections close.
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** A promise that never settles, as the result of a call to a killed broker. */
export const neverSettles = <Value>(): Promise<Value> => new Promise(() => undefined);
