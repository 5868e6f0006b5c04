/** Generates TypeScript types like those of protobuf-es. The generated code imports only Relevo's SDK. */
import type { DescEnum, DescField, DescMessage, DescOneof } from '@bufbuild/protobuf';
import { scalarTypeScriptType } from '@bufbuild/protobuf/codegenv2';
import { SchemaError } from '../schema.ts';
import type { GeneratedSchemaCode, SchemaDefinition } from '../typed-schema.ts';
import { protoNameWithoutPackage } from './compatibility.ts';
import { compileProtoDefinition } from './compile.ts';
import { isLongAsString, protobufEsFieldShape } from './shapes.ts';

const text = (value: string): string => JSON.stringify(value);
const key = (name: string): string => (/^[A-Za-z][\w$]*$/.test(name) ? name : `[${text(name)}]`);

/** Generates the type NAME for the file's first message, and `NAME_Message` and `NAME_MessageSchema` for others. */
export function generateProtobufTypeScript(
  name: string,
  definition: SchemaDefinition,
): GeneratedSchemaCode {
  const { messages } = compileProtoDefinition(definition).file;
  if (messages[0] === undefined) throw new SchemaError('the schema has no message');
  const code: string[] = [];
  const taken = new Set<string>();
  const unique = (wanted: string): string => {
    const free = taken.has(wanted) ? `${wanted}$${taken.size}` : wanted;
    taken.add(free);
    return free;
  };

  const types = new Map<DescMessage | DescEnum | 'json', string>([[messages[0], name]]);
  const typeName = (type: DescMessage | DescEnum | 'json'): string => {
    const known =
      types.get(type) ??
      unique(
        `${name}_${type === 'json' ? 'Json' : protoNameWithoutPackage(type).replaceAll('.', '_')}`,
      );
    types.set(type, known);
    return known;
  };
  const valueType = (field: DescField): string => {
    const shape = field.enum ?? protobufEsFieldShape(field);
    if (typeof shape === 'number') return scalarTypeScriptType(shape, isLongAsString(field));
    return shape === 'json' ? `{ [key: string]: ${typeName(shape)} }` : typeName(shape);
  };
  const property = (member: DescField | DescOneof): string => {
    const head = key(member.localName);
    if (member.kind === 'oneof') {
      const cases = member.fields.map(
        (field) => `{ case: ${text(field.localName)}; value: ${valueType(field)} }`,
      );
      return [`${head}:`, ...cases, '{ case: undefined; value?: undefined }'].join('\n    | ');
    }
    const type = valueType(member);
    if (member.fieldKind === 'list') return `${head}: ${type}[]`;
    if (member.fieldKind === 'map') return `${head}: { [key: string]: ${type} }`;
    return member.fieldKind === 'message' || member.proto.proto3Optional
      ? `${head}?: ${type} | undefined`
      : `${head}: ${type}`;
  };
  messages.forEach(typeName);
  // The loop also reaches the types that fields add to `types`.
  for (const [type, id] of types) {
    if (type === 'json')
      code.push(
        `export type ${id} = null | boolean | number | string | ${id}[] | { [key: string]: ${id} };`,
      );
    else if (type.kind === 'message') {
      const members = [`readonly $typeName: ${text(type.typeName)}`, ...type.members.map(property)];
      code.push(`export type ${id} = {\n  ${members.join(';\n  ')};\n};`);
    } else {
      const values = type.values.map((value) => `  ${key(value.localName)}: ${value.number},\n`);
      code.push(`export const ${id} = {\n${values.join('')}} as const;`);
      code.push(
        `export type ${id} = ${type.open ? 'number' : `(typeof ${id})[keyof typeof ${id}]`};`,
      );
    }
  }

  const constants = new Map<SchemaDefinition, string>();
  const constant = (file: SchemaDefinition): string => {
    const known = constants.get(file);
    if (known !== undefined) return known;
    const references = file.references.map(
      (to) =>
        `{ name: ${text(to.name)}, subject: ${text(to.subject)}, definition: ${constant(to.definition)} }`,
    );
    const id = unique(`${name}_file${constants.size}`);
    constants.set(file, id);
    code.push(
      `const ${id} = {\n  text: ${text(file.text)},\n  references: [${references.join(', ')}],\n};`,
    );
    return id;
  };
  const root = constant(definition);
  for (const message of messages) {
    const id = typeName(message);
    code.push(
      `export const ${unique(`${id}Schema`)} = protobuf<${id}>(${root}, ${text(message.typeName)});`,
    );
  }
  return {
    imports: ["import { protobuf } from '@relevo/client/protobuf';"],
    code: `${code.join('\n\n')}\n`,
  };
}
