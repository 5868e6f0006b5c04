/**
 * Chooses the JSON to write for a record's key, in topics that do not normalize the order of a
 * key's properties. A key's bytes decide its partition, so future releases must produce exactly the
 * same JSON.
 */
import type { Json } from '../exact-json.ts';
import type { JsonSchemaNode } from './node.ts';
import { REJECTED_BY_SUBSCHEMA } from './parts/part.ts';
import type { LibrarySubschema } from './parts/part.ts';
import { jsonSchemaProblemOfValue, isPlainJsonObject } from './payload.ts';
import { stripForbiddenProperties } from './project.ts';
import { isDeepEqual } from './deep-equal.ts';

/** Picks the JSON to write for `value`. Returns `REJECTED_BY_SUBSCHEMA` if it cannot include a default such as `Date.now()`. */
export function chooseJsonFormToProduce(
  whole: LibrarySubschema,
  root: JsonSchemaNode,
  value: unknown,
  output: unknown,
): unknown {
  if (isDeepEqual(value, output)) return value;
  const pruned = (form: unknown): Json =>
    stripForbiddenProperties(root, form as Json, { defaults: false });
  const forms = [
    () => output,
    () => pruned(mergeParsedFields(value, output, true)),
    () => pruned(mergeParsedFields(value, output)),
    () => pruned(value),
  ];
  for (const form of forms) {
    const stored = form();
    if (!jsonSchemaProblemOfValue(root, stored) && isDeepEqual(whole.run(stored), output))
      return stored;
  }
  return jsonSchemaProblemOfValue(root, value) ||
    isDeepEqual(value, pruned(mergeParsedFields(value, output)))
    ? value
    : REJECTED_BY_SUBSCHEMA;
}

/** Deep-merges the fields that parsing added (`output`) into `input`. With `cleaned`, parsed strings win too. */
export function mergeParsedFields(input: unknown, output: unknown, cleaned = false): unknown {
  if (cleaned && typeof input === 'string' && typeof output === 'string') return output;
  if (input === undefined || input === output) return output;
  if (Array.isArray(input) && Array.isArray(output))
    return input.map((item, index) => mergeParsedFields(item, output[index], cleaned));
  if (!isPlainJsonObject(input) || !isPlainJsonObject(output)) return input;
  return Object.fromEntries(
    Object.keys({ ...input, ...output }).map((name) => [
      name,
      mergeParsedFields(input[name], output[name], cleaned),
    ]),
  );
}
