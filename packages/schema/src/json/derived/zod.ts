/** Corrects the JSON Schema that zod generates, where it is inaccurate or differs between zod versions. */
import { types } from 'node:util';
import { isJsonObject } from '../../exact-json.ts';
import type { JsonObject } from '../../exact-json.ts';
import { SchemaError } from '../../schema.ts';
import { jsonPathText } from '../node.ts';
import { noteDefault } from './defaults.ts';
import { addJsonSchemaNote, markUndefinablePropsOptionalInSchema } from './notes.ts';
import { ASYNC_SCHEMA_UNSUPPORTED_MESSAGE, typeNotInJsonError } from './refusals.ts';

/** The internals of a zod type such as `z.string()`, or of a check such as `.min(1)`. */
interface Zod {
  readonly _zod: {
    readonly def: Definition;
    readonly constr: new (definition: object) => Zod;
    readonly optin?: string;
    readonly values?: ReadonlySet<unknown>;
    readonly toJSONSchema?: unknown;
  };
}

type Child = 'in' | 'out' | 'innerType' | 'keyType' | 'valueType' | 'rest';
interface Definition
  extends
    Partial<Record<Child, Zod>>,
    Partial<Record<'checks' | 'options' | 'items', readonly Zod[]>>,
    Partial<Record<'type' | 'check' | 'format' | 'mode', string>>,
    Partial<Record<'fn' | 'transform' | 'coerce' | 'inclusive' | 'position' | 'value', unknown>> {
  readonly shape?: Record<string, Zod>;
  readonly pattern?: RegExp;
  readonly defaultValue?: unknown;
  readonly partial?: boolean;
  readonly values?: readonly unknown[];
}

export interface ZodJsonSchemaOverrideContext {
  readonly zodSchema: Zod;
  readonly jsonSchema: JsonObject;
  readonly path: readonly string[];
}

const NOT_JSON = /^(bigint|symbol|date|nan|custom|function|transform|map|set)$/;
/** Replacements for zod's IPv6 patterns, which reject addresses that zod itself accepts, like `::ffff:1.2.3.4`. */
const WIDER_PATTERNS = new Map([
  ['ipv6', '^[\\dA-Fa-f]*:[\\d.:A-Fa-f]+$'],
  ['cidrv6', '^[\\dA-Fa-f]*:[\\d.:A-Fa-f]+/\\d{1,3}$'],
]);

export const isZodPreprocess = ({ _zod }: Zod): boolean =>
  _zod.def.in?._zod.def.transform !== undefined;

export function correctZodJsonSchemaOutput({
  zodSchema,
  jsonSchema: json,
  path,
}: ZodJsonSchemaOverrideContext): void {
  const { def, toJSONSchema } = zodSchema._zod;
  const { type = '', values = [] } = def;
  const checks = [zodSchema, ...(def.checks ?? [])];
  const where = path.length === 0 ? '' : `${jsonPathText(path)}: `;
  for (const each of [def.out, ...checks]) {
    const { fn, transform } = each?._zod.def ?? {};
    if (types.isAsyncFunction(fn ?? transform))
      throw new SchemaError(where + ASYNC_SCHEMA_UNSUPPORTED_MESSAGE);
  }
  if (toJSONSchema !== undefined) return;
  if (type === 'date' && def.coerce) json['type'] = ['string', 'number'];
  else if (NOT_JSON.test(type)) throw typeNotInJsonError(type, where);
  else if (values.some((value) => typeof value === 'bigint'))
    throw typeNotInJsonError('bigint', where);
  else if (type === 'undefined' || type === 'void') json['not'] = {};
  else if (type === 'literal' && values.every((value) => value === undefined)) json['not'] = {};
  else if (type === 'string') nameFormats(checks, json);
  else if (type === 'number') stateBounds(checks, json);
  else if (type === 'object') stateRequired(def.shape ?? {}, json);
  else if (type === 'tuple') stateLength(def, json);
  else if (type === 'record') stateKeys(def, json);
}

/** Notes which zod format each of a string's patterns checks. Zod lists the patterns in the order of its checks. */
function nameFormats(all: readonly Zod[], json: JsonObject): void {
  const checks = [...new Map(all.map(({ _zod }) => [_zod.def.pattern, _zod])).values()].filter(
    ({ def }) => def.pattern !== undefined,
  );
  const holders = [checks.length > 1 ? json['allOf'] : json].flat().filter(isJsonObject);
  for (const [index, { def, constr }] of checks.entries()) {
    const { format = '', pattern } = def;
    const holder = holders[index];
    if (typeof holder?.['pattern'] !== 'string') continue;
    if (/[ims]/.test(pattern?.flags ?? '')) {
      // JSON Schema has no regex flags, so omit the pattern. Zod still checks it in the client.
      delete holder['pattern'];
      continue;
    }
    if (format === 'includes' && def.position !== undefined) {
      holder['pattern'] = holder['pattern'].replace(/^\^\.\{(\d+),?\}/, '^[\\s\\S]{$1,}');
      addJsonSchemaNote(holder, 'varies', 'pattern');
    }
    if (/^(regex|includes|starts_with|ends_with)$/.test(format)) continue;
    // Detect a custom regex, as in `z.email({ pattern })`, by comparing it with zod's default. A
    // custom regex must not be labelled as a standard format: the compatibility check treats
    // regexes with the same label as equal, and would miss a change to it.
    const usual = new constr({
      ...def,
      pattern: undefined,
      length: undefined,
      delimiter: undefined,
    });
    if (usual._zod.def.pattern?.source !== pattern?.source && format !== 'hostname') continue;
    holder['pattern'] = WIDER_PATTERNS.get(format) ?? holder['pattern'];
    addJsonSchemaNote(holder, 'format', `z.${format === 'guid' ? 'uuid' : format}`);
  }
}

