/**
 * Versions of a schema library emit different JSON Schemas for the same definition. This file
 * removes the reader's constraints that differ from the writer's only for that reason.
 */
import type { SchemaWorkBudget } from '../budget.ts';
import { MATCH_NOTHING_JSON_SCHEMA, JsonSchemaNode, JSON_TYPE_BITS } from '../node.ts';
import { stringFormatsOfSchemaPattern } from './formats.ts';
import { jsonSchemaNotesOf } from './notes.ts';

/** Test strings for time formats: "10:00", "10:00:00", and so on up to 12 fractional digits. */
const TIMES = [
  '',
  ':00',
  ...Array.from({ length: 12 }, (_, at) => `:00.${'0'.repeat(at + 1)}`),
].map((seconds) => `10:00${seconds}`);
/** Sample strings for zod's formats. We compare two regexes for one format by the samples that each accepts. */
const SAMPLES = new Map([
  ['z.time', TIMES],
  [
    'z.datetime',
    TIMES.flatMap((time) => ['Z', '+01:00', ''].map((zone) => `2020-01-01T${time}${zone}`)),
  ],
  [
    'z.uuid',
    Array.from({ length: 9 }, (_, version) => `11111111-1111-${version}111-8111-111111111111`),
  ],
]);

/**
 * Different versions of a library such as zod generate different JSON Schemas from the same code.
 * This copies `reader` without the constraints that differ from the writer's only for that reason.
 * `lacksNotes` is true if either schema is from an older SDK that wrote no `relevo:` annotations.
 */
export function normalizeDerivedSchema(
  reader: JsonSchemaNode,
  written: readonly JsonSchemaNode[],
  lacksNotes: boolean,
  budget: SchemaWorkBudget,
): JsonSchemaNode {
  budget.spend(10 + reader.allOf.length);
  const result = Object.assign(new JsonSchemaNode(), reader);
  // Ignore `format` beside a pattern: it is only a label, which varies between library versions.
  if ([reader, ...reader.allOf].some(({ pattern }) => pattern)) result.format = undefined;
  if (reader.pattern && written.some((part) => hasFormatOf(reader, part, budget)))
    result.pattern = undefined;
  if (!lacksNotes) return result;

  const notes = [reader, ...written].flatMap(({ raw }) => [
    ...jsonSchemaNotesOf(raw, 'varies'),
    ...jsonSchemaNotesOf(raw, 'undefined').map((name) => `required.${name}`),
  ]);
  budget.spend(5 * notes.length + reader.required.length * written.length);
  const varies = new Set(notes);
  for (const keyword of [
    'pattern',
    'multipleOf',
    'propertyNames',
    'additionalProperties',
    'items',
  ] as const)
    if (varies.has(keyword)) result[keyword] = undefined;
  if (varies.has('oneOf'))
    result.unions = reader.unions.map(({ branches }) => ({ keyword: 'anyOf', branches }));
  const isDeclared = (name: string): boolean => written.some((part) => part.properties.has(name));
  result.required =
    varies.has('required') && written.every(({ required }) => required.length === 0)
      ? []
      : reader.required.filter((name) => !(varies.has(`required.${name}`) && isDeclared(name)));
  const stated = written
    .flatMap(({ bounds }) => bounds)
    .filter(({ limit }) => Math.abs(Number(limit)) !== Number.MAX_SAFE_INTEGER);
  result.bounds = reader.bounds.filter(
    ({ keyword, side }) => !varies.has(keyword) || stated.some((each) => each.side === side),
  );
  const isTupleWithoutLength = ({ raw, prefixItems, items }: JsonSchemaNode): boolean =>
    Array.isArray(raw['items']) &&
    prefixItems.length === reader.prefixItems.length &&
    items !== MATCH_NOTHING_JSON_SCHEMA;
  const tuple = stated.length === 0 && written.find(isTupleWithoutLength);
  if (tuple) result.bounds = result.bounds.filter(({ types }) => types !== JSON_TYPE_BITS.array);
  if (tuple && !tuple.items) result.items = undefined;
  return result;
}

/** Whether both schemas check the same string format, such as datetime, and the reader's is no stricter. */
function hasFormatOf(
  reader: JsonSchemaNode,
  writer: JsonSchemaNode,
  budget: SchemaWorkBudget,
): boolean {
  if (writer.pattern?.source === reader.pattern?.source) return true;
  const written = stringFormatsOfSchemaPattern(writer, budget);
  const format = stringFormatsOfSchemaPattern(reader, budget).find((each) =>
    written.includes(each),
  );
  if (format === undefined) return false;
  const samples = (SAMPLES.get(format) ?? []).filter((text) =>
    writer.pattern?.matches(text, budget),
  );
  // Ignore samples without seconds. Zod accepted them until 4.5, and upgrading zod must not count
  // as an incompatible schema change.
  const withSeconds = samples.filter((text) => text.includes('T10:00:00'));
  return (withSeconds.length > 0 ? withSeconds : samples).every((text) =>
    reader.pattern?.matches(text, budget),
  );
}
