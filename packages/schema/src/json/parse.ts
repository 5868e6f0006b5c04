import { exactJsonText } from '../exact-json.ts';
import type { Json } from '../exact-json.ts';
import { canonicalJsonKey } from '../key-form.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type {
  SchemaFinding,
  SchemaHistory,
  SchemaReaderOptions,
  SchemaParseOptions,
  PayloadWithoutSchemaId,
  Schema,
  SchemaSource,
} from '../schema.ts';
import { compileJsonSchema } from './compile.ts';
import { reachableJsonSchemaNodes } from './derived/closed-form.ts';
import { changedDefaults } from './derived/changed-defaults.ts';
import { jsonSchemaNotesOf } from './derived/notes.ts';
import { derivedSchemaIncompatibilities } from './derived/versions.ts';
import { jsonSchemaTitle } from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import { compileJsonSchemaPattern } from './pattern.ts';
import { decodeJsonPayload, utf8SchemaPayloadOf } from './payload.ts';
import { passesFastJsonSchemaScan } from './scan.ts';
import { validateValueAgainstJsonSchema } from './validate.ts';
import { jsonSchemaEvolutionWarnings } from './warnings.ts';

const COMPUTED =
  "the topic's definition has a computed default, so each reader would get another value; give the field, or send with the definition";

/** Parses a JSON Schema. Throws a `SchemaError` if it is invalid. */
export function parseJsonSchema(source: SchemaSource, options?: SchemaParseOptions): Schema {
  const { root, json } = compileJsonSchema(source, {
    ...options,
    compilePattern: compileJsonSchemaPattern,
  });
  return new JsonSchema(
    root,
    json,
    source.text.includes('relevo:computed=') ? withoutComputedDefaults(source) : undefined,
  );
}

/** Compiles a stricter schema, in which properties with a default like `Date.now()` are required. */
function withoutComputedDefaults(source: SchemaSource): JsonSchemaNode {
  const { root } = compileJsonSchema(source, { compilePattern: compileJsonSchemaPattern });
  for (const node of reachableJsonSchemaNodes([root])) {
    const names = jsonSchemaNotesOf(node.raw, 'computed');
    if (names.length > 0) node.required = [...new Set([...node.required, ...names])];
  }
  return root;
}

class JsonSchema implements Schema {
  readonly type = 'JSON';
  readonly canonical: string;
  readonly #root: JsonSchemaNode;
  readonly #json: Json;
  /** A stricter schema for `fromJson`. It requires the fields whose defaults only the user's code can compute. */
  readonly #complete: JsonSchemaNode | undefined;

  constructor(root: JsonSchemaNode, json: Json, complete: JsonSchemaNode | undefined) {
    this.#complete = complete;
    this.#root = root;
    this.#json = json;
    this.canonical = exactJsonText(json);
  }

  normalized(): string {
    return exactJsonText(this.#json, { sorted: true });
  }

  recordName(): string | undefined {
    return jsonSchemaTitle(this.#root);
  }

  incompatibilities(writer: Schema, { isTyped }: SchemaReaderOptions = {}): SchemaFinding[] {
    return derivedSchemaIncompatibilities(this.#root, this.#rootOf(writer), isTyped || undefined);
  }

  warnings(writer: Schema, { versions = [] }: SchemaHistory = {}): SchemaFinding[] {
    const roots = versions.map((version) => this.#rootOf(version));
    return [
      ...jsonSchemaEvolutionWarnings(this.#root, this.#rootOf(writer)),
      ...changedDefaults(this.#root, this.#rootOf(writer), roots),
    ];
  }

  check(payload: PayloadWithoutSchemaId): SchemaFinding | undefined {
    if (passesFastJsonSchemaScan(this.#root, payload.bytes)) return undefined;
    try {
      return validateValueAgainstJsonSchema(this.#root, decodeJsonPayload(payload).value);
    } catch (error) {
      if (error instanceof PayloadError) return error.finding;
      throw error;
    }
  }

  checkRead(payload: PayloadWithoutSchemaId): SchemaFinding | undefined {
    return this.check(payload);
  }

  /** Returns the payload on one line, without validating it against the schema. */
  toJson(payload: PayloadWithoutSchemaId): string {
    return oneLine(decodeJsonPayload(payload).text);
  }

  fromJson(json: string): PayloadWithoutSchemaId {
    // Write lone surrogates as \uXXXX escapes, because encoding them as UTF-8 would corrupt them.
    const text = json
      .replace(/^\uFEFF/, '')
      .replace(/\p{Surrogate}/gu, (half) => `\\u${half.charCodeAt(0).toString(16)}`);
    const finding = this.check(utf8SchemaPayloadOf(text));
    if (finding) throw new PayloadError(finding);
    const lacking =
      this.#complete &&
      validateValueAgainstJsonSchema(
        this.#complete,
        decodeJsonPayload(utf8SchemaPayloadOf(text)).value,
      );
    if (lacking) throw new PayloadError({ ...lacking, message: `${lacking.message}: ${COMPUTED}` });
    return utf8SchemaPayloadOf(oneLine(text));
  }

  canonicalKey(payload: PayloadWithoutSchemaId): PayloadWithoutSchemaId {
    return canonicalJsonKey(this.#root, payload);
  }

  #rootOf(other: Schema): JsonSchemaNode {
    if (other instanceof JsonSchema) return other.#root;
    throw new SchemaError(`a JSON Schema cannot be compared with ${other.type}`);
  }
}

/** Removes the line breaks from valid JSON, which has them only between its tokens. */
const oneLine = (json: string): string => json.replace(/[\r\n]\s*/g, '').trim();
