/** Calls `onAssigned`, `onRevoked` and `onLost` of the application, one after the other. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { callbackError } from '@relevo/client-connection/errors';
import type { ConsumerHealthActivity } from '../health/activity.ts';

export class ConsumerCallbackRunner {
  readonly #context = new AsyncLocalStorage<number>();
  #calls = 0;
  #last: Promise<unknown> = Promise.resolve();
  readonly #activity: ConsumerHealthActivity;

  constructor(activity: ConsumerHealthActivity) {
    this.#activity = activity;
  }

  /** Whether the caller is running inside `onAssigned`, `onRevoked` or `onLost`, rather than concurrently with it. */
  get isInside(): boolean {
    return this.#context.getStore() === this.#calls;
  }

  tell<Change>(
    name: string,
    listener: ((change: Change) => unknown) | undefined,
    change: Change,
  ): Promise<void> {
    const told = this.#last.then(async () => {
      if (listener === undefined) return;
      try {
        const result = Promise.resolve(this.#context.run(++this.#calls, listener, change));
        this.#activity.track({ call: name }, result);
        await result;
      } catch (error) {
        throw callbackError(name, error);
      } finally {
        this.#calls++;
        // While an AsyncLocalStorage is enabled, every promise of the process is slower.
        this.#context.disable();
      }
    });
    this.#last = told.catch(() => undefined);
    return told;
  }
}
