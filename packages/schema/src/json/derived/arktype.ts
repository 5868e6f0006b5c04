/** Adapts ArkType's JSON Schema. Its converter has no hook for supported types, so notes are added afterwards. */
import { exactJsonText } from '../../exact-json.ts';
import type { JsonObject } from '../../exact-json.ts';
import { ALL_JSON_TYPE_BITS, ANY_JSON_SCHEMA } from '../node.ts';
import type { JsonSchemaNode } from '../node.ts';
import { findClosableObjectSchemas } from './closed-form.ts';
import { noteDefault } from './defaults.ts';
import { addJsonSchemaNote, markUndefinablePropsOptionalInSchema } from './notes.ts';
import { typeNotInJsonError } from './refusals.ts';

interface Property {
  readonly key: string;
  readonly default?: unknown;
  readonly required: boolean;
  readonly value: { allows(value: unknown): boolean };
}

export interface ArkType {
  readonly in: ArkType;
  select(kind: 'pattern'): { rule: string; meta: { keyword?: string } }[];
  select(kind: 'structure'): { props: readonly Property[] }[];
}

const refuse = ({ code, domain }: { code: string; domain?: string }): never => {
  throw typeNotInJsonError(domain ?? (code === 'date' ? code : 'class'));
};

/** Refuses dates, classes and non-JSON primitives, which ArkType would otherwise describe as any value. */
const fallback = {
  date: refuse,
  proto: refuse,
  domain: refuse,
  default: ({ base }: { base: unknown }) => base,
};

export const ARKTYPE_TO_JSON_SCHEMA_OPTIONS: Record<string, unknown> = { fallback };

export const ARKTYPE_JSON_SCHEMA_CORRECTIONS: Record<string, unknown> = {
  fallback: {
    ...fallback,
    /** JSON Schema cannot express the tuple `[...string[], number]`, so describe it as `(string | number)[]`. */
    arrayPostfix({ base, elements }: { base: JsonObject; elements: JsonObject[] }): JsonObject {
      const rest = 'additionalItems' in base ? 'additionalItems' : 'items';
      base[rest] = { anyOf: [base[rest] ?? {}, ...elements] };
      addJsonSchemaNote(base, 'varies', 'items');
      return base;
    },
  },
};

/**
 * Removes the empty `properties` that ArkType 3 emits for the type `object`. Otherwise we would add
 * `additionalProperties: false` to it later, and only `{}` would be valid.
 */
export function withoutEmptyPropertiesKeyword(root: JsonSchemaNode): string {
  for (const { raw, properties } of findClosableObjectSchemas(root)) {
    if (properties.size > 0 || 'patternProperties' in raw) continue;
    delete raw['properties'];
    addJsonSchemaNote(raw, 'varies', 'additionalProperties');
  }
  return exactJsonText(root.raw);
}

export function annotateArkTypeFormatsAndDefaults(
  type: ArkType,
  nodes: Iterable<JsonSchemaNode>,
): void {
  const { in: input } = type;
  const keywords = new Map(input.select('pattern').map(({ rule, meta }) => [rule, meta.keyword]));
  const structures = input.select('structure');
  // Read the defaults from the full ArkType type, because its input type (`type.in`) omits them.
  const defaulted = type.select('structure');
  for (const { raw, pattern, properties } of nodes) {
    const keyword = pattern && keywords.get(pattern.source);
    if (keyword) addJsonSchemaNote(raw, 'format', keyword);
    const isThis = ({ props }: (typeof structures)[number]): boolean =>
      props.length === properties.size && props.every(({ key }) => properties.has(key));
    const alike = defaulted.filter(isThis).flatMap(({ props }) => props);
    for (const key of properties.keys()) {
      // We match this JSON Schema object to its ArkType definition by property names, so several
      // definitions may match. Use the property's default only if they all agree on it.
      const defaults = new Set(
        alike.filter((each) => each.key === key).map((each) => each.default),
      );
      if (defaults.size === 1) noteDefault(raw, key, [...defaults][0]);
    }
    for (const { props } of structures.filter(isThis)) {
      for (const { key, required, value } of props) {
        // A property that accepts `undefined` becomes optional. But ignore ArkType's internal
        // copies of union branches, where the discriminator accepts anything. We detect those
        // copies by testing whether the property accepts a symbol.
        const { types, values, inPlace } = properties.get(key) ?? ANY_JSON_SCHEMA;
        const isCopy =
          allows(value, Symbol.iterator) && (types !== ALL_JSON_TYPE_BITS || values || inPlace[0]);
        if (required && !isCopy && allows(value, undefined))
          markUndefinablePropsOptionalInSchema(raw, key);
      }
    }
  }
}

function allows(type: Property['value'], value: unknown): boolean {
  try {
    return type.allows(value);
  } catch {
    // The user's predicate threw. Count that as a rejection, as producing the value would.
    return false;
  }
}