/** Adds constraints that zod before 4.6 omits: a `min` or `max` before `int()`, and repeated `multipleOf` calls. */
function stateBounds(checks: readonly Zod[], json: JsonObject): void {
  const all = checks.map(({ _zod }) => _zod.def);
  const lastFormat = all.findLastIndex(({ check }) => check === 'number_format');
  for (const { check, inclusive, value } of all.slice(0, lastFormat + 1)) {
    if (!inclusive || !Number.isFinite(value)) continue;
    const [keyword, stricter] =
      check === 'less_than' ? ['maximum', Math.min] : ['minimum', Math.max];
    json[keyword] = stricter(Number(value), Number(json[keyword] ?? value));
    addJsonSchemaNote(json, 'varies', keyword);
  }
  const [, ...divisors] = all.filter(({ check }) => check === 'multiple_of');
  if (divisors.length === 0) return;
  const allOf = divisors.map(({ value }) => ({ multipleOf: Math.abs(Number(value)) }));
  for (const each of allOf) addJsonSchemaNote(each, 'varies', 'multipleOf');
  json['allOf'] = allOf;
}

function stateRequired(shape: Record<string, Zod>, json: JsonObject): void {
  const fields = Object.entries(shape);
  const required = fields.filter(([, field]) => !isOptional(field)).map(([name]) => name);
  if (required.length > 0 || 'required' in json) json['required'] = required;
  for (const [name, field] of fields) {
    noteDefault(json, name, () => defaultOf(field));
    if (takesUndefined(field)) markUndefinablePropsOptionalInSchema(json, name);
    else if (
      layersOf(field).some((each) => isZodPreprocess(each) || each._zod.def.type === 'catch')
    )
      addJsonSchemaNote(json, 'varies', `required.${name}`);
  }
}

/** Adds a tuple's length limits, which zod before 4.5 omits. */
function stateLength({ items = [], rest }: Definition, json: JsonObject): void {
  const minItems = items.findLastIndex((item) => !isOptional(item)) + 1;
  if (minItems > 0) json['minItems'] ??= minItems;
  if (rest) return;
  json['additionalItems'] = false;
  json['maxItems'] ??= items.length;
}

function stateKeys({ keyType, valueType, mode, partial }: Definition, json: JsonObject): void {
  const { propertyNames: names, additionalProperties = {} } = json;
  if (mode === 'loose') {
    if (isJsonObject(names) && typeof names['pattern'] === 'string') {
      json['patternProperties'] = { [names['pattern']]: additionalProperties };
      delete json['propertyNames'];
      delete json['additionalProperties'];
    }
    addJsonSchemaNote(json, 'varies', 'additionalProperties');
    addJsonSchemaNote(json, 'varies', 'propertyNames');
  } else if (keyType?._zod.def.type === 'number') {
    json['propertyNames'] = { type: 'string', pattern: '^-?\\d+(?:\\.\\d+)?$' };
    addJsonSchemaNote(json, 'varies', 'propertyNames');
  }
  if (keyType?._zod.values === undefined || valueType === undefined || partial) return;
  const mayLack = isOptional(valueType) || takesUndefined(valueType);
  json['required'] = mayLack ? [] : [...keyType._zod.values].map(String);
  addJsonSchemaNote(json, 'varies', 'required');
}

/** Lists a zod type and all types that it wraps through `catch`, `pipe`, `nullable`, `readonly` or a union. */
function layersOf(type: Zod): Zod[] {
  const { def } = type._zod;
  if (!/^(catch|pipe|nullable|readonly|union)$/.test(def.type ?? '')) return [type];
  const inner = def.options ?? def.innerType ?? (isZodPreprocess(type) ? def.out : def.in) ?? [];
  return [type, ...[inner].flat().flatMap(layersOf)];
}

function defaultOf({ _zod: { def } }: Zod): unknown {
  if ('defaultValue' in def) return def.defaultValue;
  const inner = def.innerType ?? def.in;
  return inner ? defaultOf(inner) : undefined;
}

const isOptional = (type: Zod): boolean =>
  layersOf(type).some((each) => each._zod.optin !== undefined && layersOf(each).length === 1);

const takesUndefined = (type: Zod): boolean =>
  layersOf(type).some(
    ({ _zod: { def } }) =>
      /^(undefined|void|any|unknown)$/.test(def.type ?? '') || def.values?.includes(undefined),
  );
