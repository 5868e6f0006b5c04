/**
 * Finds edited defaults in the versions of a schema from zod, Valibot or ArkType. Their writers
 * store a default in the record, so an edit matters only if some version lacks the property.
 * Otherwise a default may differ freely, as the name of the host does.
 */
import type { SchemaFinding } from '../../schema.ts';
import { clippedText, jsonPathText } from '../node.ts';
import type { JsonSchemaNode } from '../node.ts';
import { jsonSchemaNotesOf } from './notes.ts';

interface Property {
  readonly path: string;
  /** The JSON of its constant default, if it has one. */
  readonly fallback: string | undefined;
}

/** Limits the search in a hostile schema, whose paths could otherwise take quadratic space. */
const PLACE_LENGTH_MAX = 500;
const known = new WeakMap<JsonSchemaNode, ReadonlyMap<string, Property>>();

/** Lists the defaults of `writer` that `reader` changes, of those properties that one of `versions` lacks. */
export function changedDefaults(
  reader: JsonSchemaNode,
  writer: JsonSchemaNode,
  versions: readonly JsonSchemaNode[],
): SchemaFinding[] {
  const old = propertiesOf(writer);
  return [...propertiesOf(reader)].flatMap(([place, { path, fallback: now }]) => {
    const before = old.get(place)?.fallback;
    if (now === undefined || before === undefined || now === before) return [];
    if (versions.every((version) => propertiesOf(version).has(place))) return [];
    const change = `from ${clippedText(before)} to ${clippedText(now)}`;
    return {
      path,
      message: `the default changes ${change}, so records without the field get another value`,
    };
  });
}

export const haveSameDefaults = (a: JsonSchemaNode, b: JsonSchemaNode): boolean =>
  propertiesOf(a)
    .entries()
    .every(([place, { fallback }]) => propertiesOf(b).get(place)?.fallback === fallback);

/** Returns a schema's properties by their place: their path, with the tags of the union branches on the way. */
function propertiesOf(root: JsonSchemaNode): ReadonlyMap<string, Property> {
  const cached = known.get(root);
  if (cached) return cached;
  const properties = new Map<string, Property>();
  const queue = new Map([[root, { place: '', path: new Array<string | number>() }]]);
  for (const [node, { place: outer, path }] of queue) {
    const tags = node.tags.map(([, { values }]) => [...(values?.keys() ?? [])]);
    const place = `${outer}${tags.join()}`;
    if (place.length > PLACE_LENGTH_MAX) continue;
    const enter = (inner: JsonSchemaNode | undefined, ...steps: (string | number)[]): void => {
      if (inner && !queue.has(inner))
        queue.set(inner, { place: [place, ...steps].join('/'), path: [...path, ...steps] });
    };
    const fallbacks = new Map(
      jsonSchemaNotesOf(node.raw, 'default').map((note) => {
        const colon = note.indexOf(':');
        return [note.slice(0, colon), note.slice(colon + 1)];
      }),
    );
    for (const [name, inner] of node.properties) {
      const fallback = fallbacks.get(name.replaceAll(':', '%3A'));
      properties.set(`${place}/${name}`, { path: jsonPathText([...path, name]), fallback });
      enter(inner, name);
    }
    for (const inner of node.inPlace) enter(inner);
    for (const [index, inner] of node.prefixItems.entries()) enter(inner, index);
    enter(node.items, '[]');
    enter(node.additionalProperties, '*');
  }
  known.set(root, properties);
  return properties;
}
