import type { SchemaWorkBudget } from './budget.ts';
import { ANY_JSON_SCHEMA, JsonSchemaNode, jsonNumericText } from './node.ts';

/** A schema prepared for comparison: its constraints serialized as `text`, and its subschemas as `children`. */
interface Shape {
  readonly text: string;
  readonly children: readonly JsonSchemaNode[];
}

interface Pair {
  readonly a: JsonSchemaNode;
  readonly b: JsonSchemaNode;
  readonly parent: string | undefined;
}

const BARE_REFERENCE = Object.assign(new JsonSchemaNode(), { allOf: [ANY_JSON_SCHEMA] });

/** Finds subschemas that differ only in annotations, also through references and cycles. */
export class JsonSchemaEquivalence {
  readonly #budget: SchemaWorkBudget;
  readonly #ids = new Map<JsonSchemaNode, number>();
  readonly #shapes = new Map<JsonSchemaNode, Shape>();
  readonly #known = new Map<string, boolean>();

  constructor(budget: SchemaWorkBudget) {
    this.#budget = budget;
  }

  key(nodes: readonly JsonSchemaNode[]): string {
    this.#budget.spend(5 * nodes.length);
    return nodes
      .map((node) => this.#ids.get(node) ?? this.#ids.set(node, this.#ids.size).size - 1)
      .join();
  }

  target(node: JsonSchemaNode): JsonSchemaNode {
    this.#budget.spend(3);
    const [first] = node.allOf;
    return first && this.#shape(node).text === this.#shape(BARE_REFERENCE).text
      ? this.target(first)
      : node;
  }

  holds(first: JsonSchemaNode, second: JsonSchemaNode): boolean {
    const pairs = new Map<string, Pair>().set(this.key([first, second]), {
      a: first,
      b: second,
      parent: undefined,
    });
    for (const [key, { a, b }] of pairs) {
      if (a === b || this.#known.get(key)) continue;
      const [x, y] = [this.#shape(a), this.#shape(b)];
      this.#budget.spend(10 + (x.text.length >> 8));
      if (this.#known.has(key) || x.text !== y.text) {
        for (let at: string | undefined = key; at !== undefined; at = pairs.get(at)?.parent)
          this.#known.set(at, false);
        return false;
      }
      for (const [index, child] of x.children.entries()) {
        const other = y.children[index] ?? child;
        const next = this.key([child, other]);
        if (!pairs.has(next)) pairs.set(next, { a: child, b: other, parent: key });
      }
    }
    for (const key of pairs.keys()) this.#known.set(key, true);
    return true;
  }

  #shape(node: JsonSchemaNode): Shape {
    let shape = this.#shapes.get(node);
    if (shape !== undefined) return shape;
    this.#budget.spend(50);
    const children: JsonSchemaNode[] = [];
    const slot = (child: JsonSchemaNode | undefined): number => (child ? children.push(child) : 0);
    const text = JSON.stringify([
      [node.types, node.multipleOf, node.pattern?.source, node.format, node.uniqueItems],
      node.values && [...node.values.keys()].sort(),
      node.bounds.map(({ keyword, limit }) => keyword + jsonNumericText(limit)).sort(),
      node.required.toSorted(),
      [...node.properties.keys()].sort().map((name) => [name, slot(node.properties.get(name))]),
      node.patternProperties.map(([{ source }, child]) => [source, slot(child)]),
      node.dependencies.map(([name, child]) => [name, slot(child)]),
      node.unions.map(({ keyword, branches }) => [keyword, branches.map(slot)]),
      node.contains && { ...node.contains, node: slot(node.contains.node) },
      [node.prefixItems, node.allOf, node.condition].map((list) => list?.map(slot)),
      [node.items, node.unevaluatedItems, node.not, node.propertyNames].map(slot),
      [node.additionalProperties, node.unevaluatedProperties].map(slot),
    ]);
    this.#shapes.set(node, (shape = { text, children }));
    return shape;
  }
}
