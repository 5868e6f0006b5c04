/** Parses the registry's schemas with the schemas that they reference, and keeps the results in an LRU cache. */
import { defined } from '@relevo/base/assert';
import type { SchemaReference, SchemasState, StoredSchema } from '@relevo/controller/parts/schemas';
import { requireSubjectVersion, schemaOfSubjectVersion } from '@relevo/controller/schemas/lookups';
import { invalidSchemaError } from '@relevo/controller/schemas/registry-error';
import { qualifySchemaReferences } from '@relevo/domain/schema-contexts';
import type * as Formats from '@relevo/schema/formats';
import { SCHEMA_IMPORTS_MAX, SCHEMA_WITH_IMPORTS_BYTES_MAX } from '@relevo/schema/limits';
import { SCHEMA_TYPES, SchemaError } from '@relevo/schema/schema';
import type { SchemaParseOptions, Schema, SchemaSource } from '@relevo/schema/schema';

/** Limit for the total source text of cached schemas. Their parsed forms take about ten times as much memory. */
const CACHED_SIZE_MAX = 16 * 2 ** 20;
const CACHED_COUNT_MAX = 5_000;

let formats: typeof Formats | undefined;

/**
 * Imports the Avro, JSON and Protobuf parsers. Await it before parsing a schema. Simulation tests
 * must call it before they start, because an import takes real time, not simulated time.
 */
export async function loadSchemaParsers(): Promise<void> {
  formats ??= await import('@relevo/schema/formats');
}

type Text = Pick<StoredSchema, 'type' | 'text' | 'references' | 'context'> &
  Pick<SchemaSource, 'unchecked'>;

export interface ReferencedSchema extends SchemaReference, StoredSchema {}

/**
 * Returns all schemas that `root` references, directly or not, each after its own dependencies. If
 * two references have the same name, only the first is used, as in Confluent's registry.
 */
export function transitiveSchemaReferences(state: SchemasState, root: Text): ReferencedSchema[] {
  const imports: ReferencedSchema[] = [];
  const names = new Set<string>();
  const visit = ({ context, references }: Text): void => {
    for (const reference of qualifySchemaReferences(context, references)) {
      if (names.has(reference.name)) continue;
      if (names.add(reference.name).size > SCHEMA_IMPORTS_MAX)
        throw invalidSchemaError(`it refers to more than ${SCHEMA_IMPORTS_MAX} others`);
      const schema = schemaOfSubjectVersion(state, requireSubjectVersion(state, reference, true));
      if (schema.type !== root.type)
        throw invalidSchemaError(
          `it is ${root.type}, but its reference "${reference.name}" is ${schema.type}`,
        );
      visit(schema);
      imports.push({ ...schema, ...reference });
    }
  };
  visit(root);
  return imports;
}

interface Parsed {
  readonly schema: Schema;
  readonly size: number;
}

/**
 * Parses a schema with the schemas that it references. Throws INVALID_SCHEMA if any is missing or
 * they are too large. The option `mayBeUnchecked` tolerates a schema that the parser rejects.
 */
export function parseSchemaWithReferences(
  state: SchemasState,
  root: Text,
  options?: SchemaParseOptions & { readonly mayBeUnchecked?: boolean },
): Parsed {
  const type = SCHEMA_TYPES.find((known) => known === root.type);
  if (type === undefined)
    throw invalidSchemaError(`its type must be one of ${SCHEMA_TYPES.join(', ')}`);
  const imports = transitiveSchemaReferences(state, root);
  const size = imports.reduce((sum, { text }) => sum + text.length, root.text.length);
  if (size > SCHEMA_WITH_IMPORTS_BYTES_MAX)
    throw invalidSchemaError(
      `with its references it has more than ${SCHEMA_WITH_IMPORTS_BYTES_MAX} bytes`,
    );
  try {
    const { parseSchema, parseImportedSchema: parseImported } = defined(
      formats,
      'the loaded formats',
    );
    const source = { text: root.text, imports, unchecked: root.unchecked ?? '' };
    const schema = options?.mayBeUnchecked
      ? parseImported(type, source)
      : parseSchema(type, source, options);
    return { schema, size };
  } catch (error) {
    throw error instanceof SchemaError ? invalidSchemaError(error.message) : error;
  }
}

export class ParsedSchemaCache {
  /** Parsed schemas by digest. The least recently used comes first. */
  readonly #cache = new Map<string, Parsed>();
  #size = 0;

  /**
   * Returns the parsed schema, from the cache if possible. Parsing may be slow, so run this call as
   * a separate step of `EventLoopTimeBudget`, which limits the schema work per event-loop turn.
   */
  get(state: SchemasState, stored: StoredSchema): Schema {
    const parsed = this.#cache.get(stored.digest) ?? parseSchemaWithReferences(state, stored);
    if (!this.#cache.delete(stored.digest)) this.#size += parsed.size;
    this.#cache.set(stored.digest, parsed);
    for (const [digest, { size }] of this.#cache) {
      if (this.#size <= CACHED_SIZE_MAX && this.#cache.size <= CACHED_COUNT_MAX) break;
      this.#cache.delete(digest);
      this.#size -= size;
    }
    return parsed.schema;
  }
}
