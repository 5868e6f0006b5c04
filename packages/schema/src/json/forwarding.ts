/**
 * Undoes a schema's transforms when a consumed value is produced again. Say a schema turns 500
 * cents into 5 euros. Writing the 5 would make the next consumer read 0.05, so we write the
 * original 500. We do so only if the output topic's schema parses the original to the field's
 * current value.
 */
import type { SchemaTransformedField, ProducedValueSchemaOrigin } from '../typed-schema.ts';
import { jsonPathText } from './node.ts';
import {
  REJECTED_BY_SUBSCHEMA,
  mapJsonMembers,
  jsonChildAt,
  payloadErrorAtPath,
} from './parts/part.ts';
import type { LibrarySubschema, JsonPathSteps } from './parts/part.ts';
import { isPlainJsonObject } from './payload.ts';
import { schemaTransformOriginOf } from './parse-origins.ts';
import { isDeepEqual } from './deep-equal.ts';

const AMBIGUOUS =
  "has the value that was read, which its transform would convert a second time; define the topic with { takes: 'output' } to keep the value, or with { takes: 'input' } to convert it";

/** Undoes the schema's transforms on a parsed value. Throws a `PayloadError` if that is impossible or ambiguous. */
export function undoSchemaTransforms(
  part: LibrarySubschema,
  value: unknown,
  given: ProducedValueSchemaOrigin,
  path: JsonPathSteps = [],
): unknown {
  const reading = schemaTransformOriginOf(value);
  const from: ProducedValueSchemaOrigin = reading
    ? { source: reading.input, kind: given.kind === 'output' ? 'output' : 'read' }
    : given;
  if (value === undefined || (from.kind === 'input' && typeof value !== 'object')) return value;
  const { shape } = part;
  if (shape.kind === 'container')
    return mapJsonMembers(shape, value, (inner, member, step) => {
      const source = jsonChildAt(from.source, step);
      return inner
        ? undoSchemaTransforms(inner, member, { ...from, source }, [...path, step])
        : member;
    });
  if (shape.kind === 'intersection')
    return shape.sides.reduce<unknown>(
      (input, side) => undoSchemaTransforms(side, input, from, path),
      value,
    );
  if (from.kind === 'input') return fromInside(part, value, from, path);

  const asInput = part.run(value);
  if (isDeepEqual(asInput, value)) return value;
  // Decide whether to search for JSON that the schema parses to exactly this value. One such case
  // is a field that the consumed record lacked and that got a default like `new Date()`. If we
  // omitted the field again, the next consumer would get a different date.
  const mayReverse =
    from.kind === 'output' || (from.source === undefined && asInput === REJECTED_BY_SUBSCHEMA);
  const reversed = mayReverse ? part.inputFor(value) : REJECTED_BY_SUBSCHEMA;
  if (reversed !== REJECTED_BY_SUBSCHEMA) return reversed;
  if (from.kind !== 'derived' && isDeepEqual(part.run(from.source), value)) return from.source;

  const inside = fromInside(part, value, from, path);
  if (from.kind === 'output' ? agrees(part.run(inside), value) : shape.kind === 'wrapper')
    return inside;
  const isKnown = from.source !== undefined || from.kind !== 'derived';
  const restored = isKnown ? overlaid(part, value, inside, from.source) : REJECTED_BY_SUBSCHEMA;
  if (
    restored !== REJECTED_BY_SUBSCHEMA &&
    (from.kind !== 'output' || agrees(part.run(restored), value))
  ) {
    const output = part.run(inside);
    if (from.kind !== 'derived' || output === REJECTED_BY_SUBSCHEMA) return restored;
    if (isDeepEqual(part.run(restored), output)) return inside;
    throw payloadErrorAtPath(path, AMBIGUOUS);
  }
  if (from.kind !== 'output' && part.run(inside) !== REJECTED_BY_SUBSCHEMA) return inside;
  const input = part.inputFor(value);
  if (input !== REJECTED_BY_SUBSCHEMA) return input;
  // If the value is invalid, return it anyway: the validation before writing gives a clearer error.
  if (from.kind !== 'output' || (asInput === REJECTED_BY_SUBSCHEMA && shape.kind === 'leaf'))
    return inside;
  throw payloadErrorAtPath(
    path,
    "no input is known that is read as this value; use a codec such as z.codec() in place of the transform, or send inputs to a definition with { takes: 'input' }",
  );
}

