/** Describes how each Protobuf message type is encoded: the numbers, wire types and names of its fields. */
import { ScalarType } from '@bufbuild/protobuf';
import type { DescEnum, DescExtension, DescField, DescFile, DescMessage } from '@bufbuild/protobuf';
import { nestedTypes } from '@bufbuild/protobuf/reflect';
import { WireType } from '@bufbuild/protobuf/wire';
import { FeatureSet_FieldPresence as Presence } from '@bufbuild/protobuf/wkt';
import { protoScalarTypeNameOf, wireTypeOf } from './scalars.ts';
import type { ProtoScalarTypeName } from './scalars.ts';

export interface ProtoFieldLayout {
  /** The field's descriptor. For the key or value of a map entry, it is that of the map field. */
  readonly desc: DescField | DescExtension;
  /** The name of an extension is its full name in brackets. */
  readonly name: string;
  readonly number: number;
  readonly wireType: WireType;
  /** The field's scalar type. An enum counts as `int32`, and a message as `bytes`. */
  readonly scalar: ProtoScalarTypeName;
  readonly enum: DescEnum | undefined;
  readonly message: ProtoMessageLayout | undefined;
  readonly label: 'implicit' | 'optional' | 'required' | 'repeated' | 'map';
}

export class ProtoMessageLayout {
  /** The message's descriptor. Undefined for the implicit key-value message of a map field. */
  readonly desc: DescMessage | undefined;
  readonly name: string;
  readonly fields: ProtoFieldLayout[] = [];
  readonly required: ProtoFieldLayout[] = [];
  readonly byNumber: Map<number, ProtoFieldLayout> = new Map();
  /** The message's fields, each under both its .proto name and its JSON name. */
  readonly byName: Map<string, ProtoFieldLayout> = new Map();
  readonly extensionRanges: readonly ProtoNumberRange[];

  constructor(desc?: DescMessage) {
    this.desc = desc;
    this.name = desc?.typeName ?? 'a map entry';
    this.extensionRanges = desc?.proto.extensionRange.toSorted((a, b) => a.start - b.start) ?? [];
  }

  add(field: ProtoFieldLayout, jsonName: string = field.name): void {
    this.fields.push(field);
    if (field.label === 'required') this.required.push(field);
    this.byNumber.set(field.number, field);
    if (!this.byName.has(field.name)) this.byName.set(field.name, field);
    this.byName.set(jsonName, field);
  }
}

export type ProtoMessageLayouts = ReadonlyMap<string, ProtoMessageLayout>;

/** Returns the messages of a file and of all that it imports, by full name. */
export function protoMessageLayoutsOf(root: DescFile): ProtoMessageLayouts {
  const files = new Set([root]);
  for (const file of files) for (const imported of file.dependencies) files.add(imported);
  const types = [...files].flatMap((file) => [...nestedTypes(file)]);
  const messages = types.filter((type) => type.kind === 'message');
  const layouts = new Map(messages.map((desc) => [desc.typeName, new ProtoMessageLayout(desc)]));
  const extensions = types.filter((type) => type.kind === 'extension');
  for (const desc of [...messages.flatMap(({ fields }) => fields), ...extensions]) {
    const owner = desc.kind === 'field' ? desc.parent : desc.extendee;
    layouts.get(owner.typeName)?.add(fieldOf(desc, layouts), desc.jsonName);
  }
  return layouts;
}

