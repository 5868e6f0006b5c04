/**
 * `npm run bench -- chart FILE` draws docs/reference/figures.svg from what `npm run bench -- peers --headline --json FILE` has written.
 * `--quick` in place of FILE draws made-up figures, and writes nothing.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../lib/paths.ts';

const RATE = 'recordsPerS';
const ROWS = {
  'java-defaults': "1 KiB, the producer's defaults",
  'java-followed': 'the same, with a consumer',
  'java-300-partitions': '200 B, 300 partitions',
  'java-1k': '1 KiB, batches of 64 KiB',
  'java-100b': '100 B, batches of 64 KiB',
  'java-consume': 'consume',
  'java-four-groups': 'consume, four groups',
};
const SERIES = [
  {
    title: 'as shipped: only Relevo syncs',
    suffix: '',
    against: 'Kafka',
    colour: '#0072b2',
  },
  { title: 'both sync', suffix: '', against: 'Kafka with fsync', colour: '#e69f00' },
  { title: 'neither syncs', suffix: ' (Relevo without fsync)', against: 'Kafka', colour: '#999' },
];
const [WIDTH, LEFT, TOP, BARS_WIDTH, STEP] = [720, 210, 64, 460, 16];

interface Line {
  readonly row: string;
  readonly figure: string;
  readonly against: string;
  readonly ratio: number;
}

const text = (x: number, y: number, words: string): string =>
  `<text x="${x}" y="${y + 11}">${words}</text>`;
const box = (x: number, y: number, width: number, colour: string): string =>
  `<rect x="${x}" y="${y}" width="${width}" height="13" fill="${colour}"/>`;

export async function run(): Promise<boolean> {
  const file = process.argv[2];
  if (file === undefined) throw new Error('usage: npm run bench -- chart FILE');
  if (file === '--quick') {
    const lines = Object.keys(ROWS).flatMap((name) =>
      SERIES.map(({ suffix, against }) => ({
        row: name + suffix,
        figure: RATE,
        against,
        ratio: 1.25,
      })),
    );
    return svgOf(lines).match(/>1\.25</g)?.length === lines.length;
  }
  writeFileSync(
    join(ROOT, 'docs/reference/figures.svg'),
    svgOf(JSON.parse(readFileSync(file, 'utf8'))),
  );
  return true;
}

function svgOf(lines: readonly Line[]): string {
  const rates = lines.filter(({ figure, ratio }) => figure === RATE && ratio > 0);
  const groups = Object.entries(ROWS).map(([name, title]) => {
    const bars = SERIES.flatMap(({ suffix, against, colour }) =>
      rates
        .filter((line) => line.row === name + suffix && line.against === against)
        .map(({ ratio }) => ({ ratio, colour })),
    );
    if (bars.length === 0) throw new Error(`the row ${name} is missing: run all of bench:kafka`);
    return { title, bars };
  });
  const unit = Math.floor(
    BARS_WIDTH / Math.max(1, ...groups.flatMap(({ bars }) => bars.map(({ ratio }) => ratio))),
  );
  const parts = [text(12, 10, "Relevo's rate ÷ Kafka's. Beyond the line, Relevo is faster.")];
  for (const [at, { title, colour }] of SERIES.entries())
    parts.push(box(12 + 240 * at, 34, 13, colour), text(31 + 240 * at, 34, title));
  let y = TOP;
  for (const { title, bars } of groups) {
    parts.push(text(12, y, title));
    for (const { ratio, colour } of bars) {
      const width = Math.round(ratio * unit);
      parts.push(
        box(LEFT, y, width, colour),
        text(LEFT + Math.max(width, unit) + 6, y, ratio.toFixed(2)),
      );
      y += STEP;
    }
    y += STEP / 2;
  }
  const svg = [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${y}" font-family="sans-serif" font-size="12">`,
    '<rect width="100%" height="100%" fill="#fff"/>',
    ...parts,
    `<path d="M${LEFT + unit} ${TOP - 4}V${y - 6}" stroke="#000"/>`,
    '</svg>\n',
  ];
  return svg.join('\n');
}
