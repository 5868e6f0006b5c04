/** Checks the text of a JSON Schema, draft 4 to 2020-12, and turns it into a graph of nodes. */
import { Buffer } from 'node:buffer';
import { unescape } from 'node:querystring';
import {
  exactJsonText,
  isJsonObject,
  parseExactJson,
  lineAndColumnOfJsonPath,
  setOwnProperty,
} from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import {
  SCHEMA_NESTING_DEPTH_MAX,
  SCHEMA_IMPORTS_MAX,
  SCHEMA_BYTES_MAX,
  SCHEMA_WITH_IMPORTS_BYTES_MAX,
} from '../limits.ts';
import { SchemaError } from '../schema.ts';
import type { SchemaParseOptions, SchemaSource } from '../schema.ts';
import type { SchemaDefinition } from '../typed-schema.ts';
import { SchemaWorkBudget, SchemaWorkBudgetError } from './budget.ts';
import {
  ANY_JSON_SCHEMA,
  MATCH_NOTHING_JSON_SCHEMA,
  JsonSchemaNode,
  JSON_TYPE_BITS,
  clippedText,
  compareJsonNumerics,
  expandAllOfAndRefs,
  isJsonNumeric,
  jsonEqualityKey,
  jsonNumericText,
  ownJsonProperty,
  jsonPathText,
  jsonTypeBitOf,
} from './node.ts';
import type { JsonSchemaPatternMatcher, JsonSchemaPattern } from './node.ts';
import { JSON_DOCUMENT_VALUES_MAX } from './payload.ts';

interface Options extends SchemaParseOptions {
  readonly compilePattern: (source: string, budget: SchemaWorkBudget) => JsonSchemaPatternMatcher;
}

/** Compiles a JSON Schema and its references into nodes. Throws a `SchemaError` if it is invalid or too large. */
export function compileJsonSchema(
  source: SchemaSource,
  options: Options,
): { root: JsonSchemaNode; json: Json } {
  const sizes = [source, ...source.imports].map(({ text }) => Buffer.byteLength(text));
  if (source.imports.length > SCHEMA_IMPORTS_MAX)
    throw new SchemaError(`a schema may refer to at most ${SCHEMA_IMPORTS_MAX} others`);
  if (
    Math.max(...sizes) > SCHEMA_BYTES_MAX ||
    sizes.reduce((a, b) => a + b) > SCHEMA_WITH_IMPORTS_BYTES_MAX
  ) {
    throw new SchemaError(
      `a schema may have ${SCHEMA_BYTES_MAX} bytes, and ${SCHEMA_WITH_IMPORTS_BYTES_MAX} with its references`,
    );
  }
  try {
    return new Compiler(options).compile(source);
  } catch (error) {
    if (!(error instanceof SchemaWorkBudgetError)) throw error;
    throw new SchemaError(
      `the schema is too complex: ${error.message}; use fewer subschemas, or smaller counts in patterns`,
    );
  }
}

/** Returns a schema's text together with a flat list of all schemas that it references, directly or not. */
export function schemaTextWithAllReferences(root: SchemaDefinition): SchemaSource {
  const texts = new Map<string, string>();
  const visit = ({ references }: SchemaDefinition): void => {
    for (const { name, definition } of references) {
      if (!texts.has(name)) visit(definition);
      if ((texts.get(name) ?? definition.text) !== definition.text)
        throw new SchemaError(`different references have the name "${name}"`);
      texts.set(name, definition.text);
    }
  };
  visit(root);
  return { text: root.text, imports: Array.from(texts, ([name, text]) => ({ name, text })) };
}

const DRAFT =
  /^https?:\/\/json-schema\.org\/(?:draft-0([467])\/|draft\/(2019-09|2020-12)\/)?schema#?$/;
const ROOT_URI = 'schema://registry/';
const URI_LENGTH_MAX = 2000;
/** The maximum length of a property name in a schema. It keeps comparisons of names cheap. */
const NAME_LENGTH_MAX = 2000;
const TYPE_MASKS = new Map<Json, number>(Object.entries(JSON_TYPE_BITS));
const FIRST_DRAFTS = new Map(
  Object.entries({
    const: 6,
    contains: 6,
    propertyNames: 6,
    if: 7,
    minContains: 2019,
    maxContains: 2019,
    dependentRequired: 2019,
    dependentSchemas: 2019,
    unevaluatedItems: 2019,
    unevaluatedProperties: 2019,
    prefixItems: 2020,
  }),
);
const SIZES = {
  Length: JSON_TYPE_BITS.string,
  Items: JSON_TYPE_BITS.array,
  Properties: JSON_TYPE_BITS.object,
};

