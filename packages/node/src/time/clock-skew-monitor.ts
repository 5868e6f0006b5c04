/** Tells operators which machines' clocks differ from the time that this node uses: in the log, a metric and a list. */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { durationText } from '@relevo/base/quantities';
import type { SkewedMachineClock } from '../peers/calls/inspection.ts';
import { clocksAgree } from './vote.ts';
import type { ClockReading } from './vote.ts';

/** How often the warning about a wrong clock is repeated. */
const REMINDER_MS = 600_000;

export class ClockSkewMonitor {
  readonly #deps: Pick<InjectableIoPorts, 'clock' | 'logger'>;
  readonly #ownId: number;
  #current: readonly SkewedMachineClock[] = [];
  /** The last warning about each node whose clock is still wrong, as far as is known. */
  readonly #warned = new Map<number, { readonly offsetMs: number; readonly atMs: number }>();

  constructor(ownId: number, deps: Pick<InjectableIoPorts, 'clock' | 'logger' | 'metrics'>) {
    this.#ownId = ownId;
    this.#deps = deps;
    deps.metrics.measure(
      'relevo_clock_offset_seconds',
      "How far a node's clock is ahead of the time that this node uses; 0 if it is within 10 s",
      () => {
        const offsetsMs = new Map([[ownId, 0]]);
        for (const { nodeId, offsetMs } of this.#current) offsetsMs.set(nodeId, offsetMs);
        return [...offsetsMs].map(([id, ms]) => ({
          labels: { node_id: `${id}` },
          value: ms / 1000,
        }));
      },
    );
  }

  get current(): readonly SkewedMachineClock[] {
    return this.#current;
  }

  /** Compares `readings` with this node's time `originMs`. `isConfirmed` says that a majority has agreed on that. */
  review(readings: readonly ClockReading[], originMs: number, isConfirmed: boolean): void {
    const wrong: SkewedMachineClock[] = [];
    for (const { nodeId, hostOriginMs } of readings) {
      if (!clocksAgree(hostOriginMs, originMs))
        wrong.push(this.#describe(nodeId, Math.round(hostOriginMs - originMs), isConfirmed));
      else if (this.#warned.delete(nodeId))
        this.#deps.logger.info('a clock is right again', { of: nodeId });
    }
    this.#current = wrong.sort((a, b) => a.nodeId - b.nodeId);
    for (const clock of wrong) this.#warn(clock);
  }

  #describe(nodeId: number, offsetMs: number, isConfirmed: boolean): SkewedMachineClock {
    const distance = durationText(Math.abs(offsetMs));
    const offset = `the clock of node ${nodeId} is ${distance} ${offsetMs > 0 ? 'ahead of' : 'behind'}`;
    const problem = isConfirmed
      ? `${offset} the majority's, whose time the cluster uses`
      : `${offset} that of node ${this.#ownId}, and no majority of three or more nodes says which is right, so each uses its own`;
    const machine = isConfirmed ? `node ${nodeId}'s machine` : 'the machine that is wrong';
    const advice = `set the clock of ${machine} with NTP (chrony, systemd-timesyncd); no restart is needed`;
    return { nodeId, offsetMs, problem, advice };
  }

  #warn({ nodeId, offsetMs, problem, advice }: SkewedMachineClock): void {
    const atMs = this.#deps.clock.monotonicMs();
    const last = this.#warned.get(nodeId);
    if (last && clocksAgree(last.offsetMs, offsetMs) && atMs - last.atMs < REMINDER_MS) return;
    this.#warned.set(nodeId, { offsetMs, atMs });
    this.#deps.logger.warn('a clock is wrong', { of: nodeId, offsetMs, problem, do: advice });
  }
}
