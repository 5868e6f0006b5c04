/** The options, result statistics and assertion helpers that all simulation scenarios share. */
import { SimulationWorld } from '../world/simulation-world.ts';
import type {
  LogLine,
  SimulationRunCounters,
  SimulationWorldOptions,
} from '../world/simulation-world.ts';

const SHOWN_PER_KIND = 2;

export interface SimulationRunOptions {
  readonly onLog?: ((line: LogLine) => void) | undefined;
  /** A variant of the scenario, see `PROFILES_BY_SCENARIO`. Default: the scenario chooses. */
  readonly profile?: string | undefined;
}

export interface SimulationRunStats extends Readonly<SimulationRunCounters> {
  readonly events: number;
  readonly virtualMs: number;
  readonly coverage?: Readonly<Record<string, number>>;
  /** A hash of the run's events, plus its last random number. Two runs of one seed must have the same. */
  readonly fingerprint: string;
}

/** Rejects with a SimulationFailure that says what went wrong. */
export type Scenario<Options = SimulationRunOptions> = (
  seed: number | string,
  options?: Options,
) => Promise<SimulationRunStats>;

/** Runs `body` in a new world. */
export async function simulate(
  options: SimulationWorldOptions,
  body: (world: SimulationWorld) => Promise<void>,
): Promise<SimulationRunStats> {
  const world = new SimulationWorld(options);
  await world.run(() => body(world));
  const { tally, coverage, trace, prng, nowMs } = world;
  const fingerprint = `${trace.hash}-${prng.recorder.last}`;
  return { ...tally, coverage, events: trace.events, virtualMs: nowMs, fingerprint };
}

/** Fails the run with this message unless the condition holds. */
export function assertInSimulation(holds: boolean, otherwise: string): void {
  if (!holds) throw new Error(otherwise);
}

/** Throws if `found` has any anomaly. The error message lists the first few of each kind. */
export function failOnAnomalies(found: Iterable<string>): void {
  const anomalies = [...found];
  if (anomalies.length === 0) return;
  const kinds = new Set(anomalies.map((line) => line.slice(0, line.indexOf(':') + 1)));
  const shown = [...kinds].flatMap((kind) =>
    anomalies.filter((line) => line.startsWith(kind)).slice(0, SHOWN_PER_KIND),
  );
  throw new Error(`${anomalies.length} anomalies:\n  ${shown.join('\n  ')}`);
}
