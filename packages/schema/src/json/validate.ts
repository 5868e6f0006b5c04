/** Validates a value against a node, and stops at the first violation. */
import { isJsonObject } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import type { Finding } from '../schema.ts';
import { WorkBudget, BudgetError } from './budget.ts';
import { notesOf } from './derived/notes.ts';
import {
  NEVER,
  TYPES,
  clippedText,
  compareNumbers,
  isMultiple,
  isNumeric,
  keyOf,
  namesOf,
  numberText,
  own,
  pathText,
  propertySchemas,
  typeOf,
  typesText,
} from './node.ts';
import type { Bound, SchemaNode, Union } from './node.ts';

/** A validation failure. Its path is in reverse order, because it grows as the recursion unwinds. */
export interface Violation {
  readonly path: (string | number)[];
  readonly message: string;
}

/** The property names or item indexes validated so far, for `unevaluatedProperties` and `unevaluatedItems`. */
type Evaluated = Set<string | number> | undefined;

export const NOT_ALLOWED = 'is not allowed by the schema';

export const violation = (message: string): Violation => ({ path: [], message });
export const findingOf = ({ path, message }: Violation): Finding => ({
  path: pathText(path.toReversed()),
  message,
});

export function inside(step: string | number, found: Violation): Violation {
  found.path.push(step);
  return found;
}

/** Turns a `BudgetError` into a finding, and throws any other error again. */
export function tooComplex(error: unknown): Finding {
  if (!(error instanceof BudgetError)) throw error;
  return {
    path: '',
    message: `the value cannot be checked: ${error.message}; send smaller values, or simplify the schema`,
  };
}

export function check(root: SchemaNode, value: Json): Finding | undefined {
  try {
    const found = validate(root, value, new WorkBudget());
    return found && findingOf(found);
  } catch (error) {
    return tooComplex(error);
  }
}

