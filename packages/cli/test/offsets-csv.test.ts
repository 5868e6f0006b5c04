/** The CSV files of `group export` and `group import`. */
import { parse } from 'csv-parse/sync';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { decodeTextFile } from '@relevo/base/text-files';
import { csvLine, parseOffsetsCsv } from '#compiled/group/offsets-csv';

const awkward = fc.constantFrom(...Array.from('\'"=+-@,;|# \t\r\n\0\\\uFEFF\u00A0＝a1'));
const unit = fc.oneof(awkward, fc.string({ unit: 'binary', minLength: 1, maxLength: 1 }));
const rows = (group: fc.Arbitrary<string>) =>
  fc.uniqueArray(
    fc.record({
      group,
      topic: fc.constantFrom('orders', '-A1', 'topic', '7'),
      partition: fc.nat(),
      offset: fc.maxSafeNat(),
    }),
    { selector: ({ partition }) => partition, maxLength: 4 },
  );
const id = fc.string({ unit: fc.oneof(awkward, unit), minLength: 1 });
const imported = (text: string): unknown =>
  parseOffsetsCsv(decodeTextFile(Buffer.from(text), { allowsNul: true }));

test('every id survives export and import, and no cell is a formula', async () => {
  await fc.assert(
    fc.property(rows(id), (offsets) => {
      const text = offsets
        .map(
          ({ group, topic, partition, offset }) =>
            `${csvLine([group, topic, partition, offset])}\n`,
        )
        .join('');
      expect(imported(text)).toEqual(offsets);
      for (const cell of parse(text).flat()) expect(cell).not.toMatch(/^(\s*[=+\-@]|[\t\r])/);
    }),
    { numRuns: 300 },
  );
});

test.each([
  ['earlier versions', /[",\r\n]/],
  ["Kafka's tool", /[\0-,]/],
])('what %s exported is imported', async (_, needsQuotes) => {
  const quoted = (text: string): string =>
    needsQuotes.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  // Spaces around a cell without quotes have never counted.
  const trimmed = id.filter((group) => group === group.trim());
  await fc.assert(
    fc.property(rows(trimmed), (offsets) => {
      const lines = offsets.map(
        ({ group, topic, partition, offset }) =>
          `${quoted(group)},${topic},${partition},${offset}\n`,
      );
      expect(imported(lines.join(''))).toEqual(offsets);
    }),
  );
});

test.each([
  '\uFEFF"billing","orders","0","1200"\r\n',
  'billing, orders, 0, 1200\r\r',
  'sep=;\nbilling;orders;0E+00;1.200E+03',
  'billing;orders;0;1200;;\n;;;;;\n',
  'billing\torders\t0\t1200.0\n',
  '# before the upgrade\nbilling,orders,0,1200',
  'sep=;\nOffsets in May;;;\n\nGROUP;TOPIC;PARTITION;OFFSET\nbilling;orders;0;1200\n',
  'Current Offset,Partition,Topic,Group ID,Lag\n1200,0,orders,billing,5\n',
])('%j is read like a clean file', (text) => {
  expect(imported(text)).toEqual([
    { group: 'billing', topic: 'orders', partition: 0, offset: 1200 },
  ]);
});

test.each([
  ...['orders,3', 'orders,x,7', 'orders,3,-1', ',3,7', 'topic,partition,offset'].map((line) => [
    line,
    /^line 2 is not TOPIC,PARTITION,OFFSET/,
  ]),
  ['orders,1,1.200', /^line 2 .*1.200 is ambiguous/],
  ['orders,1,1.23457E+11', /^line 2 .*may have rounded/],
  ['orders,0,2', /^line 2 gives a second offset/],
  ['"orders,1,2', /not valid CSV.*line 2/],
] as [string, RegExp][])('the line %s is refused', (line, message) => {
  expect(() => parseOffsetsCsv(`orders,0,1\n${line}`)).toThrow(message);
});

test('a name in an unknown encoding is refused', () => {
  const bytes = Buffer.from('a,orders,0,1\ncafé,orders,0,1\n', 'latin1');
  expect(() => decodeTextFile(bytes)).toThrow('line 2 is not UTF-8 text');
});