interface Place {
  readonly value: Json;
  readonly parent?: Place;
  readonly key: string;
  scope: Scope;
}

/** A document, or a subschema with its own `$id`. */
interface Scope {
  readonly document: { readonly name: string; readonly text: string };
  readonly uri: string;
  readonly draft: number;
  readonly anchors: Map<string, Place>;
}

class Compiler {
  readonly #options: Options;
  readonly #budget = new SchemaWorkBudget();
  readonly #nodes = new Map<JsonObject, JsonSchemaNode>();
  readonly #places = new Map<JsonSchemaNode, Place>();
  readonly #imports = new Map<string, Place>();
  readonly #resources = new Map<string, Set<Place>>();
  readonly #references = new Map<JsonSchemaNode, Place>();
  readonly #patterns = new Map<string, JsonSchemaPattern>();
  readonly #heights = new Map<JsonSchemaNode, number>([
    [ANY_JSON_SCHEMA, 1],
    [MATCH_NOTHING_JSON_SCHEMA, 1],
  ]);

  constructor(options: Options) {
    this.#options = options;
  }

  compile({ text, imports }: SchemaSource): { root: JsonSchemaNode; json: Json } {
    const top = this.#document({ name: '', text }, ROOT_URI, 7);
    for (const each of imports) {
      const uri = resolveUri(each.name, top.scope.uri) ?? ROOT_URI;
      this.#imports.set(each.name, this.#document(each, uri, top.scope.draft));
    }
    for (const [node, place] of this.#references)
      node.allOf = [this.#node(this.#resolve(place)), ...node.allOf];
    for (const [node, place] of this.#places) this.#collectInPlaceSubschemas(node, place, 0);
    for (const node of this.#places.keys())
      if (node.unevaluatedProperties) this.#simplifyUnevaluated(node);
    return { root: this.#node(top), json: top.value };
  }

  #document(document: Scope['document'], uri: string, draft: number): Place {
    let value: Json;
    try {
      value = parseExactJson(document.text, SCHEMA_NESTING_DEPTH_MAX, JSON_DOCUMENT_VALUES_MAX);
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw new SchemaError(prefixOf(document) + error.message);
    }
    const place = { value, key: '', scope: { document, uri, draft, anchors: new Map() } };
    this.#openScope(place, uri);
    this.#node(place);
    return place;
  }

  #openScope(place: Place, uri: string): void {
    place.scope = { ...place.scope, uri, anchors: new Map([['', place]]) };
    this.#resources.set(uri, (this.#resources.get(uri) ?? new Set<Place>()).add(place));
  }

  #node(place: Place): JsonSchemaNode {
    const raw = place.value;
    this.#budget.spend(20);
    if (typeof raw === 'boolean') return raw ? ANY_JSON_SCHEMA : MATCH_NOTHING_JSON_SCHEMA;
    if (!isJsonObject(raw)) fail(place, 'a schema must be an object, true or false');
    let node = this.#nodes.get(raw);
    if (node !== undefined) return node;
    this.#budget.spend(130);
    this.#nodes.set(raw, (node = new JsonSchemaNode()));
    this.#places.set(node, place);
    node.raw = raw;
    // Up to draft 7, `$ref` replaces all keywords beside it.
    const replaced = this.#readIdsAndAnchors(place);
    for (const keyword of members(place)) {
      this.#budget.spend(10);
      if (replaced && !['$ref', 'definitions', '$defs'].includes(keyword.key)) continue;
      const first = FIRST_DRAFTS.get(keyword.key) ?? 4;
      if (first <= place.scope.draft) this.#applicator(node, keyword, place);
      else if (this.#options.strict && place.scope.document.name === '') {
        fail(
          keyword,
          `draft ${place.scope.draft} would ignore this keyword; set "$schema" to a later draft, such as "https://json-schema.org/draft/2020-12/schema"`,
        );
      }
    }
    return node;
  }

  /** Reads `$schema`, `$id` and anchors. Returns true if a `$ref` overrides its sibling keywords (up to draft 7). */
  #readIdsAndAnchors(place: Place): boolean {
    const dialect = child(place, '$schema');
    if (dialect !== undefined) {
      const match =
        DRAFT.exec(textAt(dialect)) ??
        fail(
          dialect,
          'only the drafts 4, 6, 7, 2019-09 and 2020-12 of json-schema.org are supported',
        );
      place.scope = { ...place.scope, draft: parseInt(match[1] ?? match[2] ?? '7', 10) };
    }
    const replaced = place.scope.draft <= 7 && child(place, '$ref') !== undefined;
    const id = child(place, place.scope.draft === 4 ? 'id' : '$id');
    if (id !== undefined && !(replaced && place.parent)) {
      const [address, anchor] = textAt(id).split('#');
      if (address)
        this.#openScope(
          place,
          this.#uri(address, id) ??
            fail(id, `must be a URI of at most ${URI_LENGTH_MAX} characters`),
        );
      if (anchor) place.scope.anchors.set(anchor, place);
    }
    for (const anchor of [child(place, '$anchor'), child(place, '$dynamicAnchor')]) {
      if (anchor !== undefined) place.scope.anchors.set(textAt(anchor), place);
    }
    return replaced;
  }

  /** Compiles a keyword that has subschemas, such as `allOf`. Other keywords go to `#assertion`. */
  #applicator(node: JsonSchemaNode, at: Place, parent: Place): void {
    const { key, value, scope } = at;
    const list = (): JsonSchemaNode[] => elements(at).map((each) => this.#node(each));
    const sibling = (name: string): JsonSchemaNode | undefined => {
      const place = child(parent, name);
      return place && this.#node(place);
    };
    switch (key) {
      case '$ref':
        this.#references.set(node, at);
        break;
      case '$dynamicRef':
      case '$recursiveRef':
        return fail(at, 'this keyword is not supported; use "$ref"');
      case 'definitions':
      case '$defs':
        for (const each of members(at)) this.#node(each);
        break;
      case 'allOf':
      case 'anyOf':
      case 'oneOf':
        if (elements(at).length === 0) fail(at, 'must have at least one schema');
        if (key === 'allOf') node.allOf = list();
        else node.unions = [...node.unions, { keyword: key, branches: list() }];
        break;
      case 'not':
      case 'additionalProperties':
      case 'propertyNames':
      case 'unevaluatedItems':
      case 'unevaluatedProperties':
        node[key] = this.#node(at);
        break;
      case 'if':
        node.condition = [
          this.#node(at),
          sibling('then') ?? ANY_JSON_SCHEMA,
          sibling('else') ?? ANY_JSON_SCHEMA,
        ];
        break;
      case 'then':
      case 'else':
      case 'additionalItems':
        this.#node(at);
        break;
      case 'prefixItems':
        node.prefixItems = list();
        break;
      case 'items':
        if (!Array.isArray(value)) node.items = this.#node(at);
        else if (scope.draft === 2020)
          fail(at, 'draft 2020-12 has "prefixItems" for a list of schemas');
        else [node.prefixItems, node.items] = [list(), sibling('additionalItems')];
        break;
      case 'contains': {
        const [min = 1, max = Infinity] = ['minContains', 'maxContains'].map((name) => {
          const place = child(parent, name);
          return place && scope.draft >= 2019 ? this.#nonNegativeInteger(place) : undefined;
        });
        node.contains = { node: this.#node(at), min, max, evaluates: scope.draft === 2020 };
        break;
      }
      case 'properties':
        node.properties = new Map(members(at).map((each) => [each.key, this.#node(each)]));
        node.tags = [...node.properties].filter(([, { values }]) => values?.size === 1);
        break;
      case 'patternProperties':
        node.patternProperties = members(at).map((each) => [
          this.#pattern(each.key, each),
          this.#node(each),
        ]);
        break;
      case 'dependencies':
      case 'dependentRequired':
      case 'dependentSchemas':
        node.dependencies = node.dependencies.concat(
          members(at).map((each) => {
            const names =
              key === 'dependencies' ? Array.isArray(each.value) : key === 'dependentRequired';
            return [
              each.key,
              this.#node(
                names ? { ...each, value: { required: elements(each).map(textAt) } } : each,
              ),
            ] as const;
          }),
        );
        break;
      default:
        this.#assertion(node, at);
    }
  }

  /** Compiles a JSON Schema keyword that has no subschemas, such as `minimum`. Unknown keywords are ignored. */
  #assertion(node: JsonSchemaNode, at: Place): void {
    const { key, value, scope } = at;
    const side = /min/i.test(key) ? 1 : -1;
    switch (key) {
      case 'type':
        node.types = 0;
        for (const each of Array.isArray(value) ? elements(at) : [at]) {
          node.types |=
            TYPE_MASKS.get(each.value) ??
            fail(
              each,
              `${clippedText(exactJsonText(each.value))} is no type; use ${Object.keys(
                JSON_TYPE_BITS,
              )
                .map((name) => `"${name}"`)
                .join(', ')}`,
            );
        }
        break;
      case 'enum':
      case 'const': {
        const entries = (key === 'enum' ? elements(at) : [at]).map(
          (each) => [jsonEqualityKey(each.value, this.#budget), each.value] as const,
        );
        this.#budget.spend(20 * entries.length);
        node.values = new Map(entries.filter(([each]) => node.values?.has(each) ?? true));
        break;
      }
      case 'minimum':
      case 'maximum':
      case 'exclusiveMinimum':
      case 'exclusiveMaximum': {
        const flag = side > 0 ? 'exclusiveMinimum' : 'exclusiveMaximum';
        if (key === flag && scope.draft === 4 && typeof value === 'boolean') break;
        if (!isJsonNumeric(value)) fail(at, `must be a number in draft ${scope.draft}`);
        const exclusive = key === flag || node.raw[flag] === true;
        node.bounds = [
          ...node.bounds,
          {
            keyword: exclusive ? flag : key,
            types: JSON_TYPE_BITS.number,
            limit: value,
            side,
            exclusive,
          },
        ];
        break;
      }
      case 'multipleOf':
        if (!isJsonNumeric(value) || compareJsonNumerics(value, 0, this.#budget) <= 0)
          fail(at, 'must be a number above 0');
        node.multipleOf = value;
        break;
      case 'pattern':
        node.pattern = this.#pattern(interned(textAt(at)), at);
        break;
      case 'format':
        node.format = interned(textAt(at));
        break;
      case 'uniqueItems':
        node.uniqueItems = typeof value === 'boolean' ? value : fail(at, 'must be true or false');
        break;
      case 'required':
        if (!Array.isArray(value)) fail(at, 'must be an array of names, beside "properties"');
        this.#budget.spend(40 * value.length);
        node.required = [...new Set(elements(at).map(textAt))].map((name) =>
          interned(checkedName(at, name)),
        );
        break;
      default:
        if (!key.startsWith('min') && !key.startsWith('max')) break;
        for (const [size, types] of Object.entries(SIZES)) {
          if (key.slice(3) === size)
            node.bounds = [
              ...node.bounds,
              { keyword: key, types, limit: this.#nonNegativeInteger(at), side, exclusive: false },
            ];
        }
    }
  }

  #nonNegativeInteger(at: Place): number {
    const whole =
      isJsonNumeric(at.value) && jsonTypeBitOf(at.value, this.#budget) === JSON_TYPE_BITS.integer
        ? Number(jsonNumericText(at.value))
        : -1;
    return whole >= 0
      ? Math.min(whole, Number.MAX_SAFE_INTEGER)
      : fail(at, 'must be an integer, 0 or more');
  }

  #pattern(source: string, at: Place): JsonSchemaPattern {
    try {
      const pattern = this.#patterns.get(source) ?? {
        source,
        matches: this.#options.compilePattern(source, this.#budget),
      };
      this.#patterns.set(source, pattern);
      return pattern;
    } catch (error) {
      if (error instanceof SchemaWorkBudgetError)
        fail(
          at,
          `the schema is too complex with this pattern; use "maxLength" in place of large counts`,
        );
      if (!(error instanceof SyntaxError)) throw error;
      return fail(at, `the pattern cannot be used: ${error.message}`);
    }
  }

  #uri(address: string, at: Place): string | undefined {
    this.#budget.spend(50 + address.length + at.scope.uri.length);
    return resolveUri(address, at.scope.uri);
  }

  #resolve(at: Place): Place {
    const [address = '', encoded = ''] = textAt(at).split('#');
    const quoted = JSON.stringify(clippedText(textAt(at)));
    let target =
      address === ''
        ? at.scope.anchors.get('')
        : (this.#imports.get(address) ?? this.#imports.get(textAt(at)));
    if (target === undefined) {
      const found = [...(this.#resources.get(this.#uri(address, at) ?? '') ?? [])];
      if (
        found.length > 1 &&
        new Set(found.map(({ value }) => jsonEqualityKey(value, this.#budget))).size > 1
      )
        fail(at, `different schemas have the id ${quoted}`);
      target =
        found[0] ??
        fail(
          at,
          `${quoted} is not among the references, and is never fetched; register it, and add a reference with this name`,
        );
    }
    const [anchor = '', ...pointer] = unescape(encoded).split('/');
    target = target.scope.anchors.get(anchor);
    for (const step of pointer) {
      this.#budget.spend(10);
      target = target && child(target, step.replaceAll('~1', '/').replaceAll('~0', '~'));
      // If the `$ref` path enters a compiled subschema, use the base URI that its `$id` may set.
      const known = isJsonObject(target?.value) && this.#nodes.get(target.value);
      if (known) target = this.#places.get(known);
    }
    return target ?? fail(at, `${quoted} points to nothing`);
  }

  /** Lists the subschemas of `allOf`, `anyOf`, `if` etc. in `node.inPlace`. Returns how deeply they nest. */
  #collectInPlaceSubschemas(node: JsonSchemaNode, from: Place, depth: number): number {
    const place = this.#places.get(node) ?? from;
    let height = this.#heights.get(node);
    if (height === 0)
      fail(from, 'the references form a loop that never reaches a property or an item');
    if (depth + (height ?? 1) > SCHEMA_NESTING_DEPTH_MAX)
      fail(place, `the references are nested deeper than ${SCHEMA_NESTING_DEPTH_MAX} levels`);
    if (height !== undefined) return height;
    this.#heights.set(node, 0);
    node.inPlace = node.allOf.concat(
      ...node.unions.map(({ branches }) => branches),
      node.not ?? [],
      node.condition ?? [],
      node.dependencies.map(([, each]) => each),
    );
    height =
      1 +
      node.inPlace.reduce(
        (most, each) => Math.max(most, this.#collectInPlaceSubschemas(each, place, depth + 1)),
        0,
      );
    this.#heights.set(node, height);
    return height;
  }

  /**
   * Rewrites `unevaluatedProperties` as `additionalProperties` where both mean the same, because
   * the compatibility check understands only the latter.
   */
  #simplifyUnevaluated(node: JsonSchemaNode): void {
    const parts = expandAllOfAndRefs([node], this.#budget);
    const plain = (part: JsonSchemaNode): boolean =>
      part.inPlace.length === part.allOf.length &&
      !part.additionalProperties &&
      (part === node || (!part.unevaluatedProperties && part.patternProperties.length === 0));
    if (!parts.every(plain)) return;
    const names = parts.flatMap(({ properties }) => [...properties.keys()]);
    this.#budget.spend(10 * names.length);
    node.properties = new Map(
      names.map((name) => [name, node.properties.get(name) ?? ANY_JSON_SCHEMA]),
    );
    node.additionalProperties = node.unevaluatedProperties;
    node.unevaluatedProperties = undefined;
  }
}

function resolveUri(address: string, base: string): string | undefined {
  if (address.length > URI_LENGTH_MAX) return undefined;
  // Fall back on ROOT_URI if the base is a URN, to which nothing can be relative.
  const usable = [base, ROOT_URI].find((each) => URL.canParse(address, each));
  return usable && new URL(address, usable).href.split('#')[0];
}

function child(parent: Place, key: string): Place | undefined {
  const from = parent.value;
  const value = isJsonObject(from)
    ? ownJsonProperty(from, key)
    : Array.isArray(from) && /^\d+$/.test(key)
      ? from[Number(key)]
      : undefined;
  return value === undefined ? undefined : { value, parent, key, scope: parent.scope };
}

function members(parent: Place): Place[] {
  if (!isJsonObject(parent.value)) fail(parent, 'must be an object');
  return Object.entries(parent.value).map(([key, value]) => ({
    value,
    parent,
    key: checkedName(parent, key),
    scope: parent.scope,
  }));
}

function checkedName(at: Place, name: string): string {
  if (name.length > NAME_LENGTH_MAX) fail(at, `a name has more than ${NAME_LENGTH_MAX} characters`);
  return name;
}

function elements(parent: Place): Place[] {
  if (!Array.isArray(parent.value)) fail(parent, 'must be an array');
  return parent.value.map((value, index) => ({
    value,
    parent,
    key: String(index),
    scope: parent.scope,
  }));
}

/** Interns a string by using it as a property name, so that V8 compares it in constant time. */
function interned(text: string): string {
  const holder = {};
  setOwnProperty(holder, text, true);
  return Object.keys(holder)[0] ?? text;
}

const textAt = (at: Place): string =>
  typeof at.value === 'string' ? at.value : fail(at, 'must be a string');
const prefixOf = ({ name }: Scope['document']): string =>
  name === '' ? '' : `${clippedText(name)}: `;

function fail(place: Place, cause: string): never {
  const path = [];
  for (let at = place; at.parent; at = at.parent)
    path.unshift(Array.isArray(at.parent.value) ? Number(at.key) : at.key);
  const { document } = place.scope;
  const where = path.length === 0 ? '' : `${jsonPathText(path)}: `;
  throw new SchemaError(
    `${prefixOf(document)}${lineAndColumnOfJsonPath(document.text, path)}: ${where}${cause}`,
  );
}
