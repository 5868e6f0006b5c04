/** A process that computes in long steps, so that all of its timers fire late. */
import type { Timers } from '@relevo/base/ports';
import type { SimulationWorld } from '../world/simulation-world.ts';

/** Blocks the event loop of `host` for `stepMs` at a time, with one turn between. Returns a function that ends that. */
export function beginEventLoopStalls(
  world: SimulationWorld,
  host: string,
  timers: Timers,
  stepMs: number,
): () => void {
  const { owner } = world.process(host);
  world.note('fault', host, `computes in steps of ${stepMs} ms`);
  let isOver = false;
  const step = (): void => {
    if (isOver || owner === undefined) return;
    world.scheduler.spendCpuTime(owner, 1000 * stepMs);
    timers.after(1, step);
  };
  timers.after(0, step);
  return () => void (isOver = true);
}