export function validate(
  node: SchemaNode,
  value: Json,
  budget: WorkBudget,
  outer?: Evaluated,
): Violation | undefined {
  budget.spend(2);
  const type = typeOf(value, budget);
  if ((node.types & type) === 0) return wrongType(node.types, type);
  if (node.values?.has(keyOf(value, budget)) === false)
    return violation('is none of the allowed values');
  for (const bound of node.bounds) {
    if (
      bound.types & type &&
      !isWithin(bound, value, budget) &&
      !passesInexactly(node, bound.keyword, value)
    ) {
      return violation(
        `is ${bound.side > 0 ? 'below' : 'above'} the limit (${bound.keyword} ${numberText(bound.limit)})`,
      );
    }
  }
  if (
    node.pattern &&
    typeof value === 'string' &&
    !node.pattern.matches(value, budget) &&
    !passesInUnits(node, value, budget)
  ) {
    return violation(
      node.format
        ? `is no valid ${clippedText(node.format)}`
        : `does not match the pattern ${clippedText(node.pattern.source)}`,
    );
  }
  if (
    node.multipleOf &&
    isNumeric(value) &&
    !isMultiple(value, node.multipleOf, budget) &&
    !passesInexactly(node, 'multipleOf', value)
  )
    return violation(`is no multiple of ${numberText(node.multipleOf)}`);
  if (type < TYPES.array && node.inPlace.length === 0) return undefined;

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
export function mayMatch(node: SchemaNode, value: Json, budget: WorkBudget): boolean {
  budget.spend(1 + node.tags.length);
  if ((node.types & typeOf(value, budget)) === 0) return false;
  for (const [name, tag] of node.tags) {
    const given = isJsonObject(value) ? own(value, name) : undefined;
    if (given !== undefined && validate(tag, given, budget)) return false;
  }
  return node.allOf.every((each) => mayMatch(each, value, budget));
}

const wrongType = (expected: number, type: number): Violation =>
  violation(
    expected === 0 ? NOT_ALLOWED : `expected ${typesText(expected)}, got ${typesText(type)}`,
  );

/**
 * Retries a failed `minLength` or `multipleOf` check with the looser rules of libraries like zod.
 * They count an emoji as two characters, and tolerate floating-point rounding errors.
 */
function passesInexactly({ raw }: SchemaNode, keyword: string, value: Json): boolean {
  if (!notesOf(raw, 'inexact').includes(keyword)) return false;
  if (typeof value === 'string') return value.length >= Number(raw[keyword]);
  const ratio = Number(value) / Number(raw[keyword]);
  return Math.abs(ratio - Math.round(ratio)) < 8 * Number.EPSILON * Math.max(Math.abs(ratio), 1);
}

/** Matches the pattern again with one character for each UTF-16 unit, as a RegExp without the flag `u` does. */
function passesInUnits({ raw, pattern }: SchemaNode, text: string, budget: WorkBudget): boolean {
  if (!pattern || !notesOf(raw, 'inexact').includes('pattern')) return false;
  budget.spend(text.length);
  return pattern.matches(text.replace(/[\ud800-\udfff]/g, '\ud83d'), budget);
}

function isWithin({ limit, side, exclusive }: Bound, value: Json, budget: WorkBudget): boolean {
  if (typeof value === 'number' && typeof limit === 'number' && value !== limit)
    return value > limit === side > 0;
  let size = isNumeric(value) ? value : 0;
  if (typeof value === 'string') {
    size = value.length;
    // JSON Schema measures a string in code points, but `length` counts UTF-16 units. Counting code
    // points is slow, so do it only if the string is close enough to the limit for it to matter.
    if (size >= Number(limit) && size <= 2 * Number(limit)) {
      budget.spend(size >> 2);
      for (let at = 0; at < value.length; at++) if ((value.codePointAt(at) ?? 0) > 0xffff) size--;
    }
  } else if (Array.isArray(value)) size = value.length;
  else if (isJsonObject(value)) size = namesOf(value, budget).length;
  const distance = side * compareNumbers(size, limit, budget);
  return exclusive ? distance > 0 : distance >= 0;
}

function validateInPlace(
  node: SchemaNode,
  value: Json,
  budget: WorkBudget,
  seen: Evaluated,
): Violation | undefined {
  let found: Violation | undefined;
  budget.spend(node.inPlace.length);
  for (const each of node.allOf) found ??= validate(each, value, budget, seen);
  for (const union of node.unions) found ??= validateUnion(union, value, budget, seen);
  for (const [name, each] of node.dependencies) {
    if (isJsonObject(value) && own(value, name) !== undefined)
      found ??= validate(each, value, budget, seen);
  }
  if (found) return found;
  if (node.not && !validate(node.not, value, budget))
    return violation('matches what "not" forbids');
  if (node.condition === undefined) return undefined;
  const [test, then, otherwise] = node.condition;
  return validate(validate(test, value, budget, seen) ? otherwise : then, value, budget, seen);
}

function validateUnion(
  { keyword, branches }: Union,
  value: Json,
  budget: WorkBudget,
  seen: Evaluated,
): Violation | undefined {
  let matched = false;
  let deepest: Violation | undefined;
  for (const branch of branches) {
    if (!mayMatch(branch, value, budget)) continue;
    const found = validate(branch, value, budget, seen);
    if (found) deepest = deepest && deepest.path.length >= found.path.length ? deepest : found;
    else if (keyword === 'anyOf' && !seen) return undefined;
    else if (keyword === 'oneOf' && matched)
      return violation('matches more than one branch of "oneOf"');
    else matched = true;
  }
  if (matched) return undefined;
  if (deepest) return deepest;
  const [types, type] = [
    branches.reduce((all, branch) => all | branch.types, 0),
    typeOf(value, budget),
  ];
  if ((types & type) === 0) return wrongType(types, type);
  const found = violation(`matches no branch of "${keyword}"`);
  const tagged = branches.find(({ tags }) => tags.length > 0)?.tags;
  return type === TYPES.object && tagged?.length === 1 && tagged[0]
    ? inside(tagged[0][0], found)
    : found;
}

function validateArray(
  node: SchemaNode,
  items: Json[],
  budget: WorkBudget,
  seen: Evaluated,
): Violation | undefined {
  const { contains } = node;
  const keys = node.uniqueItems ? new Set<string>() : undefined;
  let contained = 0;
  for (let index = 0; index < items.length; index++) {
    budget.spend(keys ? 6 : 1);
    const item = items[index] ?? null;
    if (contains && !validate(contains.node, item, budget)) {
      contained++;
      if (contains.evaluates) seen?.add(index);
    }
    const schema =
      node.prefixItems[index] ??
      node.items ??
      (seen?.has(index) ? undefined : node.unevaluatedItems);
    const found = schema && validate(schema, item, budget);
    if (found) return inside(index, found);
    if (schema) seen?.add(index);
    if (keys?.add(keyOf(item, budget)).size === index)
      return inside(index, violation('repeats an earlier item'));
  }
  if (!contains || (contained >= contains.min && contained <= contains.max)) return undefined;
  return violation(`too ${contained < contains.min ? 'few' : 'many'} items match "contains"`);
}

function validateObject(
  node: SchemaNode,
  object: JsonObject,
  budget: WorkBudget,
  seen: Evaluated,
): Violation | undefined {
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
    if (own(object, name) === undefined) return inside(name, violation('is required'));
  for (const name in object) {
    const value = object[name];
    if (value === undefined) continue;
    const badName = node.propertyNames && validate(node.propertyNames, name, budget);
    if (badName) return violation(`the name of a property is invalid: ${badName.message}`);
    const declared = node.properties.get(name);
    if (declared && node.patternProperties.length === 0) {
      const found = validate(declared, value, budget);
      if (found) return inside(name, found);
      seen?.add(name);
      continue;
    }
    const schemas = propertySchemas(node, name, budget);
    if (schemas.length === 0 && node.unevaluatedProperties && !seen?.has(name))
      schemas.push(node.unevaluatedProperties);
    for (const schema of schemas) {
      const found = validate(schema, value, budget);
      // Map keys are user data, so error paths show `*` in their place.
      if (found)
        return inside(
          declared || (schema === NEVER && node.patternProperties.length === 0) ? name : '*',
          found,
        );
      seen?.add(name);
    }
  }
  return undefined;
}
