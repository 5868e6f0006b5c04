/**
 * Adds `additionalProperties: false` to the objects of a generated JSON Schema. Without it, adding
 * an optional property would be incompatible, as old records might use that name with another type.
 * The objects of an `allOf` are merged first, or each would forbid the other's properties.
 */
import { exactJsonText, isJsonObject } from '../../exact-json.ts';
import type { Json, JsonObject } from '../../exact-json.ts';
import { SchemaWorkBudget, SchemaWorkBudgetError } from '../budget.ts';
import { MATCH_NOTHING_JSON_SCHEMA, JSON_TYPE_BITS, expandAllOfAndRefs } from '../node.ts';
import type { JsonSchemaNode } from '../node.ts';

/** Matches the JSON Schema keywords that restrict which objects are valid, unlike `title` or `description`. */
const RULE =
  /^(type|const|enum|required|not|if|anyOf|oneOf|propertyNames|dependencies|\w*[pP]roperties)$/;
const MERGEABLE = ['type', 'properties', 'required', 'additionalProperties'];

/** Adds `additionalProperties: false` to a schema's objects. The changed JSON is in the returned node's `raw`. */
export function withAdditionalPropertiesFalse(
  text: string,
  compile: (text: string) => JsonSchemaNode,
): JsonSchemaNode {
  const given = compile(text);
  for (const { raw } of reachableJsonSchemaNodes([given])) {
    // Remove defaults. One like `Date.now()` would change the schema's text, and so register a new
    // schema version, each time the application starts.
    delete raw['default'];
    const { anyOf } = raw;
    const possible = Array.isArray(anyOf) ? anyOf.filter((each) => !isNever(each)) : [];
    if (possible.length > 0) raw['anyOf'] = possible;
  }
  const root = compile(withMergedIntersections(given));
  for (const { raw } of findClosableObjectSchemas(root)) raw['additionalProperties'] = false;
  return root;
}

/** Finds the objects that can get `additionalProperties: false`: those not combined with others, as by `allOf`. */
export function findClosableObjectSchemas(root: JsonSchemaNode): JsonSchemaNode[] {
  const all = [...reachableJsonSchemaNodes([root])];
  const isShared = (node: JsonSchemaNode): boolean =>
    node.not !== undefined ||
    node.condition !== undefined ||
    node.allOf.length + node.unions.length + Number('properties' in node.raw) > 1;
  const open = reachableJsonSchemaNodes(all.filter(isShared));
  return all.filter(
    (node) => 'properties' in node.raw && !('additionalProperties' in node.raw) && !open.has(node),
  );
}

export function reachableJsonSchemaNodes(
  from: readonly JsonSchemaNode[],
  budget?: SchemaWorkBudget,
): Set<JsonSchemaNode> {
  const all = new Set(from);
  for (const node of all) {
    const parts = [
      ...node.inPlace,
      ...node.prefixItems,
      ...node.properties.values(),
      ...node.patternProperties.map(([, each]) => each),
      node.additionalProperties,
      node.propertyNames,
      node.items,
    ];
    budget?.spend(parts.length);
    for (const each of parts) if (each) all.add(each);
  }
  return all;
}

const isEmpty = (schema: Json | undefined): boolean =>
  isJsonObject(schema) && Object.keys(schema).length === 0;
const isNever = (schema: Json): boolean => isJsonObject(schema) && isEmpty(schema['not']);

/** Merges each `allOf` of objects into one object. If the copying exceeds the work budget, none is merged. */
function withMergedIntersections(root: JsonSchemaNode): string {
  const budget = new SchemaWorkBudget();
  const merges = new Map<Json, JsonObject>();
  const copy = (value: Json): Json => {
    budget.spend(typeof value === 'string' ? 4 * value.length : 20);
    budget.enter(5);
    const source = merges.get(value) ?? value;
    let result = Array.isArray(source) ? source.map(copy) : source;
    if (isJsonObject(source))
      result = Object.fromEntries(Object.entries(source).map((entry) => entry.map(copy)));
    budget.leave(5);
    return result;
  };
  try {
    for (const node of reachableJsonSchemaNodes([root])) {
      const one = node.allOf.length > 1 && merged([node], node, budget);
      const { allOf: _, ...annotations } = node.raw;
      if (one) merges.set(node.raw, { ...annotations, ...one });
    }
    return exactJsonText(copy(root.raw));
  } catch (error) {
    if (!(error instanceof SchemaWorkBudgetError)) throw error;
    return exactJsonText(root.raw);
  }
}

/** One schema for the values that match all `nodes`, if these are objects or unions of objects. */
function merged(
  nodes: readonly JsonSchemaNode[],
  origin: JsonSchemaNode,
  budget: SchemaWorkBudget,
): JsonObject | undefined {
  const rulesOf = ({ raw }: JsonSchemaNode): string[] => {
    const keywords = Object.keys(raw);
    budget.spend(20 + 5 * keywords.length);
    return keywords.filter((keyword) => RULE.test(keyword));
  };
  const all = expandAllOfAndRefs(nodes, budget);
  for (const node of all.filter(({ raw }) => '$ref' in raw)) {
    const inside = reachableJsonSchemaNodes(node.allOf, budget);
    if (inside.has(origin) || inside.has(node)) return undefined;
  }
  const inner = (some: readonly JsonSchemaNode[]): JsonObject | undefined => {
    budget.enter(5);
    const result = merged(some, origin, budget);
    budget.leave(5);
    return result;
  };
  const parts = all.filter(
    (node) => node === MATCH_NOTHING_JSON_SCHEMA || rulesOf(node).length > 0,
  );
  const at = parts.findIndex((part) => part.unions.length === rulesOf(part).length);
  const union = parts[at]?.unions[0];
  if (union) {
    const branches = union.branches.map((branch) => inner(parts.with(at, branch)));
    return branches.every((each) => each !== undefined) ? { [union.keyword]: branches } : undefined;
  }
  const isLoose = ({ raw }: JsonSchemaNode): boolean => isEmpty(raw['additionalProperties']);
  const isPlain = (part: JsonSchemaNode): boolean =>
    part.types === JSON_TYPE_BITS.object &&
    'properties' in part.raw &&
    rulesOf(part).every((keyword) => MERGEABLE.includes(keyword)) &&
    (!part.raw['additionalProperties'] || isLoose(part));
  if (parts.length === 0 || !parts.every(isPlain)) return undefined;
  const property = (name: string): [string, Json] => {
    budget.spend(20 * parts.length);
    const declared = parts.flatMap(({ properties }) => properties.get(name) ?? []);
    const allOf = declared.map((node) => node !== MATCH_NOTHING_JSON_SCHEMA && node.raw);
    return [name, (allOf.length === 1 ? allOf[0] : inner(declared)) ?? { allOf }];
  };
  const names = new Set(parts.flatMap(({ properties }) => [...properties.keys()]));
  const required = parts.flatMap((part) => part.required);
  const comments = all.map(({ raw }) => raw['$comment']).filter((each) => typeof each === 'string');
  const $comment = comments.join(' ');
  budget.spend(5 * required.length + $comment.length);
  return {
    type: 'object',
    properties: Object.fromEntries([...names].map(property)),
    required: [...new Set(required)],
    ...(parts.some(isLoose) && { additionalProperties: {} }),
    ...($comment !== '' && { $comment }),
  };
}