/** Finds a field whose value the schema's transform changes without changing its type, as from cents to euros. */
export function findSchemaTransformedField(
  given: unknown,
  stored: unknown,
  output: unknown,
  path: JsonPathSteps = [],
): SchemaTransformedField | undefined {
  if (stored === output || given === output || typeof given !== typeof output) return undefined;
  if (typeof given !== 'object') return { path: jsonPathText(path), output };
  for (const step of Array.isArray(stored)
    ? stored.keys()
    : Object.keys(isPlainJsonObject(stored) ? stored : {})) {
    const at = (value: unknown): unknown => jsonChildAt(value, step);
    const found = findSchemaTransformedField(at(given), at(stored), at(output), [...path, step]);
    if (found) return found;
  }
  return undefined;
}

/** Undoes transforms one level down in the schema, such as inside an `optional()` or a union's branch. */
function fromInside(
  part: LibrarySubschema,
  value: unknown,
  from: ProducedValueSchemaOrigin,
  path: JsonPathSteps,
): unknown {
  const { shape } = part;
  if (shape.kind === 'wrapper')
    return shape.intercepts?.(value) ? value : undoSchemaTransforms(shape.inner, value, from, path);
  if (typeof value !== 'object') return value;
  if (shape.kind === 'pipe') {
    const passed = shape.next && undoSchemaTransforms(shape.next, value, from, path);
    return passed && passed !== value
      ? passed
      : undoSchemaTransforms(shape.inner, value, from, path);
  }
  for (const option of shape.kind === 'union' ? shape.optionsFor(value) : []) {
    // Test if the value fits this union branch. Avoid the mode 'output', where a mismatch throws.
    const kind = from.kind === 'input' ? 'input' : 'read';
    const input = undoSchemaTransforms(option, value, { ...from, kind }, path);
    if (option.run(input) === REJECTED_BY_SUBSCHEMA) continue;
    return kind === from.kind ? input : undoSchemaTransforms(option, value, from, path);
  }
  return value;
}

/** Undoes a transform of a whole object, by restoring unmodified properties from the consumed JSON (`source`). */
function overlaid(
  part: LibrarySubschema,
  value: unknown,
  changed: unknown,
  source: unknown,
): unknown {
  if (isDeepEqual(part.run(source), value)) return source;
  if (!isPlainJsonObject(value) || !isPlainJsonObject(changed) || !isPlainJsonObject(source))
    return REJECTED_BY_SUBSCHEMA;
  const read = part.run({ ...changed, ...source });
  if (!isPlainJsonObject(read)) return REJECTED_BY_SUBSCHEMA;
  const isKept = (name: string): boolean => isDeepEqual(read[name], value[name]);
  const kept = Object.entries(source).filter(([name]) => isKept(name));
  const input = { ...changed, ...Object.fromEntries(kept) };
  const output = part.run(input);
  const holds = (name: string): boolean =>
    !isKept(name) || isDeepEqual(jsonChildAt(output, name), value[name]);
  return output !== REJECTED_BY_SUBSCHEMA && Object.keys(value).every(holds)
    ? input
    : REJECTED_BY_SUBSCHEMA;
}

/** Whether `output` deeply equals `value`, ignoring the properties that only one of them has. */
function agrees(output: unknown, value: unknown): boolean {
  if (Array.isArray(output) && Array.isArray(value))
    return output.length === value.length && value.every((item, at) => agrees(output[at], item));
  if (!isPlainJsonObject(output) || !isPlainJsonObject(value)) return isDeepEqual(output, value);
  return Object.keys(output).every(
    (name) => value[name] === undefined || agrees(output[name], value[name]),
  );
}
