/** Validates a value against a node, and stops at the first violation. */
import { isJsonObject } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import type { SchemaFinding } from '../schema.ts';
import { SchemaWorkBudget, SchemaWorkBudgetError } from './budget.ts';
import { jsonSchemaNotesOf } from './derived/notes.ts';
import {
  MATCH_NOTHING_JSON_SCHEMA,
  JSON_TYPE_BITS,
  clippedText,
  compareJsonNumerics,
  isJsonNumberMultipleOf,
  isJsonNumeric,
  jsonEqualityKey,
  definedPropertyNames,
  jsonNumericText,
  ownJsonProperty,
  jsonPathText,
  propertySchemas,
  jsonTypeBitOf,
  jsonTypeBitsText,
} from './node.ts';
import type { JsonSchemaBound, JsonSchemaNode, JsonSchemaUnion } from './node.ts';

/** A validation failure. Its path is in reverse order, because it grows as the recursion unwinds. */
export interface JsonSchemaViolation {
  readonly path: (string | number)[];
  readonly message: string;
}

/** The property names or item indexes validated so far, for `unevaluatedProperties` and `unevaluatedItems`. */
type Evaluated = Set<string | number> | undefined;

export const NOT_ALLOWED_BY_SCHEMA_MESSAGE = 'is not allowed by the schema';

export const newJsonSchemaViolation = (message: string): JsonSchemaViolation => ({
  path: [],
  message,
});
export const schemaFindingOfViolation = ({
  path,
  message,
}: JsonSchemaViolation): SchemaFinding => ({
  path: jsonPathText(path.toReversed()),
  message,
});

export function nestViolationUnder(
  step: string | number,
  found: JsonSchemaViolation,
): JsonSchemaViolation {
  found.path.push(step);
  return found;
}

/** Turns a `SchemaWorkBudgetError` into a finding, and throws any other error again. */
export function workBudgetErrorToSchemaFinding(error: unknown): SchemaFinding {
  if (!(error instanceof SchemaWorkBudgetError)) throw error;
  return {
    path: '',
    message: `the value cannot be checked: ${error.message}; send smaller values, or simplify the schema`,
  };
}

export function validateValueAgainstJsonSchema(
  root: JsonSchemaNode,
  value: Json,
): SchemaFinding | undefined {
  try {
    const found = validateAgainstSchemaNode(root, value, new SchemaWorkBudget());
    return found && schemaFindingOfViolation(found);
  } catch (error) {
    return workBudgetErrorToSchemaFinding(error);
  }
}

export function validateAgainstSchemaNode(
  node: JsonSchemaNode,
  value: Json,
  budget: SchemaWorkBudget,
  outer?: Evaluated,
): JsonSchemaViolation | undefined {
  budget.spend(2);
  const type = jsonTypeBitOf(value, budget);
  if ((node.types & type) === 0) return wrongType(node.types, type);
  if (node.values?.has(jsonEqualityKey(value, budget)) === false)
    return newJsonSchemaViolation('is none of the allowed values');
  for (const bound of node.bounds) {
    if (
      bound.types & type &&
      !isWithin(bound, value, budget) &&
      !passesInexactly(node, bound.keyword, value)
    ) {
      return newJsonSchemaViolation(
        `is ${bound.side > 0 ? 'below' : 'above'} the limit (${bound.keyword} ${jsonNumericText(bound.limit)})`,
      );
    }
  }
  if (
    node.pattern &&
    typeof value === 'string' &&
    !node.pattern.matches(value, budget) &&
    !passesInUnits(node, value, budget)
  ) {
    return newJsonSchemaViolation(
      node.format
        ? `is no valid ${clippedText(node.format)}`
        : `does not match the pattern ${clippedText(node.pattern.source)}`,
    );
  }
  if (
    node.multipleOf &&
    isJsonNumeric(value) &&
    !isJsonNumberMultipleOf(value, node.multipleOf, budget) &&
    !passesInexactly(node, 'multipleOf', value)
  )
    return newJsonSchemaViolation(`is no multiple of ${jsonNumericText(node.multipleOf)}`);
  if (type < JSON_TYPE_BITS.array && node.inPlace.length === 0) return undefined;

  const seen: Evaluated =
    (outer ?? node.unevaluatedItems ?? node.unevaluatedProperties) && new Set();
  budget.enter(1);
  let found = node.inPlace.length > 0 ? validateInPlace(node, value, budget, seen) : undefined;
  if (Array.isArray(value)) found ??= validateArray(node, value, budget, seen);
  else if (isJsonObject(value)) found ??= validateObject(node, value, budget, seen);
  budget.leave(1);
  if (seen) budget.spend(4 + 4 * seen.size);
  if (outer && seen && !found) for (const step of seen) outer.add(step);
  return found;
}

