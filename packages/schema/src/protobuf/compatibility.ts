/**
 * Checks two Protobuf schemas for compatibility, with the rules and error names of Confluent's
 * registry. Messages are matched by name, and fields by number. An allowed change that alters the
 * data's meaning gives a warning.
 */
import type { DescEnum, DescMessage, DescOneof } from '@bufbuild/protobuf';
import { nestedTypes } from '@bufbuild/protobuf/reflect';
import { WireType } from '@bufbuild/protobuf/wire';
import type { SchemaFinding } from '../schema.ts';
import type { CompiledProtoSchema } from './compile.ts';
import {
  protoEnumNumberByName,
  isInRanges,
  isRepeatedProtoField,
  joinDottedName,
  protoFieldTypeName,
} from './layout.ts';
import type { ProtoFieldLayout, ProtoMessageLayout } from './layout.ts';

const FINDINGS_MAX = 100;
const STEPS_MAX = 200_000;

/** These changes of a scalar type keep every value. */
const WIDENINGS = /^(bool .*|int32 int64|uint32 u?int64|sint32 sint64|string bytes)$/;

export const protoNameWithoutPackage = ({ typeName, file }: DescMessage | DescEnum): string =>
  file.proto.package === '' ? typeName : typeName.slice(file.proto.package.length + 1);

function kindOf({ label, message, wireType }: ProtoFieldLayout): string {
  if (message === undefined) return 'scalar';
  return label === 'map' ? 'map' : wireType === WireType.StartGroup ? 'group' : 'message';
}

/** Names a scalar's wire encoding. Types with the same encoding may replace each other. */
const encodingOf = ({ scalar }: ProtoFieldLayout): string =>
  scalar
    .replace(/^(u?int..|bool)$/, 'varint')
    .replace(/^sint../, 'zigzag')
    .replace('sfixed', 'fixed')
    .replace('string', 'bytes');

/** Whether the field has a label in the .proto text. Confluent compares labels only in that case. */
const hasLabel = ({ label, desc }: ProtoFieldLayout): boolean =>
  label === 'repeated' ||
  desc.proto.proto3Optional ||
  (label !== 'implicit' && !desc.oneof && desc.parent?.file.proto.syntax === '');

/** Returns a field's default as text. An empty string stands for the zero value of the type. */
function defaultOf({ desc: { proto }, enum: values, scalar }: ProtoFieldLayout): string {
  const text = values
    ? String(protoEnumNumberByName(values, proto.defaultValue) ?? values.values[0]?.number)
    : proto.defaultValue;
  return scalar === 'string' || scalar === 'bytes'
    ? text
    : text.replace(/^(0|false)$/, '').replace('true', '1');
}

/** Returns, by type, the writer's fields that the reader has dropped without reserving their numbers. */
function unreservedDrops(
  reader: ProtoMessageLayout,
  writer: ProtoMessageLayout,
): Map<string, ProtoFieldLayout> {
  const reserved = reader.desc?.proto.reservedRange.toSorted((a, b) => a.start - b.start) ?? [];
  const dropped = writer.fields.filter(
    ({ name, number }) =>
      !reader.byNumber.has(number) && !reader.byName.has(name) && !isInRanges(reserved, number),
  );
  return new Map(dropped.map((field) => [protoFieldTypeName(field), field]));
}

/** What the comparison needs of a `SchemaHistory`. */
interface History {
  /** The last version before the reader's. A field that it lacks was removed, and not just renamed. */
  readonly previous: CompiledProtoSchema | undefined;
  readonly isWriterNewer: boolean;
}

export class ProtobufSchemaComparison {
  readonly incompatibilities: SchemaFinding[] = [];
  readonly warnings: SchemaFinding[] = [];
  /** The queue of type pairs to compare, each once. It grows during the iteration, which avoids recursion. */
  readonly #pairs = new Map<string, () => void>();
  readonly #history: History;
  #steps = 0;

