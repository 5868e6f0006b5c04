import { Buffer } from 'node:buffer';
import { assert } from '@relevo/base/assert';
import { repairMissingIndexes } from '../framing.ts';
import { SCHEMA_BYTES_MAX } from '../limits.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { Finding, ParseOptions, Payload, Schema, SchemaSource } from '../schema.ts';
import { checkPayload, likelyMessages } from './check.ts';
import { Comparison } from './compatibility.ts';
import { compile, messageNamed, serialize } from './compile.ts';
import type { Compiled } from './compile.ts';
import { JsonDecoder, JsonEncoder } from './json.ts';
import { messageIndexesOf, messagesAt } from './layout.ts';
import type { MessageLayout } from './layout.ts';
import { Printer } from './print.ts';
import { fail } from './values.ts';

/** Takes .proto text or a FileDescriptorProto in base64. Throws a `SchemaError`. */
export function parseProtobuf(source: SchemaSource, options?: ParseOptions): Schema {
  const compiled = (text: string): Compiled => {
    if (Buffer.byteLength(text) > SCHEMA_BYTES_MAX)
      throw new SchemaError(
        `the schema or its canonical text has more than ${SCHEMA_BYTES_MAX} bytes`,
      );
    return compile({ ...source, text }, options?.strict);
  };
  try {
    const given = compiled(source.text);
    const canonical = new Printer(given, 'declared').file();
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
  readonly #compiled: Compiled;

  constructor(canonical: string, compiled: Compiled) {
    this.canonical = canonical;
    this.#compiled = compiled;
  }

  normalized(): string {
    return new Printer(this.#compiled, 'normalized').file();
  }

  serialized(): string {
    return serialize(this.#compiled.file);
  }

  recordName(message: readonly number[]): string | undefined {
    return this.#messages(message)[0]?.name;
  }

  incompatibilities(writer: Schema): Finding[] {
    return this.#compare(writer).incompatibilities;
  }

  warnings(writer: Schema): Finding[] {
    return this.#compare(writer).warnings;
  }

  check(payload: Payload): Finding | undefined {
    const { bytes, message } = repairMissingIndexes(payload, this);
    return checkPayload(likelyMessages(this.#messages(message), bytes)[0], bytes, 'writer');
  }

  checkRead(payload: Payload, writer: Schema): Finding | undefined {
    const { bytes, message } = repairMissingIndexes(payload, writer);
    assert(writer instanceof ProtobufSchema, 'only schemas of one type are compared');
    const name = likelyMessages(writer.#messages(message), bytes)[0]?.name;
    const layout = this.#compiled.layouts.get(name ?? '');
    if (name !== undefined && layout === undefined)
      return { path: '', message: `the reader lacks the message ${name}` };
    return checkPayload(layout, bytes, 'reader');
  }

  toJson(payload: Payload, options?: { readonly asRow?: boolean }): string {
    const finding = this.check(payload);
    if (finding !== undefined) throw new PayloadError(finding);
    const { bytes, message } = repairMissingIndexes(payload, this);
    const [layout, other] = likelyMessages(this.#messages(message), bytes);
    assert(layout !== undefined, 'a valid payload names a message');
    if (other !== undefined)
      fail(
        '',
        `it could be ${layout.name} or ${other.name}, because serializers differ in how they count maps: declare nested messages before maps`,
      );
    return new JsonDecoder(this.#compiled.layouts, options?.asRow === true).message(layout, bytes);
  }

  fromJson(json: string, message?: string): Payload {
    const { layouts } = this.#compiled;
    const layout = layouts.get(messageNamed(this.#compiled, message)?.typeName ?? '');
    if (layout?.desc === undefined) fail('', `the schema has no message ${message ?? 'at all'}`);
    return {
      bytes: new JsonEncoder(layouts).encode(layout, json),
      message: messageIndexesOf(layout.desc),
    };
  }

  #messages(message: readonly number[]): MessageLayout[] {
    return messagesAt(this.#compiled.file, this.#compiled.layouts, message);
  }

  #compare(writer: Schema): Comparison {
    assert(writer instanceof ProtobufSchema, 'only schemas of one type are compared');
    return new Comparison(this.#compiled, writer.#compiled);
  }
}
