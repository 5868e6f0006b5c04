/** Measured figures, and the bars that they must meet. */
import Table from 'cli-table3';

/** Names include the scenario and the unit, so the figures of a whole run fit into one flat object. */
export type Figures = Record<string, number>;

/** A number is the highest allowed value. Figures without a bar are only printed. */
export type Bars = Readonly<Record<string, number | { readonly least: number } | undefined>>;

/** Three digits are enough for a table. */
export const rounded = (value: number): string =>
  value >= 1000 || Number.isInteger(value) ? value.toFixed(0) : value.toPrecision(3);

export function median(list: readonly number[]): number {
  const sorted = list.toSorted((a, b) => a - b);
  const middle = [sorted[(sorted.length - 1) >> 1], sorted[sorted.length >> 1]];
  return middle.reduce((sum: number, value = NaN) => sum + value / 2, 0);
}

export function percentile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.ceil(sorted.length * share) - 1)] ?? NaN;
}

/** Empty if the figure has no bar. */
export function judge(value: number, bar: Bars[string]): 'met' | 'missed' | '' {
  if (bar === undefined) return '';
  return (typeof bar === 'number' ? value <= bar : value >= bar.least) ? 'met' : 'missed';
}

/** Prints a table, and returns the figures that miss their bars. `spreads`: the values behind medians. */
export function printFigures(
  title: string,
  figures: Readonly<Figures>,
  bars: Bars,
  spreads?: Readonly<Record<string, readonly number[]>>,
): string[] {
  const columns = spreads === undefined ? ['seen'] : ['median', 'least', 'most'];
  const table = new Table({ head: [title, ...columns, 'bar', ''] });
  const missed: string[] = [];
  for (const [name, value] of Object.entries(figures)) {
    const [bar, spread] = [bars[name], spreads?.[name]];
    const seen = spread === undefined ? [value] : [value, Math.min(...spread), Math.max(...spread)];
    const limit = typeof bar === 'object' ? `≥ ${bar.least}` : bar === undefined ? '' : `≤ ${bar}`;
    const verdict = judge(value, bar);
    if (verdict === 'missed') missed.push(name);
    table.push([name, ...seen.map(rounded), limit, verdict]);
  }
  console.log(table.toString());
  return missed;
}
