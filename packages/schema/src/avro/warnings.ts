/** Finds schema changes that Avro allows but that alter data, such as reading a `long` as a `float`. */
import { exactJsonText } from '../exact-json.ts';
import { PayloadError } from '../schema.ts';
import type { SchemaFinding } from '../schema.ts';
import type { AvroRecordField, AvroType } from './avro-type.ts';
import { AvroValueEncoder } from './encoder.ts';
import {
  AVRO_COMPATIBILITY_FINDINGS_MAX,
  AvroTypePairMap,
  AvroSchemaResolver,
} from './resolution.ts';
import { AVRO_WORK_STEPS_MAX } from './walk.ts';

/** Lists the compatible changes that alter or lose data. Each finding's path begins with a dot or a bracket. */
export function avroEvolutionWarnings(readerRoot: AvroType, writerRoot: AvroType): SchemaFinding[] {
  const resolution = new AvroSchemaResolver();
  const encoder = new AvroValueEncoder(AVRO_WORK_STEPS_MAX / 2);
  const seen = new AvroTypePairMap<true>();
  const findings: SchemaFinding[] = [];

  function defaultOf(field: AvroRecordField): string | undefined {
    if (field.default === undefined) return undefined;
    const text = exactJsonText(field.default, { sorted: true });
    resolution.spend(text.length);
    return text;
  }

  function visit(expected: AvroType, writer: AvroType, path: string, depth: number): void {
    resolution.spend(20, depth);
    if (writer.kind === 'union')
      return writer.branches.forEach((each) => visit(expected, each, path, depth + 1));
    const reader = resolution.target(expected, writer);
    if (!reader || seen.get(reader, writer) || findings.length >= AVRO_COMPATIBILITY_FINDINGS_MAX)
      return;
    if (reader.named) seen.set(reader, writer, true);
    const message = changeOfMeaning(reader, writer, resolution);
    if (message !== undefined) findings.push({ path, message });
    if (reader.kind === 'array' || reader.kind === 'map')
      visit(reader.items, writer.items, `${path}[]`, depth + 1);
    if (reader.kind !== 'record') return;

    const { targets, added } = resolution.plan(reader, writer);
    for (const [source, fields] of targets)
      for (const field of fields) {
        const [before, now] = [defaultOf(source), defaultOf(field)];
        if (before && now && before !== now && findings.length < AVRO_COMPATIBILITY_FINDINGS_MAX)
          findings.push({
            path: `${path}.${field.name}`,
            message: `the default changes from ${before.slice(0, 100)} to ${now.slice(0, 100)}, so records without the field get another value`,
          });
        visit(field.type, source.type, `${path}.${field.name}`, depth + 1);
      }
    const dropped = targets.filter(([, fields]) => fields.length === 0).map(([source]) => source);
    for (const field of added) {
      if (field.default === undefined || findings.length >= AVRO_COMPATIBILITY_FINDINGS_MAX)
        continue;
      const warn = (text: string) =>
        findings.push({ path: `${path}.${field.name}`, message: text });
      const old = dropped.find(
        ({ type }) => resolution.incompatibilities(field.type, type).length === 0,
      );
      if (old)
        warn(
          `if this is "${old.name}" renamed, add that name to its aliases; otherwise the default replaces the written values`,
        );
      try {
        encoder.payload(field.type, field.default, 'default');
      } catch (error) {
        if (!(error instanceof PayloadError)) throw error;
        warn(`the default cannot be used: ${error.message}`);
      }
    }
  }

  visit(readerRoot, writerRoot, '', 0);
  return findings;
}

function changeOfMeaning(
  reader: AvroType,
  writer: AvroType,
  resolution: AvroSchemaResolver,
): string | undefined {
  const [to, from] = [reader.logical, writer.logical];
  const change = `${meaningOf(writer) ?? writer.label} is read as ${meaningOf(reader) ?? reader.label}`;
  if (to?.family === 'decimal' && from?.family === 'decimal') {
    if (to.scale !== from.scale)
      return `${change}, which moves the decimal point in most Avro libraries`;
    return to.precision < from.precision
      ? `${change}, which has too few digits for some values`
      : undefined;
  }
  if (meaningOf(reader) !== meaningOf(writer))
    return `${change}, which gives the same data another meaning`;
  if (
    (reader.kind === 'float' && writer.kind !== 'float') ||
    (reader.kind === 'double' && writer.kind === 'long')
  )
    return `${change}, which rounds large values`;
  if (reader.kind === 'string' && writer.kind === 'bytes')
    return `${change}, which works only for UTF-8`;
  const fallback = reader.json['default'];
  if (reader.kind !== 'enum' || typeof fallback !== 'string') return undefined;
  const missing = resolution.missingSymbols(reader, writer);
  return missing ? `the default "${fallback}" replaces ${missing}` : undefined;
}

/** The name of a type's logical type, including one that only other libraries convert, such as `duration`. */
function meaningOf({ logical, json: { logicalType } }: AvroType): string | undefined {
  return logical?.name ?? (typeof logicalType === 'string' ? logicalType.slice(0, 100) : undefined);
}
