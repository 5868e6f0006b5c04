/**
 * The seeds of tests with random histories. They are fixed, so that only a change can make a test fail, unless
 * `RELEVO_FIRST_HISTORY` names another first seed.
 */

/** Other seeds may miss a case by chance, so only the fixed ones are asked whether they have covered enough. */
export const HAS_FIXED_SEEDS: boolean = process.env['RELEVO_FIRST_HISTORY'] === undefined;

export const firstSeed = (fixed = 1): number =>
  HAS_FIXED_SEEDS ? fixed : setting('RELEVO_FIRST_HISTORY', fixed);

/** `RELEVO_HISTORIES` seeds, from the first on. */
export function historySeeds(defaultCount: number, fixedFirst = 1): number[] {
  const count = setting('RELEVO_HISTORIES', defaultCount);
  const first = firstSeed(fixedFirst);
  return Array.from({ length: count }, (_, index) => first + index);
}

function setting(name: string, fallback: number): number {
  const value = Number(process.env[name] ?? fallback);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new Error(`${name} must be a whole number above 0`);
}
