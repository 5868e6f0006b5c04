/** Resolves the type names of a descriptor in place, and checks the rules of the language. */
import { protoCamelCase } from '@bufbuild/protobuf/reflect';
import type * as pb from '@bufbuild/protobuf/wkt';
import {
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';
import { CONFLUENT_PROTO_META_OPTIONS, builtInProtoFileOf } from './built-in.ts';
import { PROTO_FIELD_NUMBER_MAX, PROTO_NESTING_MAX } from './grammar.ts';
import type { ProtoDeclaration, ParsedProtoFile } from './grammar.ts';
import { isInRanges, joinDottedName } from './layout.ts';
import type { ProtoNumberRange } from './layout.ts';
import {
  scalarFromProtoLiteral,
  protoScalarTypeNameOf,
  scalarToProtoLiteral,
  unescapeProtoString,
} from './scalars.ts';
import {
  PROTO_DOTTED_NAME_PATTERN,
  PROTO_IDENTIFIER_PATTERN,
  PROTO_NAME_LENGTH_MAX,
} from './tokens.ts';
import type { ThrowSchemaErrorAt } from './tokens.ts';
import type { SpendWorkBudget } from './values.ts';

type Named = Exclude<ProtoDeclaration, pb.DescriptorProto_ExtensionRange | pb.FileDescriptorProto>;

interface Definition<T = Named> {
  readonly declared: T;
  readonly name: string;
  readonly scope: string;
  readonly file: string;
}

/** The declarations of a schema and of its imports, by full name. */
export type ProtoSymbolTable = Map<string, Definition>;

const NO_MAP_KEYS = [Type.FLOAT, Type.DOUBLE, Type.BYTES];

/** Looks for a name in its scope, and then in each scope around that. */
export function lookUpProtoNameInScopes<T>(
  name: string,
  scope: string,
  spend: SpendWorkBudget,
  find: (fullName: string) => T | undefined,
): T | undefined {
  if (name.startsWith('.')) return find(name.slice(1));
  for (let at = scope; ; at = at.slice(0, Math.max(at.lastIndexOf('.'), 0))) {
    spend((at.length + name.length) / 256);
    const found = find(joinDottedName(at, name));
    if (found !== undefined || at === '') return found;
  }
}

/** Returns whether a field of a descriptor was set, since one that was not reads as its default. */
export const isProtoDescriptorFieldSet = <T extends object>(declared: T, field: keyof T): boolean =>
  Object.hasOwn(declared, field);

interface LinkDeps {
  readonly definitions: ProtoSymbolTable;
  /** The files whose types this one may use. */
  readonly visible: ReadonlySet<string>;
  /** Adds a missing import of a built-in file, such as google/protobuf/timestamp.proto, to the schema. */
  readonly addImport: (path: string) => void;
  readonly strict: boolean;
  readonly spend: SpendWorkBudget;
  readonly failAt: ThrowSchemaErrorAt;
}

export class ProtoLinker {
  readonly #file: ParsedProtoFile;
  readonly #deps: LinkDeps;
  readonly #own: Definition[] = [];

  constructor(file: ParsedProtoFile, deps: LinkDeps) {
    this.#file = file;
    this.#deps = deps;
  }

  declare(): void {
    const { proto, positions } = this.#file;
    if (proto.package !== '' && !PROTO_DOTTED_NAME_PATTERN.test(`.${proto.package}`))
      this.#deps.failAt(positions.get(proto), 'the package name is invalid');
    this.#define(
      proto.package,
      [proto.messageType, proto.enumType, proto.extension, proto.service],
      0,
    );
  }

  link(): void {
    for (const { declared, scope } of this.#own) {
      if ('nestedType' in declared) this.#message(declared);
      else if ('value' in declared) this.#enum(declared);
      else if ('typeName' in declared) this.#field(declared, scope);
      else if ('inputType' in declared) {
        for (const side of ['inputType', 'outputType'] as const)
          declared[side] = `.${this.#resolve(declared, declared[side], scope).name}`;
      }
    }
  }

  /** Whether the file uses an option such as `confluent.field_meta` without importing its declaration. */
  lacksMetaImport(): boolean {
    const { definitions, spend } = this.#deps;
    const { proto, options } = this.#file;
    const isDeclared = (name: string): boolean =>
      definitions.has(name) ||
      lookUpProtoNameInScopes(name, proto.package, spend, (full) => definitions.get(full)) !==
        undefined;
    return [proto, ...this.#own.map(({ declared }) => declared)].some(
      (owner) =>
        options
          .get(owner)
          ?.list.some(
            ({ name }) => CONFLUENT_PROTO_META_OPTIONS.name.test(name) && !isDeclared(name),
          ) ??
        (owner.options?.$unknown?.some(({ no }) => no === CONFLUENT_PROTO_META_OPTIONS.number) &&
          !definitions.has(`${owner.options.$typeName}.${CONFLUENT_PROTO_META_OPTIONS.number}`)),
    );
  }

  #fail(declared: Named, message: string): never {
    const name = JSON.stringify(declared.name.slice(0, PROTO_NAME_LENGTH_MAX));
    return this.#deps.failAt(this.#file.positions.get(declared), `${name} ${message}`);
  }

  #define(scope: string, lists: Named[][], depth: number): void {
    const { definitions, spend } = this.#deps;
    for (const declared of lists.flat()) {
      spend('typeName' in declared ? 6 : 'reservedName' in declared ? 16 : 1);
      const name = joinDottedName(scope, declared.name);
      if (!PROTO_IDENTIFIER_PATTERN.test(declared.name)) this.#fail(declared, 'is no valid name');
      if (name.length >= PROTO_NAME_LENGTH_MAX)
        this.#fail(
          declared,
          `must have a full name of less than ${PROTO_NAME_LENGTH_MAX} characters`,
        );
      if (depth > PROTO_NESTING_MAX + 1)
        this.#fail(declared, `is nested more than ${PROTO_NESTING_MAX} deep`);
      if (definitions.has(name))
        this.#fail(declared, `is already defined in ${scope || 'the top scope'}`);
      const definition = { declared, name, scope, file: this.#file.proto.name };
      definitions.set(name, definition);
      this.#own.push(definition);
      if ('nestedType' in declared) {
        const { field, oneofDecl, nestedType, enumType, extension } = declared;
        this.#define(name, [field, oneofDecl, nestedType, enumType, extension], depth + 1);
      } else if ('method' in declared) this.#define(name, [declared.method], depth);
      // protoc forbids two enums in one scope to share a value name. We do so only in strict mode.
      else if ('value' in declared)
        this.#define(this.#deps.strict ? scope : name, [declared.value], depth);
    }
  }

  #resolve(
    user: Named,
    name: string,
    scope: string,
  ): Definition<pb.DescriptorProto | pb.EnumDescriptorProto> {
    const { definitions, visible, spend } = this.#deps;
    const type = lookUpProtoNameInScopes(name, scope, spend, (fullName) => {
      const found = definitions.get(fullName);
      return found && 'reservedName' in found.declared && visible.has(found.file)
        ? { ...found, declared: found.declared }
        : undefined;
    });
    const builtIn = type
      ? undefined
      : lookUpProtoNameInScopes(name, scope, spend, builtInProtoFileOf);
    if (builtIn !== undefined && !visible.has(builtIn)) {
      this.#deps.addImport(builtIn);
      return this.#resolve(user, name, scope);
    }
    return (
      type ??
      this.#fail(
        user,
        `uses the type ${name.slice(0, PROTO_NAME_LENGTH_MAX)}, which is neither defined nor imported`,
      )
    );
  }

  #field(field: pb.FieldDescriptorProto, scope: string): void {
    const { syntax } = this.#file.proto;
    const { number } = field;
    if (number < 1 || number > PROTO_FIELD_NUMBER_MAX || (number >= 19_000 && number < 20_000)) {
      this.#fail(
        field,
        `needs a number from 1 to ${PROTO_FIELD_NUMBER_MAX}, but not from 19000 to 19999`,
      );
    }
    if (syntax !== '' && (field.label === Label.REQUIRED || field.type === Type.GROUP)) {
      this.#fail(field, 'can be required or a group only in proto2');
    }
    if (!isProtoDescriptorFieldSet(field, 'jsonName')) field.jsonName = protoCamelCase(field.name);
    let values: pb.EnumValueDescriptorProto[] | undefined;
    if (
      field.typeName !== '' ||
      !isProtoDescriptorFieldSet(field, 'type') ||
      [Type.MESSAGE, Type.GROUP, Type.ENUM].includes(field.type)
    ) {
      const type = this.#resolve(field, field.typeName, scope);
      field.typeName = `.${type.name}`;
      if ('value' in type.declared) values = type.declared.value;
      else if (
        type.declared.options?.mapEntry &&
        (field.label !== Label.REPEATED || type.scope !== scope || field.extendee !== '')
      ) {
        this.#fail(field, 'uses a map entry, but is no map');
      }
      if (values !== undefined) field.type = Type.ENUM;
      else if (field.type !== Type.GROUP) field.type = Type.MESSAGE;
    }
    if (
      field.options?.packed &&
      (field.label !== Label.REPEATED ||
        [Type.STRING, Type.BYTES, Type.MESSAGE, Type.GROUP].includes(field.type))
    ) {
      this.#fail(field, 'cannot be packed, because it is no list of numbers');
    }
    if (field.extendee !== '') this.#extension(field, scope);
    if (this.#file.defaults.has(field) || isProtoDescriptorFieldSet(field, 'defaultValue'))
      this.#default(field, values);
  }

  #extension(field: pb.FieldDescriptorProto, scope: string): void {
    const { definitions, spend } = this.#deps;
    const extended = this.#resolve(field, field.extendee, scope);
    const ranges = 'field' in extended.declared ? extended.declared.extensionRange : [];
    spend(ranges.length / 64);
    const slot = `${extended.name}.${field.number}`;
    if (
      definitions.has(slot) ||
      !ranges.some(({ start, end }) => field.number >= start && field.number < end)
    ) {
      this.#fail(field, `needs a free number in an extension range of ${extended.name}`);
    }
    if (field.label === Label.REQUIRED)
      this.#fail(field, 'is an extension, so it cannot be required');
    definitions.set(slot, { ...extended, declared: field });
    field.extendee = `.${extended.name}`;
  }

  #default(field: pb.FieldDescriptorProto, values?: pb.EnumValueDescriptorProto[]): void {
    if (
      this.#file.proto.syntax === 'proto3' ||
      field.label === Label.REPEATED ||
      (field.typeName !== '' && !values)
    ) {
      this.#fail(field, 'cannot have a default');
    }
    const written = this.#file.defaults.get(field);
    if (written === undefined && field.type === Type.STRING) return;
    const literal =
      written ??
      (field.type === Type.BYTES
        ? unescapeProtoString(field.defaultValue)
        : field.defaultValue.slice(0, PROTO_NAME_LENGTH_MAX));
    const scalar = protoScalarTypeNameOf(field.type);
    this.#deps.spend((values?.length ?? 0) / 64 + (literal?.length ?? 0) / 16);
    const value = values
      ? values.find(({ name }) => name === literal)?.name
      : literal
        ? scalarFromProtoLiteral(scalar, literal)
        : undefined;
    if (value === undefined) this.#fail(field, 'has a default that does not fit its type');
    field.defaultValue =
      typeof value === 'string' ? value : scalarToProtoLiteral(scalar, value).replaceAll('"', '');
  }

  #message(message: pb.DescriptorProto): void {
    const { syntax } = this.#file.proto;
    const ranges = [...message.reservedRange, ...message.extensionRange];
    if (ranges.some(({ start, end }) => start < 1 || end > PROTO_FIELD_NUMBER_MAX + 1))
      this.#fail(message, `has a range outside of 1 to ${PROTO_FIELD_NUMBER_MAX}`);
    if (syntax === 'proto3' && message.extensionRange.length > 0)
      this.#fail(message, 'cannot have extensions in proto3');
    if (message.options?.messageSetWireFormat)
      this.#fail(message, 'is a message set, which is not supported');
    this.#checkMemberNumbers(message, message.field, ranges, false);
    const emptyOneofs = new Set(message.oneofDecl);
    const jsonNames = new Set<string>();
    for (const field of message.field) {
      if (isProtoDescriptorFieldSet(field, 'oneofIndex')) {
        const oneof =
          field.label === Label.OPTIONAL ? message.oneofDecl[field.oneofIndex] : undefined;
        emptyOneofs.delete(oneof ?? this.#fail(field, 'cannot be in this oneof'));
      }
      const jsonName = field.jsonName || protoCamelCase(field.name);
      if (this.#deps.strict && syntax !== '' && jsonNames.has(jsonName))
        this.#fail(field, 'has the same JSON name as another field');
      jsonNames.add(jsonName);
    }
    for (const oneof of emptyOneofs) this.#fail(oneof, 'needs at least one field');
    if (!message.options?.mapEntry) return;
    const [key] = message.field;
    const shape = message.field
      .map(({ name, number, label }) => `${Label[label]} ${name} ${number}`)
      .join();
    const others = [
      ranges,
      message.nestedType,
      message.enumType,
      message.extension,
      message.oneofDecl,
      message.reservedName,
    ];
    if (
      shape !== 'OPTIONAL key 1,OPTIONAL value 2' ||
      others.flat().length > 0 ||
      this.#file.proto.messageType.includes(message)
    ) {
      this.#fail(message, 'is no valid map entry');
    }
    if (key?.typeName !== '' || NO_MAP_KEYS.includes(key.type))
      this.#fail(message, 'needs an integer, a bool or a string as its key');
  }

  #enum(declared: pb.EnumDescriptorProto): void {
    const first = declared.value[0] ?? this.#fail(declared, 'needs at least one value');
    if (this.#deps.strict && this.#file.proto.syntax === 'proto3' && first.number !== 0)
      this.#fail(first, 'must be 0, as the first value of an enum in proto3');
    const ranges = declared.reservedRange.map(({ start, end }) => ({ start, end: end + 1 }));
    this.#checkMemberNumbers(
      declared,
      declared.value,
      ranges,
      !this.#deps.strict || declared.options?.allowAlias === true,
    );
  }

  #checkMemberNumbers(
    owner: pb.DescriptorProto | pb.EnumDescriptorProto,
    members: (Named & { number: number })[],
    ranges: ProtoNumberRange[],
    mayRepeat: boolean,
  ): void {
    ranges.sort((a, b) => a.start - b.start);
    if (ranges.some(({ start, end }, at) => end <= start || end > (ranges[at + 1]?.start ?? end)))
      this.#fail(owner, 'has ranges that are empty or overlap');
    const reserved = new Set(owner.reservedName);
    const used = new Set<number>();
    for (const member of members) {
      if (reserved.has(member.name) || isInRanges(ranges, member.number))
        this.#fail(member, 'has a reserved name or number');
      if (used.has(member.number) && !mayRepeat)
        this.#fail(member, `uses the number ${member.number} again`);
      used.add(member.number);
    }
  }
}
