/** Compares two texts by the longest common subsequence of their lines. */

type Line = readonly [mark: ' ' | '+' | '-', text: string];

/** The largest comparison table. A changed section that needs more is shown as replaced in full. */
const CELLS_MAX = 25_000_000;

export function lineDiff(before: readonly string[], after: readonly string[]): Line[] {
  // Ignore trailing commas, so that appending a JSON property does not mark the line above as
  // changed.
  const [a = [], b = []] = [before, after].map((all) => all.map((line) => line.replace(/,$/, '')));
  let [start, endA, endB] = [0, a.length, b.length];
  while (start < Math.min(endA, endB) && a[start] === b[start]) start++;
  const fits = (): boolean => (endA - start) * (endB - start) <= CELLS_MAX;
  // Skip the texts' common last lines only if the diff table would be too large. Skipping them can
  // pair the closing brace of an added object with an old brace, which makes a confusing diff.
  while (!fits() && a[endA - 1] === b[endB - 1]) [endA, endB] = [endA - 1, endB - 1];
  const width = endB - start + 1;
  const table = new Uint16Array(fits() ? (endA - start) * width : 0);
  const cell = (i: number, j: number): number => (i - start) * width + j - start;
  const common = (i: number, j: number): number => table[cell(i, j)] ?? 0;
  for (let i = fits() ? endA - 1 : -1; i >= start; i--)
    for (let j = endB - 1; j >= start; j--)
      table[cell(i, j)] =
        a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
  const lines: Line[] = [];
  for (let i = 0, j = 0; i < endA || j < endB;) {
    if (i < endA && j < endB && a[i] === b[j]) {
      lines.push([' ', after[j++] ?? '']);
      i++;
    } else if (j === endB || (i < endA && common(i + 1, j) >= common(i, j + 1)))
      lines.push(['-', before[i++] ?? '']);
    else lines.push(['+', after[j++] ?? '']);
  }
  return [...lines, ...after.slice(endB).map((text): Line => [' ', text])];
}
