/** Finds changes under which old records stay valid, but mean something else. */
import { exactJsonText } from '../exact-json.ts';
import { schemaFindingText } from '../schema.ts';
import type { SchemaFinding } from '../schema.ts';
import { SchemaWorkBudget, SchemaWorkBudgetError } from './budget.ts';
import { jsonSchemaNotesOf } from './derived/notes.ts';
import { JsonSchemaEquivalence } from './equivalence.ts';
import { clippedText, expandAllOfAndRefs, jsonEqualityKey, jsonPathText } from './node.ts';
import type { JsonSchemaNode } from './node.ts';

const WARNINGS_MAX = 20;
/** The keywords that change what a value means. Kafka Connect keeps a decimal's scale in `connect.parameters`. */
const MEANINGS = ['default', 'contentEncoding', 'contentMediaType', 'connect.parameters'];

export function jsonSchemaEvolutionWarnings(
  reader: JsonSchemaNode,
  writer: JsonSchemaNode,
): SchemaFinding[] {
  const budget = new SchemaWorkBudget();
  const found: SchemaFinding[] = [];
  const equivalence = new JsonSchemaEquivalence(budget);
  const visited = new Map<JsonSchemaNode, Set<JsonSchemaNode>>();
  const queue: [JsonSchemaNode, JsonSchemaNode, (string | number)[]][] = [];
  const visit = (
    read: JsonSchemaNode | undefined,
    written: JsonSchemaNode | undefined,
    path: (string | number)[],
  ): void => {
    budget.spend(10 + path.length);
    if (!read || !written || visited.get(read)?.has(written)) return;
    visited.set(read, (visited.get(read) ?? new Set<JsonSchemaNode>()).add(written));
    queue.push([read, written, path]);
  };
  try {
    visit(reader, writer, []);
    for (const [read, written, path] of queue) {
      if (found.length >= WARNINGS_MAX) break;
      const [now, before] = [summaryOf(read, budget), summaryOf(written, budget)];
      if ((now.types & before.types) === 0) continue;
      for (const [index, keyword] of MEANINGS.entries()) {
        const [a, b] = [before.meanings[index], now.meanings[index]];
        if (
          a === undefined ||
          b === undefined ||
          jsonEqualityKey(a, budget) === jsonEqualityKey(b, budget)
        )
          continue;
        found.push({
          path: jsonPathText(path),
          message: `"${keyword}" changes from ${clippedText(exactJsonText(a))} to ${clippedText(exactJsonText(b))}, so old records are read with another meaning; use a new property`,
        });
      }
      // Follow references, so that a definition that many properties share is compared once.
      const targets = [equivalence.target(read), equivalence.target(written)] as const;
      if (targets[0] !== read || targets[1] !== written) {
        visit(...targets, path);
        continue;
      }
      const lost = [...before.properties.keys()].find((name) => !now.properties.has(name));
      const added = [...now.properties.keys()].find((name) => !before.properties.has(name));
      if (lost !== undefined && added !== undefined) {
        found.push({
          path: jsonPathText([...path, added]),
          message: `if this is a new name for ${jsonPathText([lost])}, the values of old records do not follow it; keep the old name`,
        });
      }
      for (const name of jsonSchemaNotesOf(read.raw, 'computed'))
        if (!before.properties.has(name))
          found.push({
            path: jsonPathText([...path, name]),
            message: `old records lack ${jsonPathText([name])}, and its default is computed, so each reading gives them another value; make it optional`,
          });
      for (const [name, each] of now.properties)
        visit(each, before.properties.get(name), [...path, name]);
      for (const [index, each] of now.prefixItems.entries())
        visit(each, before.prefixItems[index], [...path, index]);
      visit(now.items, before.items, [...path, '[]']);
      visit(now.others, before.others, [...path, '*']);
      // For unions, pair each writer branch with the reader branch whose properties are most alike.
      const candidates = (now.branches ?? (before.branches ? [read] : [])).map((node) => ({
        node,
        ...summaryOf(node, budget),
      }));
      for (const branch of before.branches ?? (now.branches ? [written] : [])) {
        const old = summaryOf(branch, budget);
        let [best, most]: [JsonSchemaNode | undefined, number] = [undefined, -Infinity];
        for (const { node, types, tags, properties } of candidates) {
          budget.spend(2 + (tags.length >> 6));
          if ((types & old.types) === 0 || tags !== old.tags) continue;
          budget.spend(5 + old.properties.size);
          const likeness =
            2 * [...old.properties.keys()].filter((name) => properties.has(name)).length -
            properties.size;
          if (likeness > most) [best, most] = [node, likeness];
        }
        visit(best, branch, path);
      }
    }
  } catch (error) {
    if (!(error instanceof SchemaWorkBudgetError)) throw error;
    found.push({
      path: '',
      message: `the search for changes of meaning is incomplete: ${error.message}`,
    });
  }
  return [...new Map(found.map((each) => [schemaFindingText(each), each])).values()];
}

function summaryOf(node: JsonSchemaNode, budget: SchemaWorkBudget) {
  const parts = expandAllOfAndRefs([node], budget);
  const properties = parts.flatMap((part) => [...part.properties]);
  budget.spend(40 * parts.length + 8 * properties.length);
  return {
    types: parts.reduce((all, { types }) => all & types, node.types),
    tags: parts
      .flatMap(({ tags }) =>
        tags.map(([name, { values }]) =>
          jsonEqualityKey([name, ...(values?.keys() ?? [])], budget),
        ),
      )
      .sort()
      .join(),
    meanings: MEANINGS.map((keyword) => parts.find(({ raw }) => keyword in raw)?.raw[keyword]),
    properties: new Map(properties),
    prefixItems: parts.find((part) => part.prefixItems.length > 0)?.prefixItems ?? [],
    items: parts.find((part) => part.items)?.items,
    others: parts.find((part) => part.additionalProperties)?.additionalProperties,
    branches: parts.find((part) => part.unions.length > 0)?.unions[0]?.branches,
  };
}
