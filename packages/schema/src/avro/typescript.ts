/** Writes the static types of an Avro schema as source code. They are the types that `infer.ts` gives. */
import type { JsonObject } from '../exact-json.ts';
import type { GeneratedSchemaCode, SchemaDefinition } from '../typed-schema.ts';
import type { AvroType } from './avro-type.ts';
import { parseAvroTypes, avroSchemaSourceOf } from './parser.ts';

/** Generates the types `NAME` and `NAME_Input`. The latter is for producers, and makes defaulted fields optional. */
export function generateAvroTypeScript(
  name: string,
  definition: SchemaDefinition,
): GeneratedSchemaCode {
  const { root } = parseAvroTypes(avroSchemaSourceOf(definition));
  const input = `${name}_Input`;
  const taken = new Set([input]);
  const unique = (wanted: string): string => {
    const free = taken.has(wanted) ? `${wanted}$${taken.size}` : wanted;
    taken.add(free);
    return free;
  };
  const statements = [...declare(root, name, false, unique), ...declare(root, input, true, unique)];

  const constants = new Map<SchemaDefinition, string>();
  const referencesOf = ({ references }: SchemaDefinition): string =>
    `references: [${references.map((each) => `{ name: ${quote(each.name)}, subject: ${quote(each.subject)}, definition: ${constantOf(each.definition)} }`).join(', ')}]`;
  const constantOf = (inner: SchemaDefinition): string => {
    let constant = constants.get(inner);
    if (constant !== undefined) return constant;
    constants.set(inner, (constant = unique(`${name}_reference${constants.size + 1}`)));
    statements.push(`const ${constant} = { text: ${quote(inner.text)}, ${referencesOf(inner)} };`);
    return constant;
  };
  const options = definition.references.length > 0 ? `, { ${referencesOf(definition)} }` : '';
  statements.push(
    `export const ${name}Schema = avro<${input}, ${name}>(${quote(definition.text)}${options});`,
  );
  return {
    imports: ["import { avro } from '@relevo/client/avro';"],
    code: `${statements.join('\n\n')}\n`,
  };
}

function declare(
  root: AvroType,
  rootName: string,
  input: boolean,
  unique: (name: string) => string,
): string[] {
  const names = new Map([[root, rootName]]);

  function use(type: AvroType): string {
    if (type.kind !== 'record' && type.kind !== 'enum') return spell(type);
    const name = names.get(type) ?? unique(`${rootName}_${type.shortName.replace(/\W/g, '_')}`);
    names.set(type, name);
    return name;
  }

  function spell(type: AvroType): string {
    switch (type.kind) {
      case 'record': {
        const lines = type.fields.map((field) => {
          const optional = input && field.default !== undefined ? '?' : '';
          return `${comment(field.json, '  ')}  ${key(field.name)}${optional}: ${use(field.type)};\n`;
        });
        return `{\n${lines.join('') || '  [key: string]: never;\n'}}`;
      }
      case 'enum':
        return type.symbols.map(quote).join(' | ') || 'never';
      case 'array':
        return `${input ? 'readonly ' : ''}${use(type.items).replace(/^.* .*$/s, '($&)')}[]`;
      case 'map':
        return `{ [key: string]: ${use(type.items)} }`;
      case 'union': {
        const wrapped = (each: AvroType) => each.kind !== 'null' && type.wraps('typed');
        return (
          type.branches
            .map((each) => (wrapped(each) ? `{ ${key(each.name)}: ${use(each)} }` : use(each)))
            .join(' | ') || 'never'
        );
      }
      default:
        // Use `globalThis`, because the generated module may declare its own type named Date.
        return type.shape('typed').replace(/^[A-Z]/, 'globalThis.$&');
    }
  }

  // `spell` adds the nested types that it meets to `names`, and this iteration visits them too.
  return Array.from(
    names,
    ([type, name]) => `${comment(type.json, '')}export type ${name} = ${spell(type)};`,
  );
}

const quote = (text: string): string => JSON.stringify(text);
const key = (name: string): string => (/^[a-z_]\w*$/i.test(name) ? name : quote(name));

/** Turns `doc` into a doc comment, escaped so that it can neither end the comment nor be a compiler directive. */
function comment({ doc }: JsonObject, indent: string): string {
  if (typeof doc !== 'string') return '';
  return `${indent}/** ${doc.replace(/\s+/g, ' ').replaceAll('*/', '*\\/').replaceAll('@', '\\@')} */\n`;
}
