/** Measures systems in turn, and compares Relevo's figures with those of the others. */
import Table from 'cli-table3';
import { median, rounded, type Figures } from '../lib/figures.ts';
import { countOf, writeJson, useOwnTmpdir } from '../lib/command.ts';
import { pause } from '../lib/wait.ts';
import { at, output } from './programs.ts';

/** `share`: the part of the whole load to use. */
export type Run = (share: number) => Promise<Figures>;

export interface Bar {
  /** The system that is judged. Default: "Relevo". */
  readonly system?: string;
  /** The other system. */
  readonly against: string;
  readonly figure: string;
  /** The figure of the other system that is compared. Default: `figure`. */
  readonly otherFigure?: string;
  /** The row that has the other figure. Default: the same. */
  readonly otherRow?: string;
  /** The limit for Relevo's figure divided by the other one. Default: the figures are only shown. */
  readonly ratio?: number | undefined;
  readonly isMost?: boolean;
}

export interface Row {
  readonly name: string;
  readonly bars: readonly Bar[];
  /** What each system does in a round, by its name. One is "Relevo". */
  readonly runs: Readonly<Record<string, Run>>;
  /** The runs leave nothing for the disk to do, so there is no pause between them. */
  readonly isReadOnly?: boolean;
  /** The runs delete nothing, so a sync of the disk between them is enough. */
  readonly keepsTopics?: boolean;
}

/** The figures of each system. */
type Round = Readonly<Record<string, Figures>>;

interface Line {
  readonly row: string;
  readonly figure: string;
  readonly against: string;
  /** One value per round. */
  readonly relevo: readonly number[];
  readonly other: readonly number[];
  /** For each set of clusters, the median of its rounds' ratios. */
  readonly ratios: readonly number[];
  /** The median of `ratios`. */
  readonly ratio: number;
  readonly bar: string;
  /** How many times better than its bar the ratio is. It is below 1 if the bar is missed. */
  readonly margin?: number;
  readonly isMet: boolean;
}

/** What one set of clusters has shown for one bar. */
interface Result extends Pick<Line, 'row' | 'figure' | 'against' | 'relevo' | 'other' | 'ratio'> {
  readonly bar: Bar;
}

interface Options {
  /** The text of `--clusters N`. Default: 1. */
  readonly clusters?: string | undefined;
  readonly json?: string | undefined;
  readonly strict: boolean;
  readonly quick: boolean;
}

const WARM_UP_SHARE = 0.3;
/** Kafka deletes the files of deleted topics within this time. */
const SETTLE_MS = 2000;

export const atLeast = (ratio: number, figure: string, against: string): Bar => ({
  against,
  figure,
  ratio,
  isMost: false,
});

export const atMost = (ratio: number, figure: string, against: string): Bar => ({
  against,
  figure,
  ratio,
  isMost: true,
});

/** A line without a limit. The other system may lack the figure. */
export const shown = (figure: string, against: string): Bar => ({ against, figure });

/**
 * Runs `measure` and prints the comparison. Returns whether it has passed: `measure` returns true,
 * and with `strict` all bars are met.
 *
 * Two equal clusters can differ by more than the rounds on one of them do. So `clusters` repeats `measure`,
 * which must then start its own clusters and end them.
 */
export async function compared(
  { clusters = '1', json, strict, quick }: Options,
  measure: (comparison: Comparison) => Promise<boolean>,
): Promise<boolean> {
  const repeats = countOf('clusters', clusters, 100);
  useOwnTmpdir('peers');
  const results: Result[][] = [];
  let isComplete = true;
  while (isComplete && results.length < repeats) {
    if (repeats > 1) console.log(`fresh clusters, ${results.length + 1} of ${repeats}`);
    const comparison = new Comparison(quick);
    isComplete = await measure(comparison).catch((error: unknown) => {
      // The rounds before it are still worth printing.
      console.error(error);
      return false;
    });
    results.push(comparison.results());
  }
  // Each repeat has the same results in the same order, but one that has failed may lack the last ones.
  const lines = results[0].map((_, index) => lineOf(results.flatMap((own) => own[index] ?? [])));
  if (lines.length > 0) console.log([tableOf(lines), ...extremesOf(lines)].join('\n'));
  writeJson(json, lines);
  return isComplete && (!strict || lines.every(({ isMet }) => isMet));
}

export class Comparison {
  readonly #rounds = new Map<Row, Round[]>();
  readonly #isQuick: boolean;

  /** A quick comparison has no warm-ups and no pauses, and may lack the other system of a bar. */
  constructor(isQuick: boolean) {
    this.#isQuick = isQuick;
  }

  /** The order changes from round to round, because a run may affect the next one. */
  async measure(
    rows: readonly Row[],
    options: { readonly rounds: number; readonly warmUps: number },
  ): Promise<void> {
    for (let round = this.#isQuick ? 1 : 1 - options.warmUps; round <= options.rounds; round++) {
      const isWarmUp = round < 1;
      for (const row of rows) {
        const seen: Record<string, Figures> = {};
        const runs = Object.entries(row.runs);
        for (const [system, run] of round % 2 === 0 ? runs.toReversed() : runs) {
          if (row.isReadOnly !== true && !this.#isQuick)
            await settle(row.keepsTopics === true ? 0 : SETTLE_MS);
          seen[system] = await run(isWarmUp ? WARM_UP_SHARE : 1);
          const title = isWarmUp ? 'warm-up' : `round ${round} of ${options.rounds}`;
          print(title, row, { [system]: seen[system] });
        }
        if (!isWarmUp) this.#add(row, seen);
      }
    }
  }

  #add(row: Row, seen: Round): void {
    this.#rounds.set(row, [...(this.#rounds.get(row) ?? []), seen]);
  }

