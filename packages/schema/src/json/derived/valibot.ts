/** Configures Valibot's JSON Schema converter, which by default throws for rules that JSON Schema cannot express. */
import { types } from 'node:util';
import type { JsonObject } from '../../exact-json.ts';
import { noteDefault } from './defaults.ts';
import { addJsonSchemaNote, markUndefinablePropsOptionalInSchema } from './notes.ts';
import { typeNotInJsonError } from './refusals.ts';

interface Valibot {
  readonly type: string;
  readonly requirement?: unknown;
  readonly key?: string;
  readonly default?: unknown;
  readonly literal?: unknown;
  readonly entries?: Record<string, Valibot>;
  readonly options?: readonly Valibot[];
  readonly wrapped?: Valibot;
}

type Override<Name extends string> = Record<Name, Valibot> & {
  readonly jsonSchema: JsonObject;
  readonly errors: readonly string[] | undefined;
};

export const VALIBOT_TO_JSON_SCHEMA_OPTIONS: Record<string, unknown> = {
  /** Adjusts the JSON Schema `pattern` that Valibot generates for a regex-based check, such as `v.ulid()`. */
  overrideAction({ valibotAction, jsonSchema: json }: Override<'valibotAction'>): JsonObject {
    const { type, requirement } = valibotAction;
    if (!types.isRegExp(requirement) || json['pattern'] !== requirement.source) return json;
    if (/[imsv]/.test(requirement.flags)) {
      delete json['pattern'];
      addJsonSchemaNote(json, 'varies', 'pattern');
    } else if (type !== 'regex' && type !== 'hash') addJsonSchemaNote(json, 'format', `v.${type}`);
    return json;
  },

  overrideSchema({
    valibotSchema,
    jsonSchema: json,
    errors,
  }: Override<'valibotSchema'>): JsonObject {
    const { type, entries = {} } = valibotSchema;
    if (type === 'undefined' || type === 'void') return { not: {} };
    if (errors && type !== 'record') throw typeNotInJsonError(type);
    if (type === 'variant' && json['oneOf'] && !hasDistinctTags(valibotSchema)) {
      // Valibot takes the first option that fits, whereas `oneOf` refuses a value that fits two.
      json['anyOf'] = json['oneOf'];
      delete json['oneOf'];
      addJsonSchemaNote(json, 'varies', 'oneOf');
    }
    for (const [name, entry] of Object.entries(entries)) {
      noteDefault(json, name, entry.default);
      if ([json['required']].flat().includes(name) && takesUndefined(entry))
        markUndefinablePropsOptionalInSchema(json, name);
    }
    return json;
  },
};

function hasDistinctTags({ key = '', options = [] }: Valibot): boolean {
  const tags = new Set(options.map(({ entries }) => entries?.[key]?.literal));
  return tags.size === options.length && !tags.has(undefined);
}

function takesUndefined({ type, options = [], wrapped }: Valibot): boolean {
  if (type === 'union') return options.some(takesUndefined);
  if (type === 'nullable' && wrapped) return takesUndefined(wrapped);
  return /^(undefined|undefinedable|void|any|unknown|optional|nullish)$/.test(type);
}
