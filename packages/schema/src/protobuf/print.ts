/**
 * Prints a descriptor as .proto text. Nested messages must keep their order, because records refer
 * to them by index. Map and group fields implicitly declare nested messages too, so the explicit
 * ones are printed in the right places between those fields.
 */
import { protoCamelCase } from '@bufbuild/protobuf/reflect';
import type * as pb from '@bufbuild/protobuf/wkt';
import {
  Edition,
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';
import { SchemaError } from '../schema.ts';
import { protoCompileBudget } from './compile.ts';
import type { CompiledProtoSchema } from './compile.ts';
import { PROTO_FIELD_NUMBER_MAX, protoMapEntryTypeName } from './grammar.ts';
import type { ProtoDeclaration } from './grammar.ts';
import { joinDottedName } from './layout.ts';
import { isProtoDescriptorFieldSet } from './link.ts';
import { protoOptionTexts } from './options.ts';
import { quoteProtoString, protoScalarTypeNameOf } from './scalars.ts';
import { PROTO_IDENTIFIER_PATTERN } from './tokens.ts';

const VISIBILITIES = ['', 'local ', 'export '];

const typeText = (field: pb.FieldDescriptorProto): string =>
  field.typeName || protoScalarTypeNameOf(field.type);
const isInOneof = (field: pb.FieldDescriptorProto): boolean =>
  isProtoDescriptorFieldSet(field, 'oneofIndex') && !field.proto3Optional;
const rangeText = (first: number, last: number, max: number): string =>
  first === last ? `${first}` : `${first} to ${last === max ? 'max' : last}`;

export class ProtoSchemaPrinter {
  readonly #compiled: CompiledProtoSchema;
  readonly #isNormalized: boolean;
  readonly #spend = protoCompileBudget();
  readonly #lines: string[] = [];
  #indent = '';
  #scope: string;

  constructor(compiled: CompiledProtoSchema, order: 'declared' | 'normalized') {
    this.#compiled = compiled;
    this.#isNormalized = order === 'normalized';
    this.#scope = compiled.file.proto.package;
  }

  file(): string {
    const { proto } = this.#compiled.file;
    this.#line(
      proto.syntax === 'editions'
        ? `edition = "${Edition[proto.edition].replace('EDITION_', '')}";`
        : `syntax = "${proto.syntax || 'proto2'}";`,
    );
    if (proto.package !== '') this.#line(`package ${proto.package};`);
    this.#gap();
    for (const [at, path] of this.#sorted([...proto.dependency.entries()], ([, name]) => name)) {
      const kind = proto.publicDependency.includes(at)
        ? 'public '
        : proto.weakDependency.includes(at)
          ? 'weak '
          : '';
      this.#line(`import ${kind}${quoteProtoString(path)};`);
    }
    this.#gap();
    for (const option of this.#options(proto)) this.#line(`option ${option};`);
    for (const message of proto.messageType) this.#message(message);
    this.#enumsAndExtensions(proto);
    for (const service of this.#sorted(proto.service, ({ name }) => name)) {
      this.#block(`service ${service.name}`, service, () => {
        for (const method of this.#sorted(service.method, ({ name }) => name)) {
          const input = (method.clientStreaming ? 'stream ' : '') + method.inputType;
          const output = (method.serverStreaming ? 'stream ' : '') + method.outputType;
          const options = this.#options(method)
            .map((option) => `option ${option}; `)
            .join('');
          this.#line(
            `rpc ${method.name}(${input}) returns (${output})${options ? ` { ${options}}` : ';'}`,
          );
        }
      });
    }
    this.#gap();
    return this.#lines.join('\n');
  }

  #line(text: string): void {
    this.#lines.push(this.#indent + text);
  }

  #gap(): void {
    if (this.#indent === '' && this.#lines.at(-1) !== '') this.#line('');
  }

  #sorted<T>(items: T[], key: (item: T) => string | number): T[] {
    return this.#isNormalized
      ? items.toSorted((a, b) => Number(key(a) > key(b)) - Number(key(a) < key(b)))
      : items;
  }

  #options(owner: ProtoDeclaration): string[] {
    return protoOptionTexts(owner, this.#scope, this.#compiled.layouts, this.#spend);
  }

  #brackets(owner: ProtoDeclaration, first: string[] = []): string {
    const options = [...first, ...this.#options(owner)];
    return options.length === 0 ? '' : ` [${options.join(', ')}]`;
  }

  #block(head: string, owner: ProtoDeclaration | undefined, body: () => void): void {
    this.#gap();
    this.#line(`${head} {`);
    this.#indent += '  ';
    for (const option of owner ? this.#options(owner) : []) this.#line(`option ${option};`);
    body();
    this.#indent = this.#indent.slice(2);
    this.#line('}');
  }

  #message(
    message: pb.DescriptorProto,
    head = `${VISIBILITIES[message.visibility]}message ${message.name}`,
  ): void {
    const scope = this.#scope;
    this.#scope = joinDottedName(scope, message.name);
    this.#block(head, message, () => {
      this.#reserved(message, PROTO_FIELD_NUMBER_MAX, 1);
      for (const range of this.#sorted(message.extensionRange, ({ start }) => start)) {
        this.#line(
          `extensions ${rangeText(range.start, range.end - 1, PROTO_FIELD_NUMBER_MAX)}${this.#brackets(range)};`,
        );
      }
      this.#members(message);
      this.#enumsAndExtensions(message);
    });
    this.#scope = scope;
  }

  #members({ field: fields, nestedType, oneofDecl }: pb.DescriptorProto): void {
    const indexes = new Map(
      nestedType.map(({ name }, index) => [`.${this.#scope}.${name}`, index]),
    );
    // Records refer to nested messages by index, so these must keep their positions. Only the
    // implicit entry types of maps that come after the last ordinary message may be reordered.
    const fixedCount = nestedType.findLastIndex(({ options }) => !options?.mapEntry) + 1;
    const unprinted = new Set(nestedType);
    const declaredBy = (field: pb.FieldDescriptorProto): number => {
      const index = indexes.get(field.typeName) ?? -1;
      const nested = nestedType[index];
      return nested && unprinted.has(nested) && this.#declares(field, nested) ? index : -1;
    };
    let next = 0;
    const printNestedBefore = (end: number): void => {
      for (; next < end; next++) {
        const nested = nestedType[next];
        if (nested && unprinted.delete(nested)) this.#message(nested);
      }
    };
    const print = (field: pb.FieldDescriptorProto): void => {
      const index = declaredBy(field);
      printNestedBefore(Math.min(index, fixedCount));
      const nested = nestedType[index];
      if (nested) unprinted.delete(nested);
      this.#field(field, nested);
    };
    const isOrderFixed = fields.map(declaredBy).some((index) => index >= 0 && index < fixedCount);
    const ordered = isOrderFixed ? fields : this.#sorted(fields, ({ number }) => number);
    const oneofs = oneofDecl.map((): pb.FieldDescriptorProto[] => []);
    for (const field of ordered.filter(isInOneof)) oneofs[field.oneofIndex]?.push(field);
    for (const field of ordered) {
      const members = oneofs[field.oneofIndex];
      if (!isInOneof(field)) print(field);
      else if (members?.[0] === field) {
        const oneof = oneofDecl[field.oneofIndex];
        printNestedBefore(members.map(declaredBy).find((index) => index >= 0) ?? 0);
        this.#block(`oneof ${oneof?.name}`, oneof, () => members.forEach(print));
      }
    }
    printNestedBefore(nestedType.length);
  }

  /** Whether the field's `map` or `group` syntax fully declares the nested message, so that it is not printed. */
  #declares(field: pb.FieldDescriptorProto, nested: pb.DescriptorProto): boolean {
    if (field.type === Type.GROUP) return nested.name.toLowerCase() === field.name;
    if (!nested.options?.mapEntry || nested.name !== protoMapEntryTypeName(field.name))
      return false;
    // The options that protoc itself puts on a map's implicit entry type and its two fields.
    const implied = [
      'map_entry = true',
      ...this.#options(field).filter((text) => text.startsWith('features ')),
    ];
    return [nested, ...nested.field].every(
      (part) =>
        !Object.hasOwn(part, 'defaultValue') &&
        this.#options(part).every((text) => implied.includes(text)),
    );
  }

  #field(field: pb.FieldDescriptorProto, nested?: pb.DescriptorProto): void {
    const { name, type, defaultValue, jsonName } = field;
    const first = [];
    if (isProtoDescriptorFieldSet(field, 'defaultValue'))
      first.push(
        `default = ${type === Type.STRING ? quoteProtoString(defaultValue) : type === Type.BYTES ? `"${defaultValue}"` : defaultValue}`,
      );
    if (jsonName !== protoCamelCase(name)) first.push(`json_name = ${quoteProtoString(jsonName)}`);
    const rest = `= ${field.number}${this.#brackets(field, first)}`;
    const hasLabel =
      field.label !== Label.OPTIONAL ||
      field.proto3Optional ||
      (this.#compiled.file.proto.syntax === '' && !isInOneof(field));
    const label = hasLabel ? `${Label[field.label].toLowerCase()} ` : '';
    if (type === Type.GROUP) {
      if (nested === undefined)
        throw new SchemaError(
          `the group ${name} is not supported: it is an extension, or its message is declared elsewhere`,
        );
      this.#message(nested, `${label}group ${nested.name} ${rest}`);
    } else if (nested === undefined) this.#line(`${label}${typeText(field)} ${name} ${rest};`);
    else this.#line(`map<${nested.field.map(typeText).join(', ')}> ${name} ${rest};`);
  }

  #enumsAndExtensions(parent: pb.FileDescriptorProto | pb.DescriptorProto): void {
    for (const declared of this.#sorted(parent.enumType, ({ name }) => name)) {
      this.#block(`${VISIBILITIES[declared.visibility]}enum ${declared.name}`, declared, () => {
        this.#reserved(declared, 2 ** 31 - 1, 0);
        // The first value is the default, so it stays first.
        for (const value of this.#sorted(declared.value, (each) =>
          each === declared.value[0] ? -Infinity : each.number,
        )) {
          this.#line(`${value.name} = ${value.number}${this.#brackets(value)};`);
        }
      });
    }
    for (const field of this.#sorted(parent.extension, ({ name }) => name))
      this.#block(`extend ${field.extendee}`, undefined, () => this.#field(field));
  }

  #reserved(owner: pb.DescriptorProto | pb.EnumDescriptorProto, max: number, past: number): void {
    const ranges = this.#sorted([...owner.reservedRange], ({ start }) => start).map(
      ({ start, end }) => rangeText(start, end - past, max),
    );
    const isBare = this.#compiled.file.proto.syntax === 'editions';
    const names = this.#sorted(owner.reservedName, String).map((name) =>
      isBare && PROTO_IDENTIFIER_PATTERN.test(name) ? name : quoteProtoString(name),
    );
    for (const list of [ranges, names])
      if (list.length > 0) this.#line(`reserved ${list.join(', ')};`);
  }
}