function fieldOf(desc: DescField | DescExtension, layouts: ProtoMessageLayouts): ProtoFieldLayout {
  const isGroup = 'delimitedEncoding' in desc && desc.delimitedEncoding;
  const field = (
    name: string,
    number: number,
    label: ProtoFieldLayout['label'],
    of: ScalarType | DescEnum | ProtoMessageLayout,
  ): ProtoFieldLayout => {
    const message = of instanceof ProtoMessageLayout ? of : undefined;
    const scalar = typeof of === 'number' ? protoScalarTypeNameOf(of) : message ? 'bytes' : 'int32';
    const wireType = isGroup ? WireType.StartGroup : wireTypeOf(scalar);
    return {
      desc,
      name,
      number,
      wireType,
      scalar,
      enum: of === desc.enum ? of : undefined,
      message,
      label,
    };
  };
  const type =
    layouts.get(desc.message?.typeName ?? '') ?? desc.enum ?? desc.scalar ?? ScalarType.BYTES;
  const name = desc.kind === 'field' ? desc.name : desc.jsonName;
  if (desc.fieldKind !== 'map') {
    return field(
      name,
      desc.number,
      desc.fieldKind === 'list' ? 'repeated' : LABELS[desc.presence],
      type,
    );
  }
  const entry = new ProtoMessageLayout();
  entry.add(field('key', 1, 'implicit', desc.mapKey));
  entry.add(field('value', 2, 'implicit', type));
  return field(name, desc.number, 'map', entry);
}

const LABELS = {
  [Presence.EXPLICIT]: 'optional',
  [Presence.IMPLICIT]: 'implicit',
  [Presence.LEGACY_REQUIRED]: 'required',
} as const;

export const isRepeatedProtoField = ({ label }: ProtoFieldLayout): boolean =>
  label === 'repeated' || label === 'map';

export const isPackableProtoField = ({ label, scalar }: ProtoFieldLayout): boolean =>
  label === 'repeated' && scalar !== 'bytes' && scalar !== 'string';

export const protoFieldTypeName = (field: ProtoFieldLayout): string =>
  field.label === 'map' ? 'map' : (field.message?.name ?? field.enum?.typeName ?? field.scalar);

export const joinDottedName = (parent: string, name: string): string =>
  parent === '' ? name : `${parent}.${name}`;

const enumNumbers = new WeakMap<DescEnum, Map<string, number>>();

export function protoEnumNumberByName(desc: DescEnum, name: string): number | undefined {
  if (!enumNumbers.has(desc))
    enumNumbers.set(desc, new Map(desc.values.map((value) => [value.name, value.number])));
  return enumNumbers.get(desc)?.get(name);
}

/** A range of field or enum numbers. `end` is exclusive. */
export interface ProtoNumberRange {
  readonly start: number;
  readonly end: number;
}

export function isInRanges(sorted: readonly ProtoNumberRange[], number: number): boolean {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (number >= (sorted[middle]?.end ?? 0)) low = middle + 1;
    else high = middle;
  }
  return number >= (sorted[low]?.start ?? Infinity);
}

/** Returns Confluent's message indexes: [1, 0] is the first nested type (maps count) of the file's second message. */
export const protoMessageIndexesOf = ({ parent, file, proto }: DescMessage): number[] =>
  parent === undefined
    ? [file.proto.messageType.indexOf(proto)]
    : [...protoMessageIndexesOf(parent), parent.proto.nestedType.indexOf(proto)];

/**
 * Finds the message type that a payload's message indexes (Confluent's wire format) point to. There
 * may be two candidates, because only some serializers count the implicit entry types of maps.
 */
export function protoMessagesAtIndexes(
  file: DescFile,
  layouts: ProtoMessageLayouts,
  indexes: readonly number[],
): ProtoMessageLayout[] {
  let counted = file.messages[indexes[0] ?? 0];
  let uncounted = counted;
  for (const index of indexes.slice(1)) {
    counted &&= layouts.get(
      `${counted.typeName}.${counted.proto.nestedType[index]?.name ?? ''}`,
    )?.desc;
    uncounted = uncounted?.nestedMessages[index];
  }
  const found = [];
  for (const desc of counted === uncounted ? [counted] : [counted, uncounted]) {
    const layout = desc && layouts.get(desc.typeName);
    if (layout !== undefined) found.push(layout);
  }
  return found;
}
