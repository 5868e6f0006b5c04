/**
 * Parses .proto text into a FileDescriptorProto, without resolving type names or options. We cannot
 * use protobufjs's parser: it loses source positions, the order of the nested types that map fields
 * declare, and the exact values of options.
 */
import { create } from '@bufbuild/protobuf';
import { protoCamelCase } from '@bufbuild/protobuf/reflect';
import * as pb from '@bufbuild/protobuf/wkt';
import {
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';
import { joinDottedName } from './layout.ts';
import type { ProtoNumberRange } from './layout.ts';
import { PROTO_SCALAR_TYPES } from './scalars.ts';
import type { ProtoLiteral } from './scalars.ts';
import { ProtoTokenizer } from './tokens.ts';

export const PROTO_FIELD_NUMBER_MAX: number = 2 ** 29 - 1;
/** Messages and the values of options nest no deeper than this. */
export const PROTO_NESTING_MAX = 32;
export const PROTO_EDITIONS: ReadonlyMap<string, pb.Edition> = new Map([
  ['2023', pb.Edition.EDITION_2023],
  ['2024', pb.Edition.EDITION_2024],
]);
const LABELS = new Map([
  ['optional', Label.OPTIONAL],
  ['required', Label.REQUIRED],
  ['repeated', Label.REPEATED],
]);
const VISIBILITIES = new Map([
  ['local', pb.SymbolVisibility.VISIBILITY_LOCAL],
  ['export', pb.SymbolVisibility.VISIBILITY_EXPORT],
]);

export type ProtoDeclaration =
  | pb.FileDescriptorProto
  | pb.DescriptorProto
  | pb.DescriptorProto_ExtensionRange
  | pb.FieldDescriptorProto
  | pb.OneofDescriptorProto
  | pb.EnumDescriptorProto
  | pb.EnumValueDescriptorProto
  | pb.ServiceDescriptorProto
  | pb.MethodDescriptorProto;

/** A parsed option. `a.b = 1` is kept as `a { b: 1 }`. */
export interface ParsedProtoOption {
  readonly at: number;
  readonly name: string;
  readonly isExtension: boolean;
  readonly value: ProtoLiteral | ParsedProtoOption[];
}

export interface ParsedProtoFile {
  readonly proto: pb.FileDescriptorProto;
  /** The offsets of declarations and of imported paths in the text. */
  readonly positions: Map<ProtoDeclaration | string, number>;
  /** The options of each declaration. `scope` is the enclosing message, without the package. */
  readonly options: Map<ProtoDeclaration, { scope: string; list: ParsedProtoOption[] }>;
  readonly defaults: Map<ProtoDeclaration, ProtoLiteral>;
}

export const toParsedProtoFile = (proto: pb.FileDescriptorProto): ParsedProtoFile => ({
  proto,
  positions: new Map(),
  options: new Map(),
  defaults: new Map(),
});

export const protoMapEntryTypeName = (field: string): string =>
  `${protoCamelCase(`_${field}`)}Entry`;

export class ProtoFileParser extends ProtoTokenizer {
  readonly #proto = create(pb.FileDescriptorProtoSchema);
  readonly #parsed = toParsedProtoFile(this.#proto);
  #scope = '';
  #depth = 0;

  file(): ParsedProtoFile {
    const proto = this.#proto;
    if (this.token === 'syntax' || this.token === 'edition') this.#syntax();
    this.#statements(proto, '', () => {
      if (this.accept('import')) this.#import();
      else if (this.accept('service')) this.#service();
      else if (proto.package === '' && this.accept('package')) {
        this.#parsed.positions.set(proto, this.at);
        proto.package = this.dottedName();
        this.expect(';');
      } else if (!this.#type(proto, proto.messageType))
        this.expected('a declaration such as "message"');
    });
    return this.#parsed;
  }

  #syntax(): void {
    const at = this.at;
    const proto = this.#proto;
    const keyword = this.next();
    this.expect('=');
    const name = this.string();
    if (keyword === 'edition') {
      proto.syntax = 'editions';
      proto.edition =
        PROTO_EDITIONS.get(name) ?? this.failAt(at, 'the edition must be "2023" or "2024"');
    } else if (name === 'proto3') proto.syntax = name;
    else if (name !== 'proto2') this.failAt(at, 'the syntax must be "proto2" or "proto3"');
    this.expect(';');
  }

  #import(): void {
    const at = this.at;
    const proto = this.#proto;
    if (this.token === 'option') this.fail('"import option" is not supported; use "import"');
    if (this.accept('public')) proto.publicDependency.push(proto.dependency.length);
    else if (this.accept('weak')) proto.weakDependency.push(proto.dependency.length);
    const path = this.string();
    proto.dependency.push(path);
    this.#parsed.positions.set(path, at);
    this.expect(';');
  }

  #statements(owner: ProtoDeclaration | undefined, end: '}' | '', statement: () => void): void {
    if (end === '}') this.expect('{');
    while (!this.accept(end)) {
      if (this.token === '') this.expected('"}"');
      if (owner !== undefined && this.accept('option')) {
        this.#addOption(owner, this.#option(1));
        this.expect(';');
      } else if (!this.accept(';')) statement();
    }
  }

  #declare<T extends ProtoDeclaration & { name: string }>(list: T[], declaration: T): T {
    this.#parsed.positions.set(declaration, this.at);
    declaration.name = this.identifier();
    list.push(declaration);
    return declaration;
  }

  /** Parses a `message`, `enum` or `extend` declaration. Returns false if the next token starts none of them. */
  #type(
    parent: pb.FileDescriptorProto | pb.DescriptorProto,
    messages: pb.DescriptorProto[],
  ): boolean {
    const visibility =
      this.#proto.edition === pb.Edition.EDITION_2024 ? VISIBILITIES.get(this.token) : undefined;
    if (visibility !== undefined) this.next();
    const init = visibility === undefined ? {} : { visibility };
    if (this.accept('message'))
      this.#message(this.#declare(messages, create(pb.DescriptorProtoSchema, init)));
    else if (this.accept('enum'))
      this.#enum(this.#declare(parent.enumType, create(pb.EnumDescriptorProtoSchema, init)));
    else if (visibility !== undefined) this.expected('"message" or "enum"');
    else if (this.accept('extend')) {
      const extendee = this.dottedName();
      this.#statements(undefined, '}', () =>
        this.#field(parent.extension, undefined, { extendee }),
      );
    } else return false;
    return true;
  }

  #message(message: pb.DescriptorProto): void {
    const scope = this.#scope;
    if (++this.#depth > PROTO_NESTING_MAX)
      this.fail(`messages are nested more than ${PROTO_NESTING_MAX} deep`);
    this.#scope = joinDottedName(scope, message.name);
    this.#statements(message, '}', () => {
      if (this.accept('oneof')) {
        const oneofIndex = message.oneofDecl.length;
        const oneof = this.#declare(message.oneofDecl, create(pb.OneofDescriptorProtoSchema));
        this.#statements(oneof, '}', () => this.#field(message.field, message, { oneofIndex }));
      } else if (this.accept('reserved')) {
        this.#reserved(message, () =>
          message.reservedRange.push(
            create(pb.DescriptorProto_ReservedRangeSchema, this.#range(PROTO_FIELD_NUMBER_MAX, 1)),
          ),
        );
      } else if (this.accept('extensions')) {
        const ranges = this.#list(() =>
          create(pb.DescriptorProto_ExtensionRangeSchema, this.#range(PROTO_FIELD_NUMBER_MAX, 1)),
        );
        for (const range of ranges) message.extensionRange.push(range);
        this.#brackets(ranges);
        this.expect(';');
      } else if (!this.#type(message, message.nestedType)) this.#field(message.field, message, {});
    });
    this.#scope = scope;
    this.#depth--;
    // Each optional field of proto3 gets a oneof of its own, after the declared ones.
    const names = new Set([...message.field, ...message.oneofDecl].map(({ name }) => name));
    for (const field of message.field.filter(({ proto3Optional }) => proto3Optional)) {
      let name = field.name.replace(/^_?/, '_');
      while (names.has(name)) name = `X${name}`;
      names.add(name);
      field.oneofIndex =
        message.oneofDecl.push(create(pb.OneofDescriptorProtoSchema, { name })) - 1;
    }
  }

  /** Parses a field and adds it to `fields`. An extension has no `parent`. */
  #field(
    fields: pb.FieldDescriptorProto[],
    parent: pb.DescriptorProto | undefined,
    place: { extendee?: string; oneofIndex?: number },
  ): void {
    const { syntax } = this.#proto;
    const isInOneof = place.oneofIndex !== undefined;
    const label = LABELS.get(this.token);
    if (label !== undefined) {
      if (isInOneof || (syntax === 'editions' && label !== Label.REPEATED))
        this.fail(`"${this.token}" is not allowed here`);
      this.next();
    }
    const { at } = this;
    const type = this.dottedName();
    const entry = type === 'map' && this.accept('<') ? this.#mapEntry() : undefined;
    if (entry !== undefined && (label !== undefined || isInOneof || parent === undefined)) {
      this.failAt(at, 'a map cannot have a label, be in a oneof, or be an extension');
    }
    if (syntax === '' && label === undefined && !isInOneof && entry === undefined) {
      this.failAt(
        at,
        'expected "optional", "required" or "repeated", because the syntax is proto2',
      );
    }
    const field = this.#declare(fields, Object.assign(fieldOfType(type, label), place));
    if (syntax === 'proto3' && label === Label.OPTIONAL) field.proto3Optional = true;
    this.expect('=');
    field.number = this.integer();
    this.#brackets([field]);
    if (entry !== undefined) {
      field.label = Label.REPEATED;
      field.typeName = entry.name = protoMapEntryTypeName(field.name);
      parent?.nestedType.push(entry);
      for (const part of [entry, ...entry.field]) this.#parsed.positions.set(part, at);
    }
    if (type !== 'group') return this.expect(';');
    const group = create(pb.DescriptorProtoSchema, { name: field.name });
    (parent ?? this.failAt(at, 'a group as an extension is not supported')).nestedType.push(group);
    Object.assign(field, {
      type: Type.GROUP,
      typeName: group.name,
      name: group.name.toLowerCase(),
    });
    this.#message(group);
  }

  #mapEntry(): pb.DescriptorProto {
    const key = Object.assign(fieldOfType(this.dottedName()), { name: 'key', number: 1 });
    this.expect(',');
    const value = Object.assign(fieldOfType(this.dottedName()), { name: 'value', number: 2 });
    this.expect('>');
    return create(pb.DescriptorProtoSchema, { field: [key, value], options: { mapEntry: true } });
  }

  #enum(declared: pb.EnumDescriptorProto): void {
    this.#statements(declared, '}', () => {
      if (this.accept('reserved')) {
        return this.#reserved(declared, () =>
          declared.reservedRange.push(
            create(pb.EnumDescriptorProto_EnumReservedRangeSchema, this.#range(2 ** 31 - 1, 0)),
          ),
        );
      }
      const value = this.#declare(declared.value, create(pb.EnumValueDescriptorProtoSchema));
      this.expect('=');
      value.number = this.integer();
      this.#brackets([value]);
      this.expect(';');
    });
  }

  #service(): void {
    const service = this.#declare(this.#proto.service, create(pb.ServiceDescriptorProtoSchema));
    this.#statements(service, '}', () => {
      this.expect('rpc');
      const method = this.#declare(service.method, create(pb.MethodDescriptorProtoSchema));
      this.expect('(');
      if (this.accept('stream')) method.clientStreaming = true;
      method.inputType = this.dottedName();
      for (const token of [')', 'returns', '(']) this.expect(token);
      if (this.accept('stream')) method.serverStreaming = true;
      method.outputType = this.dottedName();
      this.expect(')');
      if (!this.accept(';')) this.#statements(method, '}', () => this.expected('"option"'));
    });
  }

  #reserved({ reservedName }: { reservedName: string[] }, addRange: () => void): void {
    if (/^[\d-]/.test(this.token)) this.#list(addRange);
    else this.#list(() => reservedName.push(this.isString() ? this.string() : this.identifier()));
    this.expect(';');
  }

  /** Parses a range of numbers. `past` is 1 for a message, whose ranges exclude their end, and 0 for an enum. */
  #range(max: number, past: number): ProtoNumberRange {
    const start = this.integer();
    if (!this.accept('to')) return { start, end: start + past };
    return { start, end: (this.accept('max') ? max : this.integer()) + past };
  }

  #list<T>(item: () => T): T[] {
    const items = [item()];
    while (this.accept(',')) items.push(item());
    return items;
  }

  #brackets(owners: ProtoDeclaration[]): void {
    if (!this.accept('[')) return;
    for (const option of this.#list(() => this.#option(1)))
      for (const owner of owners) this.#addOption(owner, option);
    this.expect(']');
  }

  #addOption(owner: ProtoDeclaration, option: ParsedProtoOption): void {
    const { options, defaults } = this.#parsed;
    const { at, name, value } = option;
    this.spend(1);
    // `default` and `json_name` look like options, but are fields of the descriptor.
    if (
      'jsonName' in owner &&
      !option.isExtension &&
      (name === 'default' || name === 'json_name')
    ) {
      if (name === 'default' ? defaults.has(owner) : owner.jsonName !== '')
        this.failAt(at, `${name} is set twice`);
      if (name === 'default' && !Array.isArray(value)) defaults.set(owner, value);
      else if (value instanceof Uint8Array) owner.jsonName = value.toString();
      else this.failAt(at, `${name} has the wrong type`);
    } else if (options.has(owner)) options.get(owner)?.list.push(option);
    else options.set(owner, { scope: this.#scope, list: [option] });
  }

  #option(depth: number): ParsedProtoOption {
    const { at } = this;
    if (depth > PROTO_NESTING_MAX)
      this.fail(`the option is nested more than ${PROTO_NESTING_MAX} deep`);
    const isExtension = this.accept('(');
    if (!isExtension) this.#splitAtDot();
    const name = isExtension ? this.dottedName() : this.identifier();
    if (isExtension) this.expect(')');
    this.#splitAtDot();
    if (this.accept('.')) return { at, name, isExtension, value: [this.#option(depth + 1)] };
    this.expect('=');
    return { at, name, isExtension, value: this.#optionValue(depth) };
  }

  #splitAtDot(): void {
    const dot = this.token.indexOf('.');
    if (dot >= 0) this.token = this.token.slice(0, Math.max(dot, 1));
  }

  /** Parses an option's value: a literal, or a message in Protobuf's text format, such as `{ a: 1 }`. */
  #optionValue(depth: number): ParsedProtoOption['value'] {
    if (depth > PROTO_NESTING_MAX)
      this.fail(`the option is nested more than ${PROTO_NESTING_MAX} deep`);
    if (this.token !== '{' && this.token !== '<') return this.literal();
    const fields: ParsedProtoOption[] = [];
    for (const end = this.next() === '{' ? '}' : '>'; !this.accept(end);) {
      const { at } = this;
      const isExtension = this.accept('[');
      const name = this.dottedName();
      if (this.accept('/')) this.failAt(at, 'write an Any in an option with type_url and value');
      if (isExtension) this.expect(']');
      this.accept(':');
      const item = (): number =>
        fields.push({ at, name, isExtension, value: this.#optionValue(depth + 1) });
      if (!this.accept('[')) item();
      else if (!this.accept(']')) {
        this.#list(item);
        this.expect(']');
      }
      if (!this.accept(',')) this.accept(';');
    }
    return fields;
  }
}

function fieldOfType(typeName: string, label = Label.OPTIONAL): pb.FieldDescriptorProto {
  const type = PROTO_SCALAR_TYPES.get(typeName);
  return create(
    pb.FieldDescriptorProtoSchema,
    type === undefined ? { label, typeName } : { label, type },
  );
}
