/** ArkType's converter has no hook for what it can describe, so the notes are added afterwards. */
import { ALL_TYPES, ANY } from '../node.ts';
import type { Node } from '../node.ts';
import { addNote, allowUndefined } from './notes.ts';
import { notJson } from './refusals.ts';

interface Property {
  readonly key: string;
  readonly required: boolean;
  readonly value: { allows(value: unknown): boolean };
}

export interface ArkType {
  readonly in: ArkType;
  select(kind: 'pattern'): { rule: string; meta: { keyword?: string } }[];
  select(kind: 'structure'): { props: readonly Property[] }[];
}

const refuse = ({ code, domain }: { code: string; domain?: string }): never => {
  throw notJson(domain ?? (code === 'date' ? code : 'class'));
};

export const ARKTYPE_OPTIONS: Record<string, unknown> = {
  // ArkType would describe the first three as any value, although none could be sent.
  fallback: {
    date: refuse,
    proto: refuse,
    domain: refuse,
    default: ({ base }: { base: unknown }) => base,
  },
};

export function noteArkType({ in: input }: ArkType, nodes: Iterable<Node>): void {
  const keywords = new Map(input.select('pattern').map(({ rule, meta }) => [rule, meta.keyword]));
  const structures = input.select('structure');
  for (const { raw, pattern, properties } of nodes) {
    const keyword = pattern && keywords.get(pattern.source);
    if (keyword) addNote(raw, 'format', keyword);
    for (const { props } of structures) {
      if (props.length !== properties.size || !props.every(({ key }) => properties.has(key)))
        continue;
      for (const { key, required, value } of props) {
        // ArkType also lists copies of a union's branches in which the tag may be anything.
        const { types, values, inPlace } = properties.get(key) ?? ANY;
        const isCopy =
          allows(value, Symbol.iterator) && (types !== ALL_TYPES || values || inPlace[0]);
        if (required && !isCopy && allows(value, undefined)) allowUndefined(raw, key);
      }
    }
  }
}

function allows(type: Property['value'], value: unknown): boolean {
  try {
    return type.allows(value);
  } catch {
    // A predicate that throws refuses the value, as it does in a send.
    return false;
  }
}
