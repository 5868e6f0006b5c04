/** What all loads share. A load has a process of its own, and runs until that is killed or its input ends. */
import { pause } from '../../../lib/wait.ts';
import type { LoadName, Protocol, Topics } from '../rows.ts';

const BACKOFF_MS = 250;
const ERROR_LENGTH_MAX = 120;

export interface Order {
  readonly load: LoadName;
  readonly protocol: Protocol;
  readonly addresses: readonly string[];
  readonly ca: string;
  readonly clients: number;
  readonly topics: Topics;
  readonly seconds: number;
}

export interface Progress {
  /** The time of this report, on the load's clock. */
  readonly atS: number;
  /** What the brokers have confirmed since the start. */
  readonly work: number;
  readonly errors: Readonly<Record<string, number>>;
  /** The best rate of work without an overload. */
  readonly peakPerS?: number | undefined;
  /** The longest time until all clients were served. The last round counts even if it has not ended. */
  readonly longestRoundS?: number | undefined;
}

/** Prepares, and returns the function that runs the load. */
export type Load = (order: Order, tally: Tally) => Promise<() => Promise<unknown>>;

export class Tally {
  work = 0;
  peakPerS: number | undefined;
  readonly #errors: Record<string, number> = {};
  #roundStartS: number | undefined;
  #longestRoundS = 0;

  /** Repeats `attempt` until it succeeds, as a client does. Then counts its work. */
  async insist<Value>(attempt: () => Promise<Value>, work = 1): Promise<Value> {
    for (;;) {
      try {
        const value = await attempt();
        this.work += work;
        return value;
      } catch (error) {
        this.failed(error);
        await pause(BACKOFF_MS);
      }
    }
  }

  failed(error: unknown): void {
    const kind = String(error)
      .replaceAll(/\d{4,}/g, 'N')
      .slice(0, ERROR_LENGTH_MAX);
    this.#errors[kind] = (this.#errors[kind] ?? 0) + 1;
  }

  async rounds(round: () => Promise<void>): Promise<never> {
    for (;;) {
      this.#roundStartS = nowS();
      await round();
      this.#longestRoundS = Math.max(this.#longestRoundS, nowS() - this.#roundStartS);
    }
  }

  get progress(): Progress {
    const atS = nowS();
    const longestRoundS =
      this.#roundStartS && Math.max(this.#longestRoundS, atS - this.#roundStartS);
    return { atS, work: this.work, errors: this.#errors, peakPerS: this.peakPerS, longestRoundS };
  }
}

export const nowS = (): number => performance.now() / 1000;

export const times = <Value>(length: number, make: (at: number) => Value): Value[] =>
  Array.from({ length }, (_, at) => make(at));

/** Runs all clients at once, spread over the brokers. */
export const eachClient = <Value>(
  { clients, addresses }: Order,
  run: (address: string, at: number) => Promise<Value>,
): Promise<Value[]> =>
  Promise.all(times(clients, (at) => run(addresses[at % addresses.length], at)));

/** The SDK is loaded only where it is used. */
export async function connectSdk({ addresses }: Order) {
  const { Relevo } = await import('@relevo/client');
  return Relevo.connect({ bootstrap: addresses, clientId: 'load', logLevel: 'silent' });
}
