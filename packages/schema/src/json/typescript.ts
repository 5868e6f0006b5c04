/** Generates a TypeScript type from a JSON Schema. The type covers all valid values, and maybe some invalid ones. */
import { ExactNumber, isJsonObject } from '../exact-json.ts';
import type { Json } from '../exact-json.ts';
import type { GeneratedSchemaCode, SchemaDefinition } from '../typed-schema.ts';
import {
  ALL_JSON_TYPE_BITS,
  ANY_JSON_SCHEMA,
  MATCH_NOTHING_JSON_SCHEMA,
  JSON_TYPE_BITS,
} from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import { compileJsonSchema, schemaTextWithAllReferences } from './compile.ts';
import { compileJsonSchemaPattern } from './pattern.ts';

export function generateJsonSchemaTypeScript(
  name: string,
  definition: SchemaDefinition,
): GeneratedSchemaCode {
  const writer = new TypeWriter(
    name,
    compileJsonSchema(schemaTextWithAllReferences(definition), {
      compilePattern: compileJsonSchemaPattern,
    }).root,
  );
  const lines = writer.declarations();
  const constants = new Map<SchemaDefinition, string>();
  const referencesOf = ({ references }: SchemaDefinition): string =>
    `[${references.map((each) => `{ name: ${quote(each.name)}, subject: ${quote(each.subject)}, definition: ${constantOf(each.definition)} }`).join(', ')}]`;
  const constantOf = (each: SchemaDefinition): string => {
    const known = constants.get(each);
    if (known !== undefined) return known;
    const constant = `${name}_reference${constants.size + 1}`;
    constants.set(each, constant);
    lines.push(
      `const ${constant} = { text: ${quote(each.text)}, references: ${referencesOf(each)} };`,
    );
    return constant;
  };
  const options =
    definition.references.length === 0 ? '' : `, { references: ${referencesOf(definition)} }`;
  lines.push(
    `export const ${name}Schema = jsonSchema<${name}>(${quote(definition.text)}${options});`,
  );
  return {
    imports: ["import { jsonSchema } from '@relevo/client/json-schema';"],
    code: `${lines.join('\n\n')}\n`,
  };
}

class TypeWriter {
  readonly #prefix: string;
  /** The TypeScript names of the root and of each `$ref` target. Recursive types need them. */
  readonly #names = new Map<JsonSchemaNode, string>();
  readonly #taken = new Set<string>();

  constructor(name: string, root: JsonSchemaNode) {
    this.#prefix = name;
    this.#names.set(root, name);
  }

  declarations(): string[] {
    // The iteration also reaches the names that `#type` adds to the map.
    return Array.from(
      this.#names,
      ([node, name]) => `${comment(node, '')}export type ${name} = ${this.#type(node, '')};`,
    );
  }

  #named(node: JsonSchemaNode, reference: string): string {
    let name = this.#names.get(node);
    if (name !== undefined) return name;
    name = `${this.#prefix}_${reference
      .split('/')
      .at(-1)
      ?.replace(/\.json$|\W/g, '')}`;
    while (this.#taken.has(name)) name += this.#names.size;
    this.#taken.add(name);
    this.#names.set(node, name);
    return name;
  }

  #type(node: JsonSchemaNode, indent: string, allowed = ALL_JSON_TYPE_BITS): string {
    if (node.values) return union([...node.values.values()].map(literal));
    const types = node.types & allowed;
    const reference = node.raw['$ref'];
    const parts = [
      ...node.allOf.map((each, index) => [
        index === 0 && typeof reference === 'string'
          ? this.#named(each, reference)
          : this.#type(each, indent, types),
      ]),
      ...node.unions.map(({ branches }) => branches.map((each) => this.#type(each, indent, types))),
    ].map(union);
    const shaped =
      node.properties.size + node.required.length + node.prefixItems.length > 0 ||
      node.items ||
      node.additionalProperties;
    if (shaped || (parts.length === 0 && types !== ALL_JSON_TYPE_BITS)) {
      const own: string[] = (['string', 'number', 'boolean', 'null'] as const).filter(
        (type) => types & JSON_TYPE_BITS[type],
      );
      if (types & JSON_TYPE_BITS.array) own.unshift(this.#array(node, indent));
      if (types & JSON_TYPE_BITS.object) own.unshift(this.#object(node, indent));
      parts.unshift(union(own));
    }
    return parts.length > 1 ? parts.map(grouped).join(' & ') : (parts[0] ?? 'unknown');
  }

  #array({ prefixItems, items = ANY_JSON_SCHEMA, bounds }: JsonSchemaNode, indent: string): string {
    const rest = `${grouped(this.#type(items, indent))}[]`;
    if (prefixItems.length === 0) return rest;
    const min = Number(bounds.find(({ keyword }) => keyword === 'minItems')?.limit ?? 0);
    const first = prefixItems.map(
      (each, index) => grouped(this.#type(each, indent)) + (index < min ? '' : '?'),
    );
    return `[${[...first, ...(items === MATCH_NOTHING_JSON_SCHEMA ? [] : [`...${rest}`])].join(', ')}]`;
  }

  #object(node: JsonSchemaNode, outer: string): string {
    const indent = `${outer}  `;
    const required = new Set(node.required);
    const lines = [...new Set([...node.properties.keys(), ...required])].map((name) => {
      const each = node.properties.get(name) ?? ANY_JSON_SCHEMA;
      const key = /^[a-z_$][\w$]*$/i.test(name) ? name : quote(name);
      return `${comment(each, indent)}${indent}${key}${required.has(name) ? '' : '?'}: ${this.#type(each, indent)};`;
    });
    const patterns = node.patternProperties.map(([, each]) => each);
    // An object with declared properties gets an index signature only if its schema explicitly
    // allows more. That way, a misspelled property is a compile error.
    if (lines.length === 0) {
      lines.push(
        `${indent}[name: string]: ${union([...patterns, node.additionalProperties ?? ANY_JSON_SCHEMA].map((each) => this.#type(each, indent)))};`,
      );
    } else if (
      patterns.length > 0 ||
      (node.additionalProperties ?? MATCH_NOTHING_JSON_SCHEMA) !== MATCH_NOTHING_JSON_SCHEMA
    )
      lines.push(`${indent}[name: string]: unknown;`);
    return `{\n${lines.join('\n')}\n${outer}}`;
  }
}

const quote = (text: string): string =>
  JSON.stringify(text).replace(/[\u2028\u2029]/g, (end) => `\\u${end.charCodeAt(0).toString(16)}`);
const union = (types: readonly string[]): string => [...new Set(types)].join(' | ') || 'never';
const grouped = (type: string): string => (/[|&]/.test(type) ? `(${type})` : type);

function literal(value: Json): string {
  if (value instanceof ExactNumber) return 'number';
  if (Array.isArray(value)) return `[${value.map(literal).join(', ')}]`;
  if (!isJsonObject(value)) return typeof value === 'string' ? quote(value) : String(value);
  return `{ ${Object.entries(value)
    .map(([name, item]) => `${quote(name)}: ${literal(item)}`)
    .join('; ')} }`;
}

/** Turns `description` into a doc comment, escaped so that it can neither end it nor be a compiler directive. */
function comment({ raw: { description } }: JsonSchemaNode, indent: string): string {
  if (typeof description !== 'string') return '';
  return `${indent}/** ${description.replace(/\s+/g, ' ').replaceAll('*/', '*\\/').replaceAll('@', '\\@')} */\n`;
}
