/** Measures systems in turn, and compares Relevo's figures with those of the others. */
import Table from 'cli-table3';
import { median, rounded, type Figures } from '../lib/figures.ts';
import { writeJson, useOwnTmpdir } from '../lib/command.ts';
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
  /** The median of the rounds' ratios. */
  readonly ratio: number;
  readonly bar: string;
  readonly isMet: boolean;
}

interface Options {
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
 */
export async function compared(
  { json, strict, quick }: Options,
  measure: (comparison: Comparison) => Promise<boolean>,
): Promise<boolean> {
  useOwnTmpdir('peers');
  const comparison = new Comparison(quick);
  const isComplete = await measure(comparison).catch((error: unknown) => {
    // The rounds before it are still worth printing.
    console.error(error);
    return false;
  });
  const lines = comparison.lines();
  if (lines.length > 0) console.log(tableOf(lines));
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

  lines(): Line[] {
    const all = [...this.#rounds];
    const roundsOf = (row?: string): Round[] | undefined =>
      all.find(([{ name }]) => name === row)?.[1];
    return all.flatMap(([row, rounds]) =>
      row.bars
        .map((bar) =>
          this.#isQuick && !(bar.against in row.runs) ? { ...bar, ratio: undefined } : bar,
        )
        .map((bar) => lineOf(row, bar, rounds, roundsOf(bar.otherRow))),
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

function lineOf(row: Row, bar: Bar, rounds: readonly Round[], otherRounds = rounds): Line {
  const { system: judged, figure, otherFigure = figure, ratio: limit } = bar;
  const name = judged === undefined ? row.name : `${row.name} (${judged})`;
  const relevo = rounds.map((seen) => at(seen[judged ?? 'Relevo'] ?? {}, figure));
  const other = otherRounds
    .map((seen) => seen[bar.against] ?? {})
    .filter((figures) => limit !== undefined || otherFigure in figures)
    .map((figures) => at(figures, otherFigure));
  const ratio = median(relevo.map((value, round) => value / (other[round] ?? NaN)));
  const against = bar.otherRow ?? bar.otherFigure ?? bar.against;
  const line = { row: name, figure, against, relevo, other, ratio };
  if (limit === undefined) return { ...line, bar: '', isMet: true };
  return bar.isMost === true
    ? { ...line, bar: `≤ ${limit}`, isMet: ratio <= limit }
    : { ...line, bar: `≥ ${limit}`, isMet: ratio >= limit };
}

function tableOf(lines: readonly Line[]): string {
  const table = new Table({
    head: ['median (least–most)', 'Relevo', 'other', '', 'ratio', 'bar', ''],
  });
  const spread = (list: readonly number[]): string =>
    `${rounded(median(list))} (${rounded(Math.min(...list))}–${rounded(Math.max(...list))})`;
  for (const { row, figure, against, relevo, other, ratio, bar, isMet } of lines) {
    const verdict = isMet ? 'met' : 'missed';
    table.push([
      `${row} ${figure}`,
      spread(relevo),
      ...(other.length === 0 ? ['', '', ''] : [spread(other), against, ratio.toFixed(2)]),
      bar,
      bar === '' ? '' : verdict,
    ]);
  }
  return table.toString();
}