  constructor(reader: CompiledProtoSchema, writer: CompiledProtoSchema, history: History) {
    this.#history = history;
    const [from, to] = [writer.file.proto.package, reader.file.proto.package];
    if (from !== to)
      this.#refuse(
        '',
        'PACKAGE_CHANGED',
        `the writer's package is "${from}", and the reader's is "${to}"`,
      );
    for (const type of nestedTypes(writer.file)) {
      if (type.kind !== 'message') continue;
      const read = reader.layouts.get(joinDottedName(to, protoNameWithoutPackage(type)));
      const written = writer.layouts.get(type.typeName);
      if (written && read?.desc?.file === reader.file) this.#enqueue(read, written);
      else
        this.#refuse(
          protoNameWithoutPackage(type),
          'MESSAGE_REMOVED',
          'the reader lacks this message',
        );
    }
    for (const compare of this.#pairs.values()) {
      compare();
      if (this.#steps <= STEPS_MAX) continue;
      const finding = { path: '', message: `the comparison takes more than ${STEPS_MAX} steps` };
      for (const list of [this.incompatibilities, this.warnings]) list.push(finding);
      break;
    }
  }

  #refuse(path: string, change: string, message: string): void {
    if (this.incompatibilities.length < FINDINGS_MAX)
      this.incompatibilities.push({ path, message: `${message} (${change})` });
  }

  #warn(path: string, message: string): void {
    if (this.warnings.length < FINDINGS_MAX) this.warnings.push({ path, message });
  }

  #enqueue(reader: ProtoMessageLayout, writer: ProtoMessageLayout): void {
    this.#pairs.set(`${reader.name} ${writer.name}`, () => this.#message(reader, writer));
  }

  #message(reader: ProtoMessageLayout, writer: ProtoMessageLayout): void {
    const pathOf = ({ name }: ProtoFieldLayout | DescOneof): string =>
      joinDottedName(reader.desc ? protoNameWithoutPackage(reader.desc) : '', name);
    const reserved = writer.desc?.proto.reservedRange.toSorted((a, b) => a.start - b.start) ?? [];
    this.#steps += reader.fields.length + writer.fields.length + reserved.length;
    const oneofs = reader.desc?.oneofs ?? [];
    const keptOneofs = new Set(oneofs.map(({ name }) => name));
    for (const { desc, number } of writer.fields)
      if (desc.oneof && reader.byNumber.has(number)) keptOneofs.add(desc.oneof.name);
    const previous = this.#history.previous?.layouts.get(writer.name);
    for (const written of writer.fields) {
      const path = pathOf(written);
      const read = reader.byNumber.get(written.number);
      const namesake = reader.byName.get(written.name);
      if (namesake?.name === written.name && namesake !== read) {
        this.#warn(
          path,
          `the number changes from ${written.number} to ${namesake.number}, so the value is ${read ? `read as ${read.name}` : 'lost'}`,
        );
      }
      if (read && read.name !== written.name && previous?.byNumber.has(read.number) === false)
        this.#warn(
          pathOf(read),
          `the number ${read.number} belonged to the removed field ${written.name}, whose values it would get; use a new number`,
        );
      if (read !== undefined) this.#field(pathOf(read), read, written);
      else if (written.label === 'required')
        this.#refuse(path, 'REQUIRED_FIELD_REMOVED', 'the reader lacks this required field');
      else if (keptOneofs.has(written.desc.oneof?.name ?? ''))
        this.#refuse(path, 'ONEOF_FIELD_REMOVED', 'the reader lacks this field of a oneof');
    }
    const dropped = unreservedDrops(reader, writer);
    for (const read of reader.fields.filter(({ number }) => !writer.byNumber.has(number))) {
      if (read.label === 'required')
        this.#refuse(pathOf(read), 'REQUIRED_FIELD_ADDED', 'the writer lacks this required field');
      if (this.#history.isWriterNewer) continue;
      const old = dropped.get(protoFieldTypeName(read));
      if (old)
        this.#warn(
          pathOf(read),
          `if this is a new name for ${old.name}, keep its number ${old.number}, or its values are lost; otherwise reserve that number`,
        );
      if (isInRanges(reserved, read.number))
        this.#warn(
          pathOf(read),
          `the number ${read.number} was reserved, so older records may use it for another field`,
        );
    }
    for (const oneof of oneofs) {
      const written = oneof.fields.flatMap(({ number }) => writer.byNumber.get(number)?.desc ?? []);
      if (new Set(written.map((field) => field.oneof ?? field)).size <= 1) continue;
      const change =
        written.filter((field) => !field.oneof).length > 1
          ? 'MULTIPLE_FIELDS_MOVED_TO_ONEOF'
          : 'FIELD_MOVED_TO_EXISTING_ONEOF';
      this.#refuse(pathOf(oneof), change, 'the writer can set several fields of this oneof');
    }
  }

  #field(path: string, read: ProtoFieldLayout, written: ProtoFieldLayout): void {
    const types = `${protoFieldTypeName(written)} is read as ${protoFieldTypeName(read)}`;
    if (kindOf(read) !== kindOf(written))
      return this.#refuse(
        path,
        'FIELD_KIND_CHANGED',
        `a ${kindOf(written)} is read as a ${kindOf(read)}`,
      );
    if (encodingOf(read) !== encodingOf(written))
      return this.#refuse(path, 'FIELD_SCALAR_KIND_CHANGED', types);
    if (
      read.label !== written.label &&
      encodingOf(read) !== 'bytes' &&
      hasLabel(read) &&
      hasLabel(written)
    ) {
      return this.#refuse(
        path,
        'FIELD_NUMERIC_LABEL_CHANGED',
        `the field is ${written.label} for the writer, and ${read.label} for the reader`,
      );
    }
    if (read.message?.desc && written.message?.desc) {
      if (
        protoNameWithoutPackage(read.message.desc) !== protoNameWithoutPackage(written.message.desc)
      )
        return this.#refuse(path, 'FIELD_NAMED_TYPE_CHANGED', types);
      this.#enqueue(read.message, written.message);
    } else {
      for (const part of read.message?.fields ?? [])
        this.#field(
          `${path}.${part.name}`,
          part,
          written.message?.byNumber.get(part.number) ?? part,
        );
    }
    if (read.scalar !== written.scalar && !WIDENINGS.test(`${written.scalar} ${read.scalar}`))
      this.#warn(path, `${types}, which cannot hold every value`);
    if (isRepeatedProtoField(written) && !isRepeatedProtoField(read))
      this.#warn(path, 'a list is read as one value, so items are lost');
    else if (written.label !== 'required' && !isRepeatedProtoField(read)) {
      if (read.label === 'required')
        this.#warn(path, 'the field becomes required, so records without it cannot be read');
      else if (defaultOf(read) !== defaultOf(written))
        this.#warn(path, 'the default changes, so records without the field get another value');
    }
    const [to, from] = [read.enum, written.enum];
    if (to && from) this.#pairs.set(`${to.typeName} ${from.typeName}`, () => this.#enum(to, from));
  }

  #enum(reader: DescEnum, writer: DescEnum): void {
    this.#steps += writer.values.length;
    for (const { name, number } of writer.values) {
      if (protoEnumNumberByName(reader, name) === number) continue;
      const read =
        reader.value[number]?.name ?? (reader.open ? 'a number without a name' : 'not set');
      if (protoEnumNumberByName(writer, read) !== number)
        this.#warn(
          `${protoNameWithoutPackage(writer)}.${name}`,
          `the value ${number} is read as ${read}`,
        );
    }
  }
}
