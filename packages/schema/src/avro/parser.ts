/** Parses the JSON text of an Avro schema into `AvroType` objects. As in Java, the JSON may contain comments. */
import { Buffer } from 'node:buffer';
import { isJsonObject, parseExactJson, lineAndColumnOfJsonPath } from '../exact-json.ts';
import type { Json, JsonObject } from '../exact-json.ts';
import { SCHEMA_IMPORTS_MAX, SCHEMA_BYTES_MAX, SCHEMA_WITH_IMPORTS_BYTES_MAX } from '../limits.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { SchemaSource } from '../schema.ts';
import type { SchemaDefinition } from '../typed-schema.ts';
import { AvroType, AVRO_PRIMITIVES } from './avro-type.ts';
import type { AvroRecordField } from './avro-type.ts';
import { canonicalAvroSchemaText } from './canonical.ts';
import { AvroValueEncoder } from './encoder.ts';
import { isNonNegativeInt32, avroLogicalTypeOf } from './logical-types.ts';
import { AVRO_WORK_STEPS_MAX } from './walk.ts';

/** How strictly to parse. `strict` rejects invalid names and defaults; `literal` also rejects invalid decimals. */
type Checks = 'none' | 'strict' | 'literal';

const NAME_LENGTH_MAX = 500;
/** This limits the fields, branches, symbols and aliases of a schema and its references. */
const PARTS_MAX = 100_000;
const NAME = /^[\p{L}_][\p{L}\p{Nd}_]*$/u;
const FULL_NAME = /^(?:[\p{L}_][\p{L}\p{Nd}_]*(?:\.|$))+$/u;
const STRING_OR_COMMENT = /"[^"\\]*(?:\\.[^"\\]*)*"?|\/\/.*|\/\*[^]*?(?:\*\/|$)/g;

/** Parses a schema and its references, or throws a `SchemaError`. `imported` has the names that references define. */
export function parseAvroTypes(
  { text, imports }: SchemaSource,
  checks: Checks = 'none',
): { root: AvroType; imported: ReadonlySet<string> } {
  checkSchemaSourceSize({ text, imports });
  const scope: Scope = { types: new Map(), parts: 0 };
  for (const each of imports)
    new Parser(each.text, scope, 'none', `reference "${each.name}", `).parse();
  const imported = new Set(scope.types.keys());
  return { root: new Parser(text, scope, checks, '').parse(), imported };
}

export function checkSchemaSourceSize({ text, imports }: SchemaSource): void {
  const bytes = Buffer.byteLength(text);
  if (bytes > SCHEMA_BYTES_MAX)
    throw new SchemaError(`the schema has more than ${SCHEMA_BYTES_MAX} bytes`);
  if (imports.length > SCHEMA_IMPORTS_MAX)
    throw new SchemaError(`the schema has more than ${SCHEMA_IMPORTS_MAX} references`);
  if (
    imports.reduce((sum, each) => sum + Buffer.byteLength(each.text), bytes) >
    SCHEMA_WITH_IMPORTS_BYTES_MAX
  )
    throw new SchemaError(
      `the schema and its references have more than ${SCHEMA_WITH_IMPORTS_BYTES_MAX} bytes`,
    );
}

export function avroSchemaSourceOf(root: SchemaDefinition): SchemaSource {
  const names = new Map<string, string>();
  const visit = ({ references }: SchemaDefinition): void => {
    for (const { name, definition } of references) {
      if (names.has(definition.text)) continue;
      visit(definition);
      names.set(definition.text, name);
    }
  };
  visit(root);
  return { text: root.text, imports: Array.from(names, ([text, name]) => ({ name, text })) };
}

interface Scope {
  readonly types: Map<string, AvroType>;
  parts: number;
}

/** The path to a value in the schema's JSON, for error messages. Undefined is the root. */
type Place = readonly [parent: Place, key: string | number] | undefined;

class Parser {
  readonly #text: string;
  readonly #scope: Scope;
  readonly #checks: Checks;
  readonly #origin: string;
  readonly #defaults: [AvroRecordField, Place][] = [];
  readonly #unfinished = new Set<string>();

  constructor(text: string, scope: Scope, checks: Checks, origin: string) {
    const blank = (token: string) => (token[0] === '"' ? token : token.replace(/./g, ' '));
    this.#text = /\/[/*]/.test(text) ? text.replace(STRING_OR_COMMENT, blank) : text;
    this.#scope = scope;
    this.#checks = checks;
    this.#origin = origin;
  }

  parse(): AvroType {
    let json;
    try {
      json = parseExactJson(this.#text);
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw new SchemaError(this.#origin + error.message, { cause: error });
    }
    const root = this.#type(json, '', undefined);
    // Validate defaults after parsing, because a field's type may be the record that contains it.
    const encoder = new AvroValueEncoder(AVRO_WORK_STEPS_MAX / 2);
    for (const [field, place] of this.#defaults) {
      try {
        encoder.payload(field.type, field.default, 'lax-default');
      } catch (error) {
        if (!(error instanceof PayloadError)) throw error;
        this.#fail(place, `the default of "${field.name}" is invalid: ${error.message}`);
      }
    }
    return root;
  }

  #type(given: Json | undefined, namespace: string, place: Place): AvroType {
    if (Array.isArray(given)) return this.#union(given, namespace, place);
    const json = typeof given === 'string' ? { type: given } : given;
    if (given === undefined) this.#fail(place, `"${place?.[1]}" is missing`);
    if (given === null) this.#fail(place, 'the type "null" needs quotes');
    if (!isJsonObject(json)) this.#fail(place, 'a type must be a name, an object or an array');
    const name = this.#name(json['type'], [place, 'type']);
    const primitive = AVRO_PRIMITIVES.find((each) => each === name);
    if (primitive) return this.#withLogicalType(new AvroType(primitive, json), place);
    if (json === given) {
      const kind = name === 'error' ? 'record' : COMPLEX.find((each) => each === name);
      if (kind === 'array' || kind === 'map') {
        const [type, key] = [new AvroType(kind, json), kind === 'map' ? 'values' : 'items'];
        type.items = this.#type(json[key], namespace, [place, key]);
        return type;
      }
      if (kind) return this.#definition(kind, json, namespace, place);
    }
    const { types } = this.#scope;
    const found = types.get(fullName(name, namespace)) ?? types.get(name);
    if (found) return found;
    const hint = COMPLEX.some((each) => each === name)
      ? `write {"type": "${name}", …} in its place`
      : `define it before this place, add a reference, or use one of ${AVRO_PRIMITIVES.join(', ')}`;
    return this.#fail([place, 'type'], `the type "${name}" is unknown; ${hint}`);
  }

  #union(json: Json[], namespace: string, place: Place): AvroType {
    const type = new AvroType('union');
    type.branches = this.#list(json, place, (each, at) =>
      Array.isArray(each)
        ? this.#fail(at, 'a union cannot contain a union')
        : this.#type(each, namespace, at),
    );
    type.indexes = this.#indexes(
      type.branches.map((each) => each.name),
      place,
    );
    return type;
  }

  #definition(
    kind: 'record' | 'enum' | 'fixed',
    json: JsonObject,
    around: string,
    place: Place,
  ): AvroType {
    const at = (key: string): Place => [place, key];
    const given = this.#name(json['namespace'] ?? around, at('namespace'));
    const name = this.#name(
      fullName(this.#name(json['name'], at('name')), given),
      at('name'),
      FULL_NAME,
    );
    const type = new AvroType(kind, json, name);
    if (
      type.shortName === '' ||
      name.startsWith('.') ||
      AVRO_PRIMITIVES.some((each) => each === name)
    )
      this.#fail(at('name'), `a type cannot be called "${name}"`);
    const { namespace } = type;
    const earlier = this.#scope.types.get(name);
    const clash = () => this.#fail(at('name'), `"${name}" already has another definition`);
    if (this.#unfinished.has(name)) clash();
    this.#unfinished.add(name);
    if (!earlier) this.#scope.types.set(name, type);
    type.aliases = this.#aliases(json, place, (alias) => fullName(alias, namespace));
    if (kind === 'record') {
      type.fields = this.#list(json['fields'], at('fields'), (each, inner) =>
        this.#field(each, namespace, inner),
      );
      type.indexes = this.#indexes(
        type.fields.map((each) => each.name),
        at('fields'),
      );
    } else if (kind === 'enum') {
      type.symbols = this.#list(json['symbols'], at('symbols'), (each, inner) =>
        this.#name(each, inner, NAME),
      );
      type.indexes = this.#indexes(type.symbols, at('symbols'));
      if (typeof json['default'] === 'string' && !type.indexes.has(json['default']))
        this.#fail(at('default'), 'the default is not one of the symbols');
    } else {
      type.size = isNonNegativeInt32(json['size'])
        ? json['size']
        : this.#fail(at('size'), '"size" must be a number of bytes');
    }
    this.#unfinished.delete(name);
    if (!earlier) return this.#withLogicalType(type, place);
    // A type may be defined twice if both definitions are equal, as when two imports contain it.
    const textOf = (each: AvroType) =>
      canonicalAvroSchemaText(each, (other) => other !== name, true);
    return textOf(earlier) === textOf(type) ? earlier : clash();
  }

  #field(json: Json, namespace: string, place: Place): AvroRecordField {
    if (!isJsonObject(json)) this.#fail(place, 'a field must be an object with "name" and "type"');
    const name = this.#name(json['name'], [place, 'name'], NAME);
    const type = this.#type(json['type'], namespace, [place, 'type']);
    const { order = 'ascending' } = json;
    if (typeof order !== 'string' || !/^(ascending|descending|ignore)$/i.test(order))
      this.#fail([place, 'order'], '"order" must be ascending, descending or ignore');
    let value = json['default'];
    // Java reads a quoted default of these types as a number.
    if ((type.kind === 'float' || type.kind === 'double') && typeof value === 'string')
      if (Number.isFinite(Number(value)) && value.trim() !== '') value = Number(value);
    const field = { name, type, aliases: this.#aliases(json, place, String), default: value, json };
    if (value !== undefined && this.#checks !== 'none')
      this.#defaults.push([field, [place, 'default']]);
    return field;
  }

  #withLogicalType(type: AvroType, place: Place): AvroType {
    type.logical = avroLogicalTypeOf(type.kind, type.json);
    if (this.#checks === 'literal' && type.json['logicalType'] === 'decimal' && !type.logical)
      this.#fail(
        place,
        'a decimal needs bytes or a large enough fixed, a precision, and a scale from 0 to the precision',
      );
    return type;
  }

  #aliases({ aliases }: JsonObject, place: Place, qualify: (alias: string) => string): string[] {
    if (aliases === undefined) return [];
    return [
      ...new Set(
        this.#list(aliases, [place, 'aliases'], (each, at) => qualify(this.#name(each, at))),
      ),
    ];
  }

  #list<T>(json: Json | undefined, place: Place, parse: (item: Json, place: Place) => T): T[] {
    if (!Array.isArray(json)) this.#fail(place, `"${place?.[1]}" must be an array`);
    if ((this.#scope.parts += json.length) > PARTS_MAX)
      this.#fail(place, `there are more than ${PARTS_MAX} fields, branches, symbols and aliases`);
    return json.map((item, index) => parse(item, [place, index]));
  }

  #indexes(names: readonly string[], place: Place): Map<string, number> {
    const indexes = new Map<string, number>();
    for (const [index, name] of names.entries()) {
      if (indexes.has(name)) this.#fail([place, index], `"${name}" occurs twice`);
      indexes.set(name, index);
    }
    return indexes;
  }

  #name(json: Json | undefined, place: Place, pattern?: RegExp): string {
    if (json === undefined) this.#fail(place, `"${place?.[1]}" is missing`);
    if (typeof json !== 'string') this.#fail(place, 'expected a name in double quotes');
    if (json.length > NAME_LENGTH_MAX)
      this.#fail(place, `a name has more than ${NAME_LENGTH_MAX} characters`);
    if (this.#checks !== 'none' && pattern?.test(json) === false)
      this.#fail(
        place,
        `the name "${json}" must consist of letters, digits and _, and not begin with a digit`,
      );
    return json;
  }

  #fail(place: Place, cause: string): never {
    const path = [];
    for (let at = place; at !== undefined; at = at[0]) path.unshift(at[1]);
    throw new SchemaError(`${this.#origin}${lineAndColumnOfJsonPath(this.#text, path)}: ${cause}`);
  }
}

const COMPLEX = ['record', 'enum', 'fixed', 'array', 'map'] as const;

/** Qualifies a name with the namespace, unless it has a dot. A leading dot stands for the empty namespace. */
function fullName(name: string, namespace: string): string {
  const dot = name.lastIndexOf('.');
  if (dot === 0) return name.slice(1);
  return dot > 0 || namespace === '' ? name : `${namespace}.${name}`;
}
