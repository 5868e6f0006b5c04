/** Relevo's Avro beside the Java library, on generated schemas. `AVRO_PAIRS` sets their number. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { avro } from '@relevo/schema/avro/typed';
import { parseSchema } from '@relevo/schema/formats';
import { firstSeed } from '../../lib/history-seeds.ts';
import { installed, librariesOf } from '../install.ts';
import { pairOf } from './pairs.ts';

interface Answer {
  readonly backward: boolean;
  readonly forward: boolean;
  readonly canonical: string;
  /** `plainHex` has no blocks with sizes. `error` says why Java could not resolve the value. */
  readonly samples: {
    hex: string;
    plainHex: string;
    value: unknown;
    resolved?: unknown;
    error?: string;
  }[];
}

const PAIRS = Number(process.env['AVRO_PAIRS'] ?? 500);
const found = installed('Avro oracle', librariesOf('avro-oracle.xml'));
if ('missing' in found)
  console.log(`SKIPPED: nothing was compared with Avro for Java: ${found.missing}`);

const parse = (text: string) => parseSchema('AVRO', { text, imports: [] }, { strict: true });
const payload = (hex: string) => ({ bytes: Uint8Array.from(Buffer.from(hex, 'hex')), message: [] });

function revive(_key: string, value: unknown): unknown {
  const [tag, text = ''] = typeof value === 'string' ? value.split(' ') : [];
  if (tag === '#bigint') return BigInt(text);
  if (tag === '#number') return Number(text);
  if (tag === '#date') return new Date(Number(text));
  return tag === '#bytes' ? payload(text).bytes : value;
}

describe.skipIf('missing' in found)("beside Avro's Java library", () => {
  let cases: (Answer & ReturnType<typeof pairOf>)[];

  beforeAll(() => {
    if ('missing' in found) return;
    const pairs = [];
    for (let seed = firstSeed(0); pairs.length < PAIRS; seed++) {
      const pair = pairOf(seed);
      if (pair.reader !== pair.writer) pairs.push(pair);
    }
    const [java, ...args] = found.command;
    const source = join(import.meta.dirname, '../programs/AvroOracle.java');
    const options = {
      input: JSON.stringify(pairs),
      encoding: 'utf8',
      maxBuffer: 2 ** 28,
      timeout: 100_000,
    } as const;
    const answers = JSON.parse(execFileSync(java, [...args, source], options), revive);
    cases = pairs.map((pair, index) => ({ ...pair, ...answers[index] }));
  });

  test('the verdicts are the same in both directions', () => {
    for (const { seed, backward, forward, ...texts } of cases) {
      const [reader, writer] = [parse(texts.reader), parse(texts.writer)];
      expect(reader.incompatibilities(writer).length === 0, `seed ${seed}`).toBe(backward);
      expect(writer.incompatibilities(reader).length === 0, `seed ${seed}`).toBe(forward);
    }
    const compatible = cases.filter((each) => each.backward).length;
    console.log(`${compatible} of ${PAIRS} pairs are backward compatible`);
    expect(Math.min(compatible, PAIRS - compatible)).toBeGreaterThan(PAIRS / 5);
  });

  test('the canonical texts are the same', () => {
    for (const { reader, canonical } of cases) {
      expect(parse(reader).canonical).toBe(canonical);
      expect(parse(canonical).canonical).toBe(canonical);
    }
  });

  test("Java's payloads pass, have the same values, and come back from JSON with the same bytes", () => {
    for (const { seed, writer, samples } of cases) {
      const [schema, typed] = [parse(writer), avro(writer)];
      const read = typed.reader({ text: writer, imports: [] });
      for (const { hex, plainHex, value } of samples) {
        expect(schema.check(payload(hex)), `seed ${seed}`).toBeUndefined();
        expect(read(payload(hex)), `seed ${seed}`).toEqual(value);
        for (const { bytes } of [
          typed.encode(read(payload(hex))),
          schema.fromJson(schema.toJson(payload(hex))),
        ])
          expect(Buffer.from(bytes).toString('hex'), `seed ${seed}`).toBe(plainHex);
      }
    }
  });

  test('they are refused if they are cut or have a further byte', () => {
    for (const { seed, writer, samples } of cases) {
      const schema = parse(writer);
      const { bytes } = payload(`${samples[seed % 2]?.hex}00`);
      const accepted = Array.from({ length: bytes.length + 1 }, (_, length) => length).filter(
        (length) => !schema.check({ bytes: bytes.subarray(0, length), message: [] }),
      );
      expect(accepted, `seed ${seed}`).toEqual([bytes.length - 1]);
    }
  });

  test("they resolve to the same values of the reader's schema", () => {
    const counts = { compared: 0, javaFailed: 0, logicalTypeChanged: 0, aliasIgnored: 0 };
    for (const { seed, reader, writer, samples } of cases.filter((each) => each.backward)) {
      // Here Java gives a false value, where Relevo converts or refuses.
      if (
        parse(reader)
          .warnings(parse(writer))
          .some(({ message }) => /another meaning|decimal/.test(message))
      ) {
        counts.logicalTypeChanged += samples.length;
        continue;
      }
      // Java ignores the aliases of a record's fields if its namespace has changed, and loses their values.
      const differIn = (part: RegExp) => String(reader.match(part)) !== String(writer.match(part));
      if (differIn(/"namespace":"[^"]*"|"name":"[^"]*\./g) && differIn(/"name":"[a-z]2"/g)) {
        counts.aliasIgnored += samples.length;
        continue;
      }
      const read = avro(reader).reader({ text: writer, imports: [] });
      for (const { hex, resolved, error } of samples) {
        const value = read(payload(hex));
        if (error === undefined) expect(value, `seed ${seed}`).toEqual(resolved);
        counts[error === undefined ? 'compared' : 'javaFailed']++;
      }
    }
    console.log(counts);
    expect(counts.compared).toBeGreaterThan(PAIRS / 2);
  });
});
