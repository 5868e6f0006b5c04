/** What `--all` runs, and how it shares the time. The list is derived, so that a new scenario or profile is in it. */
import { PROFILES_BY_SCENARIO, SCENARIOS, isScenarioName } from '@relevo/simulation/scenarios';
import type { ScenarioName } from '@relevo/simulation/scenarios';

export interface Variant {
  readonly scenario: ScenarioName;
  readonly profile: string | undefined;
}

/** Without a profile these choose one of their profiles, so that would add nothing. */
const ONLY_PROFILES: ReadonlySet<ScenarioName> = new Set(['drills', 'swarm']);

/** New seeds find most where plans are random, and least in the short script of a drill. */
const WEIGHTS: Readonly<Partial<Record<ScenarioName, number>>> = { swarm: 4, drills: 0.25 };

export const VARIANTS: readonly Variant[] = Object.keys(SCENARIOS)
  .filter(isScenarioName)
  .flatMap((scenario) =>
    [
      ...(ONLY_PROFILES.has(scenario) ? [] : [undefined]),
      ...(PROFILES_BY_SCENARIO[scenario] ?? []),
    ].map((profile) => ({ scenario, profile })),
  );

export const nameOf = ({ scenario, profile }: Variant): string =>
  profile === undefined ? scenario : `${scenario}/${profile}`;

/** The account of one variant. Whoever runs a seed adds its time. */
export interface Share {
  readonly variant: Variant;
  /** How many were started. */
  seeds: number;
  usedMs: number;
}

/**
 * Whose turn it is: the first share that has had no seed, even if the time is over, and then the one that has used
 * least for its weight. Undefined if there is nothing more to run.
 */
export function nextShare(
  shares: readonly Share[],
  limits: { readonly seeds: number; readonly isTimeOver: boolean },
): Share | undefined {
  const unstarted = shares.find(({ seeds }) => seeds === 0);
  if (unstarted !== undefined || limits.isTimeOver) return unstarted;
  const used = ({ variant, usedMs }: Share): number => usedMs / (WEIGHTS[variant.scenario] ?? 1);
  return shares.filter(({ seeds }) => seeds < limits.seeds).sort((a, b) => used(a) - used(b))[0];
}
