/** Implements the `Schema` interface for Avro. The registry uses it, and so do brokers that validate records. */
import { Buffer } from 'node:buffer';
import { exactJsonText, parseExactJson } from '../exact-json.ts';
import { SCHEMA_NESTING_DEPTH_MAX, SCHEMA_PAYLOAD_BYTES_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';
import type {
  SchemaFinding,
  SchemaParseOptions,
  PayloadWithoutSchemaId,
  Schema,
  SchemaSource,
} from '../schema.ts';
import type { AvroType } from './avro-type.ts';
import { canonicalAvroSchemaText } from './canonical.ts';
import { AvroValueDecoder } from './decoder.ts';
import { AvroValueEncoder } from './encoder.ts';
import { checkSchemaSourceSize, parseAvroTypes } from './parser.ts';
import { AvroSchemaResolver } from './resolution.ts';
import { AvroPayloadScanner } from './scanner.ts';
import { AVRO_JSON_VALUES_MAX, AVRO_WORK_STEPS_MAX } from './walk.ts';
import { avroEvolutionWarnings } from './warnings.ts';

/** Parses an Avro schema. Throws a `SchemaError` if it is invalid. */
export function parseAvro(source: SchemaSource, options?: SchemaParseOptions): Schema {
  const { root, imported } = parseAvroTypes(source, options?.strict ? 'strict' : 'none');
  const schema = new AvroSchema(root, (name) => imported.has(name));
  // The stored canonical text can be longer than the given one, and must also fit the size limit.
  if (schema.canonical !== source.text)
    checkSchemaSourceSize({ ...source, text: schema.canonical });
  return schema;
}

class AvroSchema implements Schema {
  readonly type = 'AVRO';
  readonly canonical: string;
  readonly #root: AvroType;
  readonly #imported: (name: string) => boolean;
  readonly #resolutions = new WeakMap<Schema, AvroSchemaResolver>();

  constructor(root: AvroType, imported: (name: string) => boolean) {
    this.#root = root;
    this.#imported = imported;
    this.canonical = canonicalAvroSchemaText(root, imported);
  }

  normalized(): string {
    return canonicalAvroSchemaText(this.#root, this.#imported, true);
  }

  resolved(normalize = false): string {
    return canonicalAvroSchemaText(this.#root, () => false, normalize);
  }

  recordName(): string | undefined {
    return this.#root.kind === 'record' ? this.#root.name : undefined;
  }

  incompatibilities(writer: AvroSchema): SchemaFinding[] {
    return compared(() => new AvroSchemaResolver().incompatibilities(this.#root, writer.#root));
  }

  warnings(writer: AvroSchema): SchemaFinding[] {
    return compared(() => avroEvolutionWarnings(this.#root, writer.#root));
  }

  check({ bytes }: PayloadWithoutSchemaId): SchemaFinding | undefined {
    try {
      checkSize(bytes.length);
      new AvroPayloadScanner(this.#root, bytes, AVRO_WORK_STEPS_MAX).check();
      return undefined;
    } catch (error) {
      return findingOf(error);
    }
  }

  checkRead(payload: PayloadWithoutSchemaId, writer: AvroSchema): SchemaFinding | undefined {
    try {
      return void this.#decode(payload, writer);
    } catch (error) {
      return findingOf(error);
    }
  }

  toJson(payload: PayloadWithoutSchemaId): string {
    return exactJsonText(this.#decode(payload, this));
  }

  fromJson(json: string): PayloadWithoutSchemaId {
    checkSize(Buffer.byteLength(json));
    let value;
    try {
      // Allow twice the nesting depth, because a union adds a JSON level, as in `{ "int": 1 }`.
      value = parseExactJson(json, 2 * (SCHEMA_NESTING_DEPTH_MAX + 1), AVRO_JSON_VALUES_MAX);
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw new PayloadError(
        { path: '', message: `invalid JSON: ${error.message}` },
        { cause: error },
      );
    }
    const bytes = new AvroValueEncoder(AVRO_WORK_STEPS_MAX).payload(this.#root, value, 'json');
    checkSize(bytes.length);
    return { bytes, message: [] };
  }

  #decode({ bytes }: PayloadWithoutSchemaId, writer: AvroSchema): unknown {
    checkSize(bytes.length);
    const resolution = this.#resolutions.get(writer) ?? new AvroSchemaResolver();
    this.#resolutions.set(writer, resolution);
    return new AvroValueDecoder(writer.#root, bytes, {
      form: 'json',
      resolution,
      steps: AVRO_WORK_STEPS_MAX,
    }).decode(this.#root);
  }
}

function checkSize(bytes: number): void {
  if (bytes > SCHEMA_PAYLOAD_BYTES_MAX)
    throw new PayloadError({
      path: '',
      message: `the value has more than ${SCHEMA_PAYLOAD_BYTES_MAX} bytes`,
    });
}

function compared(compare: () => readonly SchemaFinding[]): SchemaFinding[] {
  try {
    return compare().map(({ path, message }) => ({ path: path.replace(/^\./, ''), message }));
  } catch (error) {
    return [findingOf(error)];
  }
}

function findingOf(error: unknown): SchemaFinding {
  if (error instanceof PayloadError) return error.finding;
  throw error;
}
