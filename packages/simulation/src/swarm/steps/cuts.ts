/** Blocked links. Cuts may overlap: a link opens when the last one ends. */
import type { SimulationWorld } from '../../world/simulation-world.ts';

export class NetworkCuts {
  /** Ends the fault `permanentOneWay`, a network cut that outlasts the other faults. Undefined if there is none. */
  endPermanent: (() => void) | undefined;
  readonly #world: SimulationWorld;
  readonly #counts = new Map<string, number>();

  constructor(world: SimulationWorld) {
    this.#world = world;
  }

  /** Blocks one direction. Returns a function that ends the cut. */
  block(senders: readonly string[], receivers: readonly string[]): () => void {
    const change = (by: number): void => {
      for (const from of senders) {
        for (const to of receivers.filter((host) => host !== from)) {
          const count = (this.#counts.get(`${from} ${to}`) ?? 0) + by;
          this.#counts.set(`${from} ${to}`, count);
          this.#world.network.setBlocked(from, to, count > 0);
        }
      }
    };
    this.#world.note('fault', 'network', `cut from ${senders.join()} to ${receivers.join()}`);
    change(1);
    return () => change(-1);
  }
}
