/**
 * Detects when stripping unknown properties makes a value match the wrong branch of a union. For
 * example, a refund `{ cents, reason }` would look like a payment `{ cents }` to a consumer whose
 * schema lacks `reason`.
 */
import { isJsonObject } from '../exact-json.ts';
import type { Json } from '../exact-json.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { SchemaFinding, SchemaSource } from '../schema.ts';
import { SchemaWorkBudget } from './budget.ts';
import { compileJsonSchema } from './compile.ts';
import { ownJsonProperty, jsonPathText, propertySchemas } from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import { compileJsonSchemaPattern } from './pattern.ts';
import {
  schemaFindingOfViolation,
  nestViolationUnder,
  mayMatchUnionBranch,
  workBudgetErrorToSchemaFinding,
  validateAgainstSchemaNode,
  newJsonSchemaViolation,
} from './validate.ts';
import type { JsonSchemaViolation } from './validate.ts';

/** Checks a value against its copy without unknown properties (`kept`). May throw a `PayloadError`. */
type Guard = (value: Json, kept: Json) => void;

/** Creates a check that throws if a value, stripped of unknown properties, matches a different union branch. */
export function createStrippedValueUnionBranchCheck(
  writer: SchemaSource,
  readerText: string,
): Guard | undefined {
  if (writer.text === readerText && writer.imports.length === 0) return undefined;
  if (![writer, ...writer.imports].some(({ text }) => /"(any|one)Of"/.test(text))) return undefined;
  let root: JsonSchemaNode;
  try {
    root = compileJsonSchema(writer, { compilePattern: compileJsonSchemaPattern }).root;
  } catch (error) {
    // If we cannot compile the writer's schema, skip the check, so that its records stay readable.
    if (error instanceof SchemaError) return undefined;
    throw error;
  }
  return (value, kept) => {
    let found: JsonSchemaViolation | undefined;
    try {
      found = mistaken(root, value, kept, new SchemaWorkBudget());
    } catch (error) {
      throw new PayloadError(workBudgetErrorToSchemaFinding(error));
    }
    if (found) throw new PayloadError(schemaFindingOfViolation(found));
  };
}

/** Returns a check for records without a schema id. It warns the first time that an unknown property is stripped. */
export function droppedFieldsWarner(warn: (finding: SchemaFinding) => void): Guard {
  let hasWarned = false;
  return (value, kept) => {
    const path = hasWarned ? undefined : lostName(value, kept);
    if (path === undefined) return;
    hasWarned = true;
    warn({
      path,
      message:
        'the definition lacks it, so it is dropped from a record without a schema id; if it marks another branch of a union, that record is misread; declare it, or let the writers add schema ids',
    });
  };
}

function mistaken(
  node: JsonSchemaNode,
  value: Json,
  kept: Json,
  budget: SchemaWorkBudget,
): JsonSchemaViolation | undefined {
  budget.spend(1);
  if (lostName(value, kept) === undefined) return undefined;
  const applied = [...node.allOf];
  for (const { branches } of node.unions) {
    const possible = branches.filter((branch) => mayMatchUnionBranch(branch, kept, budget));
    for (const branch of possible) {
      if (possible.length === 1 || !validateAgainstSchemaNode(branch, value, budget))
        applied.push(branch);
      else if (!validateAgainstSchemaNode(branch, kept, budget)) {
        return newJsonSchemaViolation(
          "belongs to a branch of the writer's union that this reader would take for another; add that branch to the reader's definition",
        );
      }
    }
  }
  budget.enter(1);
  let found: JsonSchemaViolation | undefined;
  for (const each of applied) found ??= mistaken(each, value, kept, budget);
  for (const [step, item, keptItem] of pairsOf(value, kept)) {
    const isItem = typeof step === 'number';
    for (const each of isItem
      ? [node.prefixItems[step] ?? node.items]
      : propertySchemas(node, step, budget)) {
      if (found || each === undefined || keptItem === undefined) continue;
      found = mistaken(each, item, keptItem, budget);
      // Map keys are user data, so error paths show `*` in their place.
      if (found) nestViolationUnder(isItem || node.properties.has(step) ? step : '*', found);
    }
  }
  budget.leave(1);
  return found;
}

/** Returns the name of a property, at any depth, that `value` has and its stripped copy `kept` lacks. */
function lostName(value: Json, kept: Json): string | undefined {
  for (const [step, item, keptItem] of value === kept ? [] : pairsOf(value, kept)) {
    const name = keptItem === undefined ? jsonPathText([step]) : lostName(item, keptItem);
    if (name !== undefined) return name;
  }
  return undefined;
}

function pairsOf(value: Json, kept: Json): [string | number, Json, Json | undefined][] {
  if (Array.isArray(value) && Array.isArray(kept))
    return value.map((item, index) => [index, item, kept[index]]);
  if (!isJsonObject(value) || !isJsonObject(kept)) return [];
  return Object.entries(value).map(([name, item]) => [name, item, ownJsonProperty(kept, name)]);
}
