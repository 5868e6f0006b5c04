/** The true time of a world, and how far the wall clocks of its nodes and its client are from it. */
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../world/simulated-process.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

export const DAY_MS = 86_400_000;
export const YEAR_MS: number = 365 * DAY_MS;
const CLIENT = 'client';

export class WallClockFaults {
  readonly #world: SimulationWorld;
  /** By host, how far its clock is ahead, apart from the small offset that each host has. */
  readonly #errorsMs: Map<string, number>;
  #passedMs = 0;

  /** `others` are further hosts, whose clocks are always right. */
  constructor(world: SimulationWorld, ids: readonly number[], others: readonly string[] = []) {
    this.#world = world;
    const hosts = [CLIENT, ...ids.map(simulatedBrokerHost), ...others];
    this.#errorsMs = new Map(hosts.map((host) => [host, 0]));
  }

  get trueMs(): number {
    return Math.floor(SIMULATION_START_WALL_CLOCK_MS + this.#world.nowMs + this.#passedMs);
  }

  /** Sets the clocks of these nodes to `errorMs` after the true time. */
  set(ids: readonly number[], errorMs: number): void {
    for (const id of ids) this.#set(simulatedBrokerHost(id), errorMs);
  }

  setClient(errorMs: number): void {
    this.#set(CLIENT, errorMs);
  }

  /** Lets true time pass in which nothing runs, as when all machines sleep. Monotonic clocks do not count it. */
  skipTime(ms: number): void {
    this.#world.note('fault', 'scenario', `${ms} ms pass`);
    this.#passedMs += ms;
    for (const host of this.#errorsMs.keys()) this.#world.process(host).clock.wallOffsetMs += ms;
  }

  #set(host: string, errorMs: number): void {
    this.#world.note('fault', host, `the clock is off by ${errorMs} ms`);
    this.#world.process(host).clock.wallOffsetMs += errorMs - (this.#errorsMs.get(host) ?? 0);
    this.#errorsMs.set(host, errorMs);
  }
}
