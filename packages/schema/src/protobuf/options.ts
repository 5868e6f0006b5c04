/** Converts Protobuf options between .proto text and descriptors. Undeclared custom options are rejected. */
import { create, mergeFromBinary, toBinary } from '@bufbuild/protobuf';
import type { DescMessage, Message } from '@bufbuild/protobuf';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { file_google_protobuf_descriptor } from '@bufbuild/protobuf/wkt';
import { assert } from '@relevo/base/assert';
import { schemaFindingText, SchemaError } from '../schema.ts';
import { checkProtobufPayload } from './check.ts';
import type { ProtoDeclaration, ParsedProtoOption, ParsedProtoFile } from './grammar.ts';
import {
  protoEnumNumberByName,
  isRepeatedProtoField,
  joinDottedName,
  protoMessageLayoutsOf,
  protoFieldTypeName,
} from './layout.ts';
import type { ProtoFieldLayout, ProtoMessageLayout, ProtoMessageLayouts } from './layout.ts';
import { lookUpProtoNameInScopes } from './link.ts';
import { scalarFromProtoLiteral, scalarToProtoLiteral } from './scalars.ts';
import type { ThrowSchemaErrorAt } from './tokens.ts';
import {
  protoScalarAsBytes,
  isProtoZeroValue,
  readProtobufFields,
  writeNestedProtoMessage,
  writeProtoScalar,
  protoFieldZeroValue,
} from './values.ts';
import type { SpendWorkBudget } from './values.ts';

export const DESCRIPTOR_PROTO_MESSAGE_LAYOUTS: ProtoMessageLayouts = protoMessageLayoutsOf(
  file_google_protobuf_descriptor,
);

function optionsType(
  owner: ProtoDeclaration,
  layouts: ProtoMessageLayouts | undefined,
): [DescMessage, ProtoMessageLayout] {
  const standard = DESCRIPTOR_PROTO_MESSAGE_LAYOUTS.get(owner.$typeName)?.byName.get(
    'options',
  )?.message;
  assert(standard?.desc !== undefined, 'every declaration can have options');
  return [standard.desc, layouts?.get(standard.name) ?? standard];
}

const isCustom = ({ isExtension, value }: ParsedProtoOption): boolean =>
  isExtension || (Array.isArray(value) && value.some(isCustom));

/** Splits a `features` option into its fields, because it can hold both standard and custom features. */
const singleFields = (option: ParsedProtoOption): ParsedProtoOption[] =>
  option.name === 'features' &&
  !option.isExtension &&
  Array.isArray(option.value) &&
  option.value.length > 1
    ? option.value.map((field) => ({ ...option, value: [field] }))
    : [option];

/** Stores parsed options in the descriptors: the standard options if `layouts` is undefined, else the custom ones. */
export function setProtoOptions(
  file: ParsedProtoFile,
  layouts: ProtoMessageLayouts | undefined,
  spend: SpendWorkBudget,
  failAt: ThrowSchemaErrorAt,
): void {
  const writer = new BinaryWriter();
  /** Tracks the option fields already set, to refuse duplicates. Fields of a oneof share one entry. */
  type Seen = Map<object, { field: ProtoFieldLayout; inner: Seen }>;
  const write = (
    layout: ProtoMessageLayout,
    options: ParsedProtoOption[],
    scope: string,
    seen: Seen,
  ): void => {
    for (const { at, name, isExtension, value } of options) {
      spend(1 + value.length / 64);
      const field = isExtension
        ? lookUpProtoNameInScopes(name, scope, spend, (fullName) =>
            layout.byName.get(`[${fullName}]`),
          )
        : (layout.byName.get(name) ?? layout.byName.get(name.toLowerCase()));
      if (field === undefined)
        failAt(
          at,
          `the option ${name} is not declared for ${layout.name}${isExtension ? '; import its file' : ''}`,
        );
      const { message } = field;
      const earlier = isRepeatedProtoField(field) ? undefined : seen.get(field.desc.oneof ?? field);
      if (earlier && (!message || earlier.field !== field))
        failAt(at, `the option ${earlier.field.name} is already set`);
      const inner: Seen = earlier?.inner ?? new Map();
      seen.set(field.desc.oneof ?? field, { field, inner });
      const mistyped = (): never =>
        failAt(at, `the option ${name} must be of the type ${protoFieldTypeName(field)}`);
      if (Array.isArray(value))
        writeNestedProtoMessage(writer, field, () =>
          write(message ?? mistyped(), value, scope, inner),
        );
      else if (message !== undefined) mistyped();
      else {
        const named = field.enum && protoEnumNumberByName(field.enum, String(value));
        writeProtoScalar(
          writer.tag(field.number, field.wireType),
          field,
          named ?? scalarFromProtoLiteral(field.scalar, value) ?? mistyped(),
        );
      }
    }
  };
  for (const [owner, { scope, list }] of file.options) {
    const chosen = list
      .flatMap(singleFields)
      .filter((option) => isCustom(option) === (layouts !== undefined));
    if (chosen.length === 0) continue;
    const [desc, layout] = optionsType(owner, layouts);
    spend(4);
    write(layout, chosen, joinDottedName(file.proto.package, scope), new Map());
    const target: { options?: Message | undefined } = owner;
    mergeFromBinary(desc, (target.options ??= create(desc)), writer.finish());
  }
}

