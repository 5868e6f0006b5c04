/** Delta debugging: removes parts of a failing plan for as long as the same checker fails. */

export interface ShrinkResult<Plan> {
  readonly plan: Plan;
  readonly runs: number;
  /** False if the search used up its runs while there were still smaller plans to try. */
  readonly isMinimal: boolean;
}

const RUNS_MAX = 300;

export async function shrinkPlan<Plan>(
  failing: Plan,
  smaller: (plan: Plan) => Plan[],
  stillFails: (plan: Plan) => Promise<boolean>,
  runsMax: number = RUNS_MAX,
): Promise<ShrinkResult<Plan>> {
  const tried = new Set<string>();
  let plan = failing;
  let candidates = smaller(plan);
  for (let next = candidates.shift(); next !== undefined; next = candidates.shift()) {
    const key = JSON.stringify(next);
    if (tried.has(key)) continue;
    if (tried.size >= runsMax) return { plan, runs: tried.size, isMinimal: false };
    tried.add(key);
    if (!(await stillFails(next))) continue;
    plan = next;
    candidates = smaller(plan);
  }
  return { plan, runs: tried.size, isMinimal: true };
}

/** Returns shorter variants of a list: empty, without one half, without one quarter, and so on to one item. */
export function shrinkCandidatesForList<Item>(items: readonly Item[], lengthMin = 0): Item[][] {
  const lists: Item[][] = [];
  for (let size = items.length; size >= 1; size = Math.floor(size / 2)) {
    for (let at = 0; at < items.length; at += size) lists.push(items.toSpliced(at, size));
  }
  return lists.filter((list) => list.length >= lengthMin);
}

/** Returns the numbers from 1 to `count - 1`. */
export const shrinkCandidatesForCount = (count: number): number[] =>
  Array.from({ length: count - 1 }, (_, at) => at + 1);

/** Returns the kind of a failure: its message's prefix, such as `P6`, or its first sentence with numbers masked. */
export function simulationFailureSignatureOf(message: string): string {
  const [line = ''] = message.replace(/^seed .*? ms: (\d+ anomalies:\s+)?/, '').split('\n');
  const name = /^(?:[A-Z]\d|[a-z-]+|[A-Z]\d [a-z-]+)(?=:)/.exec(line)?.[0];
  return name ?? line.replace(/(\. | \{).*/, '').replaceAll(/-?\d+/g, 'N');
}
