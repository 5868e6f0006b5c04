/** Adds up the statistics of many simulation runs. */
import type { SimulationOutcome } from './job.ts';

/** The totals of a set of simulation runs, as the option `--json` writes them. */
export interface SimulationRunsSummary {
  readonly seeds: number;
  readonly failedSeeds: number;
  readonly repeatedSeeds: number;
  readonly acked: number;
  readonly unknown: number;
  readonly failed: number;
  readonly failovers: number;
  readonly failoverMsP50: number;
  readonly failoverMsMax: number;
  readonly wholeMsP50: number;
  readonly wholeMsMax: number;
  readonly elections: number;
  readonly events: number;
  readonly virtualSeconds: number;
  readonly realSeconds: number;
  readonly cpuSeconds: number;
  readonly seedsPerSecond: number;
  readonly virtualPerCpu: number;
  readonly eventsPerCpuSecond: number;
}

export class SimulationRunTotals {
  readonly #sums = {
    seeds: 0,
    failedSeeds: 0,
    repeatedSeeds: 0,
    acked: 0,
    unknown: 0,
    failed: 0,
    elections: 0,
    events: 0,
    virtualSeconds: 0,
    cpuSeconds: 0,
  };
  readonly #failoverMs: number[] = [];
  readonly #wholeMs: number[] = [];

  add({ figures, cpuMs }: SimulationOutcome, wasRepeated: boolean): void {
    const sums = this.#sums;
    sums.seeds++;
    sums.cpuSeconds += cpuMs / 1000;
    if (wasRepeated) sums.repeatedSeeds++;
    if (figures === undefined) {
      sums.failedSeeds++;
      return;
    }
    sums.acked += figures.acknowledged;
    sums.unknown += figures.unknown;
    sums.failed += figures.failed;
    sums.elections += figures.elections;
    sums.events += figures.events;
    sums.virtualSeconds += figures.virtualMs / 1000;
    this.#failoverMs.push(...figures.failoverMs);
    this.#wholeMs.push(...figures.wholeMs);
  }

  /** Returns a progress line, with the number of seeds run so far and the combined speed of all workers. */
  progress(realSeconds: number): string {
    const { seeds, failedSeeds, virtualSeconds } = this.#sums;
    return (
      `${realSeconds.toFixed(0)} s: ${seeds} seeds, ${failedSeeds} failed, ` +
      `${(seeds / realSeconds).toFixed(1)} seeds/s, ${(virtualSeconds / 3600).toFixed(2)} simulated hours, ` +
      `${(virtualSeconds / realSeconds).toFixed(0)} × real time`
    );
  }

  summary(realSeconds: number): SimulationRunsSummary {
    const { seeds, events, virtualSeconds, cpuSeconds } = this.#sums;
    return {
      ...this.#sums,
      failovers: this.#failoverMs.length,
      failoverMsP50: percentile(this.#failoverMs, 0.5),
      failoverMsMax: percentile(this.#failoverMs, 1),
      wholeMsP50: percentile(this.#wholeMs, 0.5),
      wholeMsMax: percentile(this.#wholeMs, 1),
      realSeconds,
      seedsPerSecond: seeds / realSeconds,
      virtualPerCpu: virtualSeconds / Math.max(cpuSeconds, 0.001),
      eventsPerCpuSecond: events / Math.max(cpuSeconds, 0.001),
    };
  }
}

const percentile = (values: readonly number[], share: number): number =>
  values.toSorted((a, b) => a - b)[
    Math.min(values.length - 1, Math.floor(values.length * share))
  ] ?? 0;