/** Stores Protobuf options, and skips invalid ones. Invalid `features` still throw, as they affect the encoding. */
export const setValidProtoOptions: typeof setProtoOptions = (file, layouts, spend, failAt) => {
  for (const [owner, { scope, list }] of file.options)
    for (const option of list) {
      const options = new Map([[owner, { scope, list: [option] }]]);
      // `spend` throws at the work limit. Keep it outside the `try`, which would ignore that.
      spend(1);
      try {
        // Report errors at position 0: finding the line is slow, and the `catch` drops most errors.
        setProtoOptions({ ...file, options }, layouts, spend, (_, cause) => failAt(0, cause));
      } catch (error) {
        if (!(error instanceof SchemaError) || option.name === 'features') throw error;
      }
    }
};

/** Returns each option as `name = value`, in the order of the field numbers. */
export function protoOptionTexts(
  owner: ProtoDeclaration,
  scope: string,
  layouts: ProtoMessageLayouts,
  spend: SpendWorkBudget,
): string[] {
  if (owner.options === undefined) return [];
  const fail = (message: string): never => {
    throw new SchemaError(
      `the options of ${'dependency' in owner ? 'the file' : 'name' in owner ? owner.name : scope}: ${message}`,
    );
  };
  const entries = (layout: ProtoMessageLayout, bytes: Uint8Array): [ProtoFieldLayout, string][] => {
    const found = readProtobufFields(layout, bytes, spend, fail);
    const isEntry = layout.desc === undefined;
    return (
      isEntry ? layout.fields : [...found.keys()].sort((a, b) => a.number - b.number)
    ).flatMap((field) => {
      const texts = (found.get(field) ?? [protoFieldZeroValue(field)])
        .filter((value) => isEntry || field.label !== 'implicit' || !isProtoZeroValue(value))
        .map((value) => {
          const text = field.message
            ? [
                '{',
                ...entries(field.message, protoScalarAsBytes(value)).map(
                  ([inner, item]) => `${textFormatName(inner)}: ${item}`,
                ),
                '}',
              ].join(' ')
            : (field.enum?.value[Number(value)]?.name ?? scalarToProtoLiteral(field.scalar, value));
          spend((field.name.length + text.length) / 64);
          return text;
        });
      // Normalize a map field: keep only the last entry for each key, and sort the entries.
      const kept =
        field.label === 'map'
          ? [...new Map(texts.map((text) => [MAP_KEY.exec(text)?.[0], text])).values()].sort()
          : texts;
      return kept.map((text): [ProtoFieldLayout, string] => [field, text]);
    });
  };
  const [desc, layout] = optionsType(owner, layouts);
  spend(4);
  const bytes = toBinary(desc, owner.options);
  const finding = checkProtobufPayload(layout, bytes, 'writer');
  if (finding !== undefined) fail(schemaFindingText(finding));
  if (owner.options.uninterpretedOption.length > 0) fail('uninterpreted options are not supported');
  return entries(layout, bytes).map(([field, text]) => {
    if (field.desc.kind === 'field') return `${field.name} = ${text}`;
    // Confluent's clients do not recognize option names with a leading dot. Add the dot only if a
    // name in an inner scope would otherwise shadow this one.
    const { typeName } = field.desc;
    const isHidden =
      lookUpProtoNameInScopes(typeName, scope, spend, (name) => layout.byName.get(`[${name}]`)) !==
      field;
    return `(${isHidden ? '.' : ''}${typeName}) = ${text}`;
  });
}

const MAP_KEY = /^\{ key: (?:"(?:[^"\\]|\\.)*"|\S+)/;

const textFormatName = ({ name, wireType, desc }: ProtoFieldLayout): string =>
  wireType === WireType.StartGroup && desc.message?.name.toLowerCase() === name
    ? desc.message.name
    : name;