/** A quick test that rules out a union's branch by its type and its constant properties alone. */
export function mayMatchUnionBranch(
  node: JsonSchemaNode,
  value: Json,
  budget: SchemaWorkBudget,
): boolean {
  budget.spend(1 + node.tags.length);
  if ((node.types & jsonTypeBitOf(value, budget)) === 0) return false;
  for (const [name, tag] of node.tags) {
    const given = isJsonObject(value) ? ownJsonProperty(value, name) : undefined;
    if (given !== undefined && validateAgainstSchemaNode(tag, given, budget)) return false;
  }
  return node.allOf.every((each) => mayMatchUnionBranch(each, value, budget));
}

const wrongType = (expected: number, type: number): JsonSchemaViolation =>
  newJsonSchemaViolation(
    expected === 0
      ? NOT_ALLOWED_BY_SCHEMA_MESSAGE
      : `expected ${jsonTypeBitsText(expected)}, got ${jsonTypeBitsText(type)}`,
  );

/**
 * Retries a failed `minLength` or `multipleOf` check with the looser rules of libraries like zod.
 * They count an emoji as two characters, and tolerate floating-point rounding errors.
 */
function passesInexactly({ raw }: JsonSchemaNode, keyword: string, value: Json): boolean {
  if (!jsonSchemaNotesOf(raw, 'inexact').includes(keyword)) return false;
  if (typeof value === 'string') return value.length >= Number(raw[keyword]);
  const ratio = Number(value) / Number(raw[keyword]);
  return Math.abs(ratio - Math.round(ratio)) < 8 * Number.EPSILON * Math.max(Math.abs(ratio), 1);
}

/** Matches the pattern again with one character for each UTF-16 unit, as a RegExp without the flag `u` does. */
function passesInUnits(
  { raw, pattern }: JsonSchemaNode,
  text: string,
  budget: SchemaWorkBudget,
): boolean {
  if (!pattern || !jsonSchemaNotesOf(raw, 'inexact').includes('pattern')) return false;
  budget.spend(text.length);
  return pattern.matches(text.replace(/[\ud800-\udfff]/g, '\ud83d'), budget);
}

function isWithin(
  { limit, side, exclusive }: JsonSchemaBound,
  value: Json,
  budget: SchemaWorkBudget,
): boolean {
  if (typeof value === 'number' && typeof limit === 'number' && value !== limit)
    return value > limit === side > 0;
  let size = isJsonNumeric(value) ? value : 0;
  if (typeof value === 'string') {
    size = value.length;
    // JSON Schema measures a string in code points, but `length` counts UTF-16 units. Counting code
    // points is slow, so do it only if the string is close enough to the limit for it to matter.
    if (size >= Number(limit) && size <= 2 * Number(limit)) {
      budget.spend(size >> 2);
      for (let at = 0; at < value.length; at++) if ((value.codePointAt(at) ?? 0) > 0xffff) size--;
    }
  } else if (Array.isArray(value)) size = value.length;
  else if (isJsonObject(value)) size = definedPropertyNames(value, budget).length;
  const distance = side * compareJsonNumerics(size, limit, budget);
  return exclusive ? distance > 0 : distance >= 0;
}

function validateInPlace(
  node: JsonSchemaNode,
  value: Json,
  budget: SchemaWorkBudget,
  seen: Evaluated,
): JsonSchemaViolation | undefined {
  let found: JsonSchemaViolation | undefined;
  budget.spend(node.inPlace.length);
  for (const each of node.allOf) found ??= validateAgainstSchemaNode(each, value, budget, seen);
  for (const union of node.unions) found ??= validateUnion(union, value, budget, seen);
  for (const [name, each] of node.dependencies) {
    if (isJsonObject(value) && ownJsonProperty(value, name) !== undefined)
      found ??= validateAgainstSchemaNode(each, value, budget, seen);
  }
  if (found) return found;
  if (node.not && !validateAgainstSchemaNode(node.not, value, budget))
    return newJsonSchemaViolation('matches what "not" forbids');
  if (node.condition === undefined) return undefined;
  const [test, then, otherwise] = node.condition;
  return validateAgainstSchemaNode(
    validateAgainstSchemaNode(test, value, budget, seen) ? otherwise : then,
    value,
    budget,
    seen,
  );
}