  results(): Result[] {
    const all = [...this.#rounds];
    const roundsOf = (row?: string): Round[] | undefined =>
      all.find(([{ name }]) => name === row)?.[1];
    return all.flatMap(([row, rounds]) =>
      row.bars
        .map((bar) =>
          this.#isQuick && !(bar.against in row.runs) ? { ...bar, ratio: undefined } : bar,
        )
        .map((bar) => resultOf(row, bar, rounds, roundsOf(bar.otherRow))),
    );
  }
}

/** What one system wrote or deleted must not cost the next one time. */
async function settle(pauseMs: number): Promise<void> {
  await pause(pauseMs);
  await output('sync', []);
}

function print(title: string, row: Row, seen: Round): void {
  for (const [system, figures] of Object.entries(seen)) {
    const list = Object.entries(figures).map(([name, value]) => `${name} ${rounded(value)}`);
    console.log(`${title}: ${row.name}, ${system}: ${list.join(', ')}`);
  }
}

function resultOf(row: Row, bar: Bar, rounds: readonly Round[], otherRounds = rounds): Result {
  const { system: judged, figure, otherFigure = figure, ratio: limit } = bar;
  const name = judged === undefined ? row.name : `${row.name} (${judged})`;
  const relevo = rounds.map((seen) => at(seen[judged ?? 'Relevo'] ?? {}, figure));
  const other = otherRounds
    .map((seen) => seen[bar.against] ?? {})
    .filter((figures) => limit !== undefined || otherFigure in figures)
    .map((figures) => at(figures, otherFigure));
  const ratio = median(relevo.map((value, round) => value / (other[round] ?? NaN)));
  const against = bar.otherRow ?? bar.otherFigure ?? bar.against;
  return { row: name, figure, against, relevo, other, ratio, bar };
}

/** Joins what each set of clusters has shown for the same bar. */
function lineOf(results: readonly Result[]): Line {
  const [{ row, figure, against, bar }] = results;
  const ratios = results.map(({ ratio }) => ratio);
  const line = {
    row,
    figure,
    against,
    relevo: results.flatMap(({ relevo }) => relevo),
    other: results.flatMap(({ other }) => other),
    ratios,
    ratio: median(ratios),
  };
  if (bar.ratio === undefined) return { ...line, bar: '', isMet: true };
  const [sign, margin] =
    bar.isMost === true ? ['≤', bar.ratio / line.ratio] : ['≥', line.ratio / bar.ratio];
  return { ...line, bar: `${sign} ${bar.ratio}`, margin, isMet: margin >= 1 };
}

const rangeOf = (ratios: readonly number[]): string =>
  `${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)}`;

function tableOf(lines: readonly Line[]): string {
  const ratioHead = lines[0].ratios.length > 1 ? 'ratio (by cluster)' : 'ratio';
  const table = new Table({
    head: ['median (least–most)', 'Relevo', 'other', '', ratioHead, 'bar', ''],
  });
  const spread = (list: readonly number[]): string =>
    `${rounded(median(list))} (${rounded(Math.min(...list))}–${rounded(Math.max(...list))})`;
  for (const { row, figure, against, relevo, other, ratios, ratio, bar, isMet } of lines) {
    const verdict = isMet ? 'met' : 'missed';
    const ratioText = ratio.toFixed(2) + (ratios.length > 1 ? ` (${rangeOf(ratios)})` : '');
    table.push([
      `${row} ${figure}`,
      spread(relevo),
      ...(other.length === 0 ? ['', '', ''] : [spread(other), against, ratioText]),
      bar,
      bar === '' ? '' : verdict,
    ]);
  }
  return table.toString();
}

/** Names the line that does worst by its bar against each other system, and the one whose clusters differ most. */
function extremesOf(lines: readonly Line[]): string[] {
  const barred = lines
    .filter(({ margin }) => margin !== undefined)
    .toSorted((a, b) => Number(a.margin) - Number(b.margin));
  const worst = barred
    .filter((line) => line === barred.find(({ against }) => against === line.against))
    .map(
      ({ row, figure, against, ratio, bar }) =>
        `worst row against ${against}: ${row} ${figure}, ${ratio.toFixed(2)} (bar ${bar})`,
    );
  const widthOf = ({ ratios }: Line): number => Math.max(...ratios) / Math.min(...ratios);
  const widest = lines
    .filter((line) => widthOf(line) > 1)
    .toSorted((a, b) => widthOf(b) - widthOf(a))
    .slice(0, 1)
    .map(
      ({ row, figure, against, ratios }) =>
        `widest spread between clusters: ${row} ${figure} against ${against}, ${rangeOf(ratios)}`,
    );
  return [...worst, ...widest];
}
