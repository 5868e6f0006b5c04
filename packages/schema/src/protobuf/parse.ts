import { Buffer } from 'node:buffer';
import { assert } from '@relevo/base/assert';
import { repairMissingProtobufIndexes } from '../framing.ts';
import { SCHEMA_BYTES_MAX } from '../limits.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type {
  SchemaFinding,
  SchemaParseOptions,
  PayloadWithoutSchemaId,
  Schema,
  SchemaHistory,
  SchemaSource,
} from '../schema.ts';
import { checkProtobufPayload, likelyProtobufMessageTypes } from './check.ts';
import { ProtobufSchemaComparison } from './compatibility.ts';
import { compileProtoSchema, findProtoMessageByName, serializeFileDescriptor } from './compile.ts';
import type { CompiledProtoSchema } from './compile.ts';
import { ProtobufToJsonDecoder, JsonToProtobufEncoder } from './json.ts';
import { protoMessageIndexesOf, protoMessagesAtIndexes } from './layout.ts';
import type { ProtoMessageLayout } from './layout.ts';
import { ProtoSchemaPrinter } from './print.ts';
import { throwPayloadError } from './values.ts';

/** Takes .proto text or a FileDescriptorProto in base64. Throws a `SchemaError`. */
export function parseProtobuf(source: SchemaSource, options?: SchemaParseOptions): Schema {
  const compiled = (text: string): CompiledProtoSchema => {
    if (Buffer.byteLength(text) > SCHEMA_BYTES_MAX)
      throw new SchemaError(
        `the schema or its canonical text has more than ${SCHEMA_BYTES_MAX} bytes`,
      );
    return compileProtoSchema({ ...source, text }, options?.strict);
  };
  try {
    const given = compiled(source.text);
    const canonical = new ProtoSchemaPrinter(given, 'declared').file();
    // The registry stores the canonical text, so compile that too, and check it against the limits.
    return new ProtobufSchema(canonical, canonical === source.text ? given : compiled(canonical));
  } catch (error) {
    // protobuf-es refuses some descriptors with a plain Error.
    if (!(error instanceof Error) || error.constructor !== Error) throw error;
    throw new SchemaError(`the descriptor is invalid: ${error.message}`, { cause: error });
  }
}

class ProtobufSchema implements Schema {
  readonly type = 'PROTOBUF';
  readonly canonical: string;
  readonly #compiled: CompiledProtoSchema;

  constructor(canonical: string, compiled: CompiledProtoSchema) {
    this.canonical = canonical;
    this.#compiled = compiled;
  }

  normalized(): string {
    return new ProtoSchemaPrinter(this.#compiled, 'normalized').file();
  }

  serialized(): string {
    return serializeFileDescriptor(this.#compiled.file);
  }

  recordName(message: readonly number[]): string | undefined {
    return this.#messages(message)[0]?.name;
  }

  incompatibilities(writer: Schema): SchemaFinding[] {
    return this.#compare(writer).incompatibilities;
  }

  warnings(writer: Schema, history?: SchemaHistory): SchemaFinding[] {
    return this.#compare(writer, history).warnings;
  }

  check(payload: PayloadWithoutSchemaId): SchemaFinding | undefined {
    const { bytes, message } = repairMissingProtobufIndexes(payload, this);
    return checkProtobufPayload(
      likelyProtobufMessageTypes(this.#messages(message), bytes)[0],
      bytes,
      'writer',
    );
  }

  checkRead(payload: PayloadWithoutSchemaId, writer: Schema): SchemaFinding | undefined {
    const { bytes, message } = repairMissingProtobufIndexes(payload, writer);
    assert(writer instanceof ProtobufSchema, 'only schemas of one type are compared');
    const name = likelyProtobufMessageTypes(writer.#messages(message), bytes)[0]?.name;
    const layout = this.#compiled.layouts.get(name ?? '');
    if (name !== undefined && layout === undefined)
      return { path: '', message: `the reader lacks the message ${name}` };
    return checkProtobufPayload(layout, bytes, 'reader');
  }

  toJson(payload: PayloadWithoutSchemaId, options?: { readonly asRow?: boolean }): string {
    const finding = this.check(payload);
    if (finding !== undefined) throw new PayloadError(finding);
    const { bytes, message } = repairMissingProtobufIndexes(payload, this);
    const [layout, other] = likelyProtobufMessageTypes(this.#messages(message), bytes);
    assert(layout !== undefined, 'a valid payload names a message');
    if (other !== undefined)
      throwPayloadError(
        '',
        `it could be ${layout.name} or ${other.name}, because serializers differ in how they count maps: declare nested messages before maps`,
      );
    return new ProtobufToJsonDecoder(this.#compiled.layouts, options?.asRow === true).message(
      layout,
      bytes,
    );
  }

  fromJson(json: string, message?: string): PayloadWithoutSchemaId {
    const { layouts } = this.#compiled;
    const layout = layouts.get(findProtoMessageByName(this.#compiled, message)?.typeName ?? '');
    if (layout?.desc === undefined)
      throwPayloadError('', `the schema has no message ${message ?? 'at all'}`);
    return {
      bytes: new JsonToProtobufEncoder(layouts).encode(layout, json),
      message: protoMessageIndexesOf(layout.desc),
    };
  }

  #messages(message: readonly number[]): ProtoMessageLayout[] {
    return protoMessagesAtIndexes(this.#compiled.file, this.#compiled.layouts, message);
  }

  #compare(
    writer: Schema,
    { versions, isWriterNewer = false }: SchemaHistory = {},
  ): ProtobufSchemaComparison {
    assert(writer instanceof ProtobufSchema, 'only schemas of one type are compared');
    const previous = versions?.at(-1);
    return new ProtobufSchemaComparison(this.#compiled, writer.#compiled, {
      previous: previous instanceof ProtobufSchema ? previous.#compiled : undefined,
      isWriterNewer,
    });
  }
}
