/** Implements the `Schema` interface for Avro. The registry uses it, and so do brokers that validate records. */
import { Buffer } from 'node:buffer';
import { exactJsonText, parseExactJson } from '../exact-json.ts';
import { DEPTH_MAX, PAYLOAD_BYTES_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';
import type { Finding, ParseOptions, Payload, Schema, SchemaSource } from '../schema.ts';
import type { AvroType } from './avro-type.ts';
import { canonicalText } from './canonical.ts';
import { Decoder } from './decoder.ts';
import { Encoder } from './encoder.ts';
import { checkSourceSize, parseTypes } from './parser.ts';
import { SchemaResolution } from './resolution.ts';
import { Scanner } from './scanner.ts';
import { JSON_VALUES_MAX, STEPS_MAX } from './walk.ts';
import { warningsOf } from './warnings.ts';

/** Parses an Avro schema. Throws a `SchemaError` if it is invalid. */
export function parseAvro(source: SchemaSource, options?: ParseOptions): Schema {
  const { root, imported } = parseTypes(source, options?.strict ? 'strict' : 'none');
  const schema = new AvroSchema(root, (name) => imported.has(name));
  // The stored canonical text can be longer than the given one, and must also fit the size limit.
  if (schema.canonical !== source.text) checkSourceSize({ ...source, text: schema.canonical });
  return schema;
}

class AvroSchema implements Schema {
  readonly type = 'AVRO';
  readonly canonical: string;
  readonly #root: AvroType;
  readonly #imported: (name: string) => boolean;
  readonly #resolutions = new WeakMap<Schema, SchemaResolution>();

  constructor(root: AvroType, imported: (name: string) => boolean) {
    this.#root = root;
    this.#imported = imported;
    this.canonical = canonicalText(root, imported);
  }

  normalized(): string {
    return canonicalText(this.#root, this.#imported, true);
  }

  resolved(normalize = false): string {
    return canonicalText(this.#root, () => false, normalize);
  }

  recordName(): string | undefined {
    return this.#root.kind === 'record' ? this.#root.name : undefined;
  }

  incompatibilities(writer: AvroSchema): Finding[] {
    return compared(() => new SchemaResolution().incompatibilities(this.#root, writer.#root));
  }

  warnings(writer: AvroSchema): Finding[] {
    return compared(() => warningsOf(this.#root, writer.#root));
  }

  check({ bytes }: Payload): Finding | undefined {
    try {
      checkSize(bytes.length);
      new Scanner(this.#root, bytes, STEPS_MAX).check();
      return undefined;
    } catch (error) {
      return findingOf(error);
    }
  }

  checkRead(payload: Payload, writer: AvroSchema): Finding | undefined {
    try {
      return void this.#decode(payload, writer);
    } catch (error) {
      return findingOf(error);
    }
  }

  toJson(payload: Payload): string {
    return exactJsonText(this.#decode(payload, this));
  }

  fromJson(json: string): Payload {
    checkSize(Buffer.byteLength(json));
    let value;
    try {
      // Allow twice the nesting depth, because a union adds a JSON level, as in `{ "int": 1 }`.
      value = parseExactJson(json, 2 * (DEPTH_MAX + 1), JSON_VALUES_MAX);
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw new PayloadError(
        { path: '', message: `invalid JSON: ${error.message}` },
        { cause: error },
      );
    }
    const bytes = new Encoder(STEPS_MAX).payload(this.#root, value, 'json');
    checkSize(bytes.length);
    return { bytes, message: [] };
  }

  #decode({ bytes }: Payload, writer: AvroSchema): unknown {
    checkSize(bytes.length);
    const resolution = this.#resolutions.get(writer) ?? new SchemaResolution();
    this.#resolutions.set(writer, resolution);
    return new Decoder(writer.#root, bytes, { form: 'json', resolution, steps: STEPS_MAX }).decode(
      this.#root,
    );
  }
}

function checkSize(bytes: number): void {
  if (bytes > PAYLOAD_BYTES_MAX)
    throw new PayloadError({
      path: '',
      message: `the value has more than ${PAYLOAD_BYTES_MAX} bytes`,
    });
}

function compared(compare: () => readonly Finding[]): Finding[] {
  try {
    return compare().map(({ path, message }) => ({ path: path.replace(/^\./, ''), message }));
  } catch (error) {
    return [findingOf(error)];
  }
}

function findingOf(error: unknown): Finding {
  if (error instanceof PayloadError) return error.finding;
  throw error;
}
