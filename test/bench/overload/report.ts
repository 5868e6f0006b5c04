/** The bars, and the table in Markdown. A median or a rate is that of the worst window. */
import type { Outcome } from './measure.ts';
import { PROTOCOLS, type Protocol, type Row } from './rows.ts';

const SLOWDOWN_MAX = 10;
const SHARE_OF_PEAK_MIN = 0.8;

export interface Result {
  readonly system: string;
  readonly row: Row;
  readonly protocol: Protocol;
  /** A text says why the row could not be measured. */
  readonly outcome: Outcome | string;
}

const COLUMNS: Record<string, (outcome: Outcome, row: Row) => string> = {
  "canary's median, ms": (one) =>
    `${shown(one.baselineMs)} → ${shown(Math.max(...one.mediansMs))} (${shown(slowdownOf(one))}×)`,
  'longest wait, ms': (one) => `${shown(one.baselineLongestMs)} → ${shown(one.longestMs)}`,
  'lost, doubled': ({ lost, doubled }) => `${lost}, ${doubled}`,
  "the load's work": workOf,
  'elections, fencings, lost leases': ({ elections, fencings, lostLeases }) =>
    `${elections}, ${fencings}, ${lostLeases ?? '–'}`,
};
const TITLES = ['load', 'protocol', 'system', ...Object.keys(COLUMNS)];

export const HEAD: string = [TITLES, TITLES.map(() => '---')].map(tableLine).join('\n');

export function lineOf({ system, row, protocol, outcome }: Result): string {
  const cells = Object.values(COLUMNS).map((cell) =>
    typeof outcome === 'string' ? 'failed' : cell(outcome, row),
  );
  return tableLine([row.title, PROTOCOLS[protocol], system, ...cells]);
}

/** The bars of correctness that a row has failed. */
export function faultsOf({ row, outcome }: Result): string[] {
  if (typeof outcome === 'string') return [outcome];
  const faults = (
    [
      'elections',
      'fencings',
      'lostLeases',
      'degradations',
      'lost',
      'doubled',
      'unanswered',
    ] as const
  )
    .filter((name) => (outcome[name] ?? 0) !== 0)
    .map((name) => `${name} is ${outcome[name]}`);
  const workMin = (row.workPerMinuteMin * outcome.seconds) / 60;
  if (outcome.work < workMin)
    faults.push(`the load did ${shown(outcome.work)} ${row.unit}, but must do ${shown(workMin)}`);
  return faults;
}

/** The bars of speed that a row has missed. */
export function missesOf({ outcome }: Result): string[] {
  if (typeof outcome === 'string') return [];
  const { peakPerS = 0, workPerS, mediansMs } = outcome;
  const misses = [];
  if (slowdownOf(outcome) > SLOWDOWN_MAX)
    misses.push(
      `a median is above ${SLOWDOWN_MAX} times the baseline: ${mediansMs.map(shown).join(' / ')} ms`,
    );
  if (Math.min(...workPerS) < SHARE_OF_PEAK_MIN * peakPerS)
    misses.push(
      `a rate is below ${SHARE_OF_PEAK_MIN} of the peak of ${shown(peakPerS)}: ${workPerS.map(shown).join(' / ')}`,
    );
  return misses;
}

const slowdownOf = ({ mediansMs, baselineMs }: Outcome): number =>
  Math.max(...mediansMs) / baselineMs;

function workOf(
  { work, workPerS, peakPerS, longestRoundS, errors }: Outcome,
  { unit }: Row,
): string {
  const perS = Math.min(...workPerS);
  const failed = Object.values(errors).reduce((sum, count) => sum + count, 0);
  return [
    peakPerS === undefined
      ? `${shown(work)} ${unit}`
      : `${shown(perS)} ${unit}/s, ${(perS / peakPerS).toFixed(2)} of the peak`,
    ...(longestRoundS === undefined ? [] : [`up to ${shown(longestRoundS)} s a round`]),
    ...(failed === 0 ? [] : [`${shown(failed)} errors`]),
  ].join(', ');
}

const shown = (value: number): string =>
  value.toLocaleString('en', { maximumFractionDigits: value < 20 ? 1 : 0 });

function tableLine(cells: readonly string[]): string {
  return `| ${cells.join(' | ')} |`;
}
