/** Adapts a value written with another schema version: strips unknown properties, and fills in defaults. */
import { isJsonObject, setOwnProperty } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import { PayloadError } from '../schema.ts';
import { SchemaWorkBudget } from './budget.ts';
import { jsonSchemaNotesOf } from './derived/notes.ts';
import {
  MATCH_NOTHING_JSON_SCHEMA,
  expandAllOfAndRefs,
  jsonEqualityKey,
  definedPropertyNames,
  ownJsonProperty,
  propertySchemas,
} from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import { isPlainJsonObject } from './payload.ts';
import {
  mayMatchUnionBranch,
  workBudgetErrorToSchemaFinding,
  validateAgainstSchemaNode,
} from './validate.ts';

/** Strips the properties that `additionalProperties: false` forbids. It does not validate the result. */
export function stripForbiddenProperties(
  root: JsonSchemaNode,
  value: Json,
  { defaults }: { readonly defaults: boolean },
): Json {
  try {
    return projected(root, value, defaults, new SchemaWorkBudget());
  } catch (error) {
    throw new PayloadError(workBudgetErrorToSchemaFinding(error));
  }
}

function projected(
  node: JsonSchemaNode,
  value: Json,
  defaults: boolean,
  budget: SchemaWorkBudget,
): Json {
  budget.spend(1);
  if (typeof value !== 'object' || value === null) return value;
  const into = (item: Json, schema: JsonSchemaNode | undefined): Json =>
    schema ? projected(schema, item, defaults, budget) : item;
  budget.enter(1);
  let result = node.allOf.reduce(into, value);
  for (const { branches } of node.unions) {
    const given = result;
    const possible = branches.filter((branch) => mayMatchUnionBranch(branch, given, budget));
    const chosen = possible.length === 1 ? possible[0] : bestBranch(possible, given, budget);
    result = into(given, chosen);
  }
  if (node.condition)
    result = into(
      result,
      node.condition[validateAgainstSchemaNode(node.condition[0], result, budget) ? 2 : 1],
    );
  if (Array.isArray(result)) {
    budget.spend(result.length);
    result = result.map((item, index) => into(item, node.prefixItems[index] ?? node.items));
  } else if (isJsonObject(result) && isPlainJsonObject(result)) {
    const kept: JsonObject = {};
    for (const name of definedPropertyNames(result, budget)) {
      const schemas = propertySchemas(node, name, budget);
      if (schemas[0] === MATCH_NOTHING_JSON_SCHEMA && !node.properties.has(name)) continue;
      if (
        node.unevaluatedProperties === MATCH_NOTHING_JSON_SCHEMA &&
        !mayEvaluate(node, name, budget)
      )
        continue;
      setOwnProperty(kept, name, schemas.reduce(into, result[name] ?? null));
    }
    if (defaults) fillDefaults(node, kept, budget);
    else
      for (const name of jsonSchemaNotesOf(node.raw, 'undefined'))
        if (!Object.hasOwn(kept, name)) setOwnProperty(kept, name, undefined);
    result = kept;
  }
  budget.leave(1);
  return result;
}

/** Picks the union branch that accepts the value with the least data stripped as unknown properties. */
function bestBranch(
  branches: readonly JsonSchemaNode[],
  value: Json,
  budget: SchemaWorkBudget,
): JsonSchemaNode | undefined {
  let best = branches.find((branch) => !validateAgainstSchemaNode(branch, value, budget));
  let most = 0;
  for (const branch of best ? [] : branches) {
    const kept = projected(branch, value, false, budget);
    const size = validateAgainstSchemaNode(branch, kept, budget)
      ? 0
      : jsonEqualityKey(kept, budget).length;
    if (size > most) [best, most] = [branch, size];
  }
  return best;
}

const mayEvaluate = (node: JsonSchemaNode, name: string, budget: SchemaWorkBudget): boolean =>
  propertySchemas(node, name, budget).length > 0 ||
  (node.unevaluatedProperties ?? MATCH_NOTHING_JSON_SCHEMA) !== MATCH_NOTHING_JSON_SCHEMA ||
  node.inPlace.some((each) => mayEvaluate(each, name, budget));

function fillDefaults(node: JsonSchemaNode, object: JsonObject, budget: SchemaWorkBudget): void {
  for (const [name, schema] of node.properties) {
    if (ownJsonProperty(object, name) !== undefined) continue;
    const value = expandAllOfAndRefs([schema], budget).find(({ raw }) => 'default' in raw)?.raw[
      'default'
    ];
    // JSON Schema allows a default that is itself invalid, such as null for a string.
    if (value !== undefined && !validateAgainstSchemaNode(schema, value, budget))
      setOwnProperty(object, name, value);
  }
}
