/**
 * The schema of Kafka's messages agrees with the definitions in Kafka's own libraries, and the examples with its
 * encoders. For a newer Kafka, set KAFKA_VERSION: the failures say what has changed.
 */
import { readFileSync } from 'node:fs';
import { beforeAll, expect, test, type TestContext } from 'vitest';
import {
  readSchema,
  versionsWithin,
  parseVersions,
} from '../../../packages/kafka-protocol/schema.ts';
import type { SchemaField, SchemaMessage } from '../../../packages/kafka-protocol/schema.ts';
import { isOwnField } from '../../../packages/kafka-protocol/test/examples.ts';
import { ENCODED, encodedByKafka } from '../../../packages/kafka-protocol/test/java/encode.ts';
import { runJava } from '../../../packages/kafka-protocol/test/java/run-java.ts';
import { kafkaClassPath } from '../../bench/kafka.ts';

type Value = string | number;

/** The schema and the recorded examples are those of this release. */
const SCHEMA_RELEASE = '4.4.0';

let classPath = '';
let whyNot = '';

beforeAll(() => {
  try {
    classPath = kafkaClassPath('kafka', SCHEMA_RELEASE);
  } catch (error) {
    whyNot = String(error);
  }
});

function needsKafka(context: TestContext): void {
  if (whyNot === '') return;
  console.warn(`SKIPPED: Kafka's libraries are missing: ${whyNot}`);
  context.skip();
}

test('every message has the versions and fields of Kafka', (context) => {
  needsKafka(context);
  const ours = readSchema().filter(({ apiKey = 0 }) => apiKey < 10_000);
  const names = ours.map(({ name }) => name);
  const theirs = runJava(classPath, 'Definitions.java', names).map(
    (line) => JSON.parse(line) as SchemaMessage | null,
  );
  const differences = ours.flatMap((message, at) => {
    const known = theirs[at];
    return known ? differencesOf(message, known) : [`${message.name}: Kafka has no such message`];
  });
  expect(differences).toEqual([]);
});

test('the examples are what Kafka encodes', (context) => {
  needsKafka(context);
  expect(encodedByKafka(classPath) === readFileSync(ENCODED, 'utf8')).toBe(true);
});

function differencesOf(ours: SchemaMessage, theirs: SchemaMessage): string[] {
  const found: string[] = [];
  const compare = (where: string, what: string, our?: Value, their?: Value): void => {
    if (`${our}` !== `${their}`) found.push(`${where}: ${what} is ${our}, in Kafka ${their}`);
  };
  compare(ours.name, 'validVersions', ours.validVersions, theirs.validVersions);
  compare(ours.name, 'flexibleVersions', ours.flexibleVersions, theirs.flexibleVersions);
  const versions = parseVersions(ours.validVersions) ?? [0, 0];
  const structOf = (message: SchemaMessage, field: SchemaField): readonly SchemaField[] =>
    field.fields ??
    message.commonStructs?.find(({ name }) => field.type.endsWith(name))?.fields ??
    [];
  const fields = (
    where: string,
    our: readonly SchemaField[],
    their: readonly SchemaField[],
  ): void => {
    for (const field of their) {
      const at = `${where}.${field.name}`;
      const own = our.find(({ name }) => name === field.name);
      if (own === undefined) {
        // A tagged field that nobody needs is skipped.
        const isNeeded = field.tag === undefined && versionsWithin(field.versions, versions);
        if (isNeeded) found.push(`${at} is missing`);
        continue;
      }
      for (const what of [
        'type',
        'versions',
        'taggedVersions',
        'tag',
        'nullableVersions',
      ] as const) {
        // Kafka may leave out the versions of a tagged field.
        const implied = what === 'versions' ? field.taggedVersions : undefined;
        compare(at, what, own[what], field[what] ?? implied);
      }
      compare(at, 'default', own.default ?? '', field.default ?? '');
      fields(at, structOf(ours, own), structOf(theirs, field));
    }
    const known = new Set(their.map(({ name }) => name));
    const others = our.filter((field) => !known.has(field.name) && !isOwnField(field));
    found.push(...others.map(({ name }) => `${where}.${name}: Kafka has no such field`));
  };
  fields(ours.name, ours.fields, theirs.fields);
  return found;
}
