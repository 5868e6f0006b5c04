/** Protobuf for typed topics. Values have the shape that protobuf-es gives them. */
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type {
  DescFile,
  DescMessage,
  Message,
  MessageInitShape,
  MessageShape,
} from '@bufbuild/protobuf';
import type { GenMessage } from '@bufbuild/protobuf/codegenv2';
import { repairMissingProtobufIndexes } from '../framing.ts';
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { SchemaDefinition, TypedSchema } from '../typed-schema.ts';
import { BUILT_IN_PROTO_SOURCES, WELL_KNOWN_PROTO_FILES } from './built-in.ts';
import { checkProtobufPayload, likelyProtobufMessageTypes } from './check.ts';
import {
  compileProtoSchema,
  compileProtoDefinition,
  findProtoMessageByName,
  serializeFileDescriptor,
} from './compile.ts';
import type { CompiledProtoSchema } from './compile.ts';
import { protoMessageIndexesOf, protoMessageLayoutsOf, protoMessagesAtIndexes } from './layout.ts';
import type { ProtoMessageLayouts } from './layout.ts';
import { checkValueFitsProtobufMessage } from './shapes.ts';
import { throwPayloadError } from './values.ts';

const definitions = new WeakMap<DescFile, SchemaDefinition>();
const compiledDefinitions = new WeakMap<SchemaDefinition, CompiledProtoSchema>();

/** Creates a topic's schema from protobuf-es's generated code. Your own imports use their paths as subjects. */
export function protobuf<Desc extends DescMessage>(
  message: Desc,
): TypedSchema<MessageInitShape<Desc>, MessageShape<Desc>>;
/** Takes .proto text, as the code from `relevo schema types` does. The default `message` is the first of the file. */
export function protobuf<T extends Message>(
  definition: SchemaDefinition,
  message?: string,
): TypedSchema<MessageInitShape<GenMessage<T>>, T>;
export function protobuf(
  from: DescMessage | SchemaDefinition,
  message?: string,
): TypedSchema<never, Message> {
  if ('typeName' in from)
    return typed(from, protoMessageLayoutsOf(from.file), definitionOf(from.file));
  const compiled = compiledDefinitions.get(from) ?? compileProtoDefinition(from);
  compiledDefinitions.set(from, compiled);
  const desc = findProtoMessageByName(compiled, message);
  if (desc === undefined) throw new SchemaError(`the schema has no message ${message ?? 'at all'}`);
  return typed(desc, compiled.layouts, from);
}

function definitionOf(file: DescFile): SchemaDefinition {
  const definition = definitions.get(file) ?? {
    text: serializeFileDescriptor(file),
    references: file.dependencies.flatMap((imported) => {
      const { name } = imported.proto;
      return WELL_KNOWN_PROTO_FILES.has(name) || BUILT_IN_PROTO_SOURCES.has(name)
        ? []
        : { name, subject: name, definition: definitionOf(imported) };
    }),
  };
  definitions.set(file, definition);
  return definition;
}

function typed(
  desc: DescMessage,
  layouts: ProtoMessageLayouts,
  definition: SchemaDefinition,
): TypedSchema<Record<string, unknown>, Message> {
  const layout = layouts.get(desc.typeName);
  const indexes = protoMessageIndexesOf(desc);
  const checked = (bytes: Uint8Array, role: 'writer' | 'reader'): Uint8Array => {
    const finding = checkProtobufPayload(layout, bytes, role);
    if (finding !== undefined) throw new PayloadError(finding);
    return bytes;
  };
  // When decoding, drop unknown fields, or the user could not produce the decoded value again. But
  // keep them if the schema allows extensions, because protobuf-es stores those as unknown fields.
  const readUnknownFields = [...layouts.values()].some(
    ({ name, extensionRanges }) =>
      extensionRanges.length > 0 && !name.startsWith('google.protobuf.'),
  );
  return {
    schemaType: 'PROTOBUF',
    definition,
    recordName: desc.typeName,
    hasMaps: hasMaps(desc),
    encode(value) {
      checkValueFitsProtobufMessage(desc, value, '', 1);
      return {
        bytes: checked(
          inLibrary(() => toBinary(desc, create(desc, value))),
          'writer',
        ),
        message: indexes,
      };
    },
    reader(source) {
      const writer = source && compileProtoSchema(source);
      const layoutsAt = (message: readonly number[]) =>
        writer ? protoMessagesAtIndexes(writer.file, writer.layouts, message) : [];
      const names = { recordName: (message: readonly number[]) => layoutsAt(message)[0]?.name };
      return (payload) => {
        if (writer === undefined) throwPayloadError('', 'the data names no schema');
        const { bytes, message } = repairMissingProtobufIndexes(payload, names);
        // KafkaJS does not write which message type a payload has, so we assume the schema's first
        // one. Validate such a payload strictly, to confirm that assumption.
        const finding =
          message !== payload.message &&
          checkProtobufPayload(layoutsAt(message)[0], bytes, 'writer');
        if (finding) throw new PayloadError(finding);
        const likely = likelyProtobufMessageTypes(layoutsAt(message), bytes);
        if (!likely.some(({ name }) => name === desc.typeName))
          throwPayloadError(
            '',
            `expected ${desc.typeName}, but the data is ${likely[0]?.name ?? 'no message of its schema'}`,
          );
        checked(bytes, 'reader');
        return inLibrary(() =>
          fromBinary(desc, bytes, { readUnknownFields, recursionLimit: SCHEMA_NESTING_DEPTH_MAX }),
        );
      };
    },
  };
}

function hasMaps(root: DescMessage): boolean {
  const messages = new Set([root]);
  for (const { fields } of messages)
    for (const { fieldKind, message } of fields) {
      if (fieldKind === 'map') return true;
      if (message !== undefined) messages.add(message);
    }
  return false;
}

function inLibrary<T>(convert: () => T): T {
  try {
    return convert();
  } catch (error) {
    return throwPayloadError('', 'protobuf-es cannot convert the value; see the cause', error);
  }
}
