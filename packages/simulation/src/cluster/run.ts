/** The world of the scenarios `transactions` and `queues`, and how their runs end. */
import { CoordinatorsService } from '@relevo/rpc/gen/cluster/coordinators';
import type { RunFigures, RunOptions } from '../scenarios/failover.ts';
import { Prng } from '../world/prng.ts';
import type { Faults } from '../faults/aimed-faults.ts';
import { World, printFields } from '../world/world.ts';

const SHOWN_PER_KIND = 2;

export type WorkloadFigures = Pick<RunFigures, 'acknowledged' | 'unknown' | 'failed' | 'coverage'>;

interface StagedRun {
  readonly faults: Faults;
  run(): Promise<void>;
  figures(): WorkloadFigures;
}

export async function stagedRun(
  seed: number | string,
  { onLog }: RunOptions,
  create: (world: World) => StagedRun,
): Promise<RunFigures> {
  const prng = new Prng(seed).split('world');
  const profile = {
    minMs: 0.02,
    meanMs: prng.pick([0.2, 1]),
    tailChance: prng.pick([0.005, 0.05]),
    tailMs: 10,
    // A marker can then overtake the coordinator's answer about the same transaction.
    hiccups: {
      path: CoordinatorsService.calls.path,
      chance: prng.pick([0, 0.3, 0.3, 0.3]),
      maxMs: 50,
    },
    breakChance: 0,
    bytesPerMs: 100_000,
  };
  const world: World = new World({
    seed,
    network: { profile, lanes: prng.pick([1, 4]) },
    onLog: (line) => {
      onLog?.(line);
      const { level, process, event, fields } = line;
      if (level !== 'error' || run.faults.hadBadDisk(process)) return;
      world.fail(new Error(`${process} logged an error: ${event} ${printFields(fields)}`));
    },
  });
  const run: StagedRun = create(world);
  await world.run(() => run.run());
  return {
    ...run.figures(),
    failoverMs: [],
    wholeMs: [],
    elections: 0,
    events: world.trace.events,
    virtualMs: world.nowMs,
    fingerprint: `${world.trace.hash}-${world.prng.recorder.last}`,
  };
}

/** Throws if there are anomalies, with the first ones of each kind. */
export function report(found: Iterable<string>): void {
  const anomalies = [...found];
  if (anomalies.length === 0) return;
  const kinds = new Set(anomalies.map((line) => line.slice(0, line.indexOf(':') + 1)));
  const shown = [...kinds].flatMap((kind) =>
    anomalies.filter((line) => line.startsWith(kind)).slice(0, SHOWN_PER_KIND),
  );
  throw new Error(`${anomalies.length} anomalies:\n  ${shown.join('\n  ')}`);
}
