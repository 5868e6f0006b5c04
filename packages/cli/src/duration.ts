/** Durations in options, as ms. */
import { usageError } from './exit-codes.ts';

const UNITS_MS: readonly (readonly [name: string, ms: number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
];

/** `90s`, `15m`, `2h`, `1d`, or ISO 8601 as Kafka's tool takes it: `P1DT2H`. */
export function parseDuration(text: string, option: string): number {
  const short = /^(\d+)([smhd])$/.exec(text);
  const iso = /^P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?$/.exec(text);
  const amounts =
    short === null ? iso?.slice(1) : UNITS_MS.map(([name]) => (name === short[2] ? short[1] : '0'));
  if (amounts === undefined || amounts.every((amount) => amount === undefined)) {
    throw usageError(`${option} ${text}: use 90s, 15m, 2h, 1d or PT2H`);
  }
  return UNITS_MS.reduce((sum, [, ms], at) => sum + Number(amounts[at] ?? 0) * ms, 0);
}