function validateUnion(
  { keyword, branches }: JsonSchemaUnion,
  value: Json,
  budget: SchemaWorkBudget,
  seen: Evaluated,
): JsonSchemaViolation | undefined {
  let matched = false;
  let deepest: JsonSchemaViolation | undefined;
  for (const branch of branches) {
    if (!mayMatchUnionBranch(branch, value, budget)) continue;
    const found = validateAgainstSchemaNode(branch, value, budget, seen);
    if (found) deepest = deepest && deepest.path.length >= found.path.length ? deepest : found;
    else if (keyword === 'anyOf' && !seen) return undefined;
    else if (keyword === 'oneOf' && matched)
      return newJsonSchemaViolation('matches more than one branch of "oneOf"');
    else matched = true;
  }
  if (matched) return undefined;
  if (deepest) return deepest;
  const [types, type] = [
    branches.reduce((all, branch) => all | branch.types, 0),
    jsonTypeBitOf(value, budget),
  ];
  if ((types & type) === 0) return wrongType(types, type);
  const found = newJsonSchemaViolation(`matches no branch of "${keyword}"`);
  const tagged = branches.find(({ tags }) => tags.length > 0)?.tags;
  return type === JSON_TYPE_BITS.object && tagged?.length === 1 && tagged[0]
    ? nestViolationUnder(tagged[0][0], found)
    : found;
}

function validateArray(
  node: JsonSchemaNode,
  items: Json[],
  budget: SchemaWorkBudget,
  seen: Evaluated,
): JsonSchemaViolation | undefined {
  const { contains } = node;
  const keys = node.uniqueItems ? new Set<string>() : undefined;
  let contained = 0;
  for (let index = 0; index < items.length; index++) {
    budget.spend(keys ? 6 : 1);
    const item = items[index] ?? null;
    if (contains && !validateAgainstSchemaNode(contains.node, item, budget)) {
      contained++;
      if (contains.evaluates) seen?.add(index);
    }
    const schema =
      node.prefixItems[index] ??
      node.items ??
      (seen?.has(index) ? undefined : node.unevaluatedItems);
    const found = schema && validateAgainstSchemaNode(schema, item, budget);
    if (found) return nestViolationUnder(index, found);
    if (schema) seen?.add(index);
    if (keys?.add(jsonEqualityKey(item, budget)).size === index)
      return nestViolationUnder(index, newJsonSchemaViolation('repeats an earlier item'));
  }
  if (!contains || (contained >= contains.min && contained <= contains.max)) return undefined;
  return newJsonSchemaViolation(
    `too ${contained < contains.min ? 'few' : 'many'} items match "contains"`,
  );
}

function validateObject(
  node: JsonSchemaNode,
  object: JsonObject,
  budget: SchemaWorkBudget,
  seen: Evaluated,
): JsonSchemaViolation | undefined {
  const { required } = node;
  let [count, present] = [0, 0];
  // Fast path: tick off the required properties while they appear in the schema's order.
  for (const name in object) {
    count++;
    if (present < required.length && name === required[present] && object[name] !== undefined)
      present++;
  }
  // Large objects count as more work, because V8 stores them as hash tables, which iterate slowly.
  budget.spend(required.length + count * (count > 100 ? 24 : 2));
  for (const name of required.slice(present))
    if (ownJsonProperty(object, name) === undefined)
      return nestViolationUnder(name, newJsonSchemaViolation('is required'));
  for (const name in object) {
    const value = object[name];
    if (value === undefined) continue;
    const badName =
      node.propertyNames && validateAgainstSchemaNode(node.propertyNames, name, budget);
    if (badName)
      return newJsonSchemaViolation(`the name of a property is invalid: ${badName.message}`);
    const declared = node.properties.get(name);
    if (declared && node.patternProperties.length === 0) {
      const found = validateAgainstSchemaNode(declared, value, budget);
      if (found) return nestViolationUnder(name, found);
      seen?.add(name);
      continue;
    }
    const schemas = propertySchemas(node, name, budget);
    if (schemas.length === 0 && node.unevaluatedProperties && !seen?.has(name))
      schemas.push(node.unevaluatedProperties);
    for (const schema of schemas) {
      const found = validateAgainstSchemaNode(schema, value, budget);
      // Map keys are user data, so error paths show `*` in their place.
      if (found)
        return nestViolationUnder(
          declared || (schema === MATCH_NOTHING_JSON_SCHEMA && node.patternProperties.length === 0)
            ? name
            : '*',
          found,
        );
      seen?.add(name);
    }
  }
  return undefined;
}
