/**
 * Writes a schema as Avro's Java library does, which is the text that Confluent's registry stores. Avro's own
 * "parsing canonical form" would drop logical types, defaults and aliases.
 */
import { exactJsonText } from '../exact-json.ts';
import type { JsonObject } from '../exact-json.ts';
import { AVRO_PRIMITIVES } from './avro-type.ts';
import type { AvroType, AvroRecordField } from './avro-type.ts';

const TYPE_KEYS = 'type name namespace doc aliases fields items values symbols size'.split(' ');
const ENUM_KEYS = [...TYPE_KEYS, 'default'];
const FIELD_KEYS = 'name type doc default order aliases'.split(' ');
const KEYWORDS = new Set([...AVRO_PRIMITIVES, 'record', 'enum', 'fixed', 'array', 'map', 'union']);

/** Serializes a schema as JSON text. A type for which `defined` returns true appears only by its name. */
export function canonicalAvroSchemaText(
  root: AvroType,
  defined: (name: string) => boolean,
  sorted = false,
): string {
  const written = new Set<string>();
  const known = (name: string) => written.has(name) || defined(name);
  const order = (names: readonly string[]) => (sorted ? names.toSorted() : names);
  const member = (key: string, value: unknown) =>
    value === undefined ? '' : `,${JSON.stringify(key)}:${exactJsonText(value, { sorted })}`;
  const textMember = (json: JsonObject, key: string) =>
    typeof json[key] === 'string' ? member(key, json[key]) : '';
  const aliasesMember = (names: readonly string[]) =>
    names.length > 0 ? member('aliases', order(names)) : '';
  const custom = (json: JsonObject, reserved: readonly string[]) =>
    order(Object.keys(json)).reduce(
      (text, key) => (reserved.includes(key) ? text : text + member(key, json[key])),
      '',
    );

  function fieldText(
    { name, type, json, aliases, default: value }: AvroRecordField,
    namespace: string,
  ): string {
    const direction = typeof json['order'] === 'string' ? json['order'].toLowerCase() : undefined;
    const head = `{"name":${JSON.stringify(name)},"type":${typeText(type, namespace)}${textMember(json, 'doc')}`;
    const sorting = direction === 'ascending' ? '' : member('order', direction);
    return `${head}${member('default', value)}${sorting}${aliasesMember(aliases)}${custom(json, FIELD_KEYS)}}`;
  }

  function typeText(type: AvroType, around: string): string {
    const { kind, json, name, namespace } = type;
    if (kind === 'union') return `[${type.branches.map((each) => typeText(each, around)).join()}]`;
    if (type.named && known(name))
      return JSON.stringify(
        namespace === '' && !known(`${around}.${name}`) ? name : relative(name, around),
      );
    const rest = custom(json, kind === 'enum' ? ENUM_KEYS : TYPE_KEYS);
    if (kind === 'array' || kind === 'map')
      return `{"type":"${kind}","${kind === 'map' ? 'values' : 'items'}":${typeText(type.items, around)}${rest}}`;
    if (!type.named) return rest === '' ? `"${kind}"` : `{"type":"${kind}"${rest}}`;

    written.add(name);
    let text = `{"type":${JSON.stringify(json['type'])}${member('name', type.shortName)}`;
    if (namespace !== around) text += member('namespace', namespace);
    text += textMember(json, 'doc');
    if (kind === 'fixed') text += member('size', type.size);
    else if (kind === 'enum') text += member('symbols', type.symbols) + textMember(json, 'default');
    else text += `,"fields":[${type.fields.map((each) => fieldText(each, namespace)).join()}]`;
    return `${text}${rest}${aliasesMember(type.aliases.map((each) => relative(each, namespace)))}}`;
  }

  return typeText(root, '');
}

function relative(name: string, namespace: string): string {
  const dot = name.lastIndexOf('.');
  if (dot < 0) return namespace === '' ? name : `.${name}`;
  const short = name.slice(dot + 1);
  return name.slice(0, dot) === namespace && !KEYWORDS.has(short) ? short : name;
}
