/** Exposes the structure of a Valibot schema as library-independent `LibrarySubschema` objects. */
import type { StandardSchema } from '../standard-schema.ts';
import { REJECTED_BY_SUBSCHEMA, LibrarySubschema, memoizeSubschemas } from './part.ts';
import type { SubschemaShape, JsonPathStep } from './part.ts';

interface Dataset {
  readonly value: unknown;
  readonly issues?: unknown;
}

/** The internals of a Valibot schema, or of a pipe action such as `v.trim()`. Each has only some of these fields. */
interface ValibotNode extends Partial<Record<'wrapped' | 'rest' | 'item' | 'value', ValibotNode>> {
  readonly kind: string;
  readonly type: string;
  readonly '~run': (dataset: Dataset, config: object) => Dataset;
  readonly pipe?: readonly ValibotNode[];
  readonly entries?: Record<string, ValibotNode>;
  readonly items?: readonly ValibotNode[];
  readonly options: readonly ValibotNode[];
  readonly getter: (value: unknown) => ValibotNode;
  readonly default?: unknown;
  readonly fallback?: unknown;
}

const INTERCEPTED: Record<string, readonly unknown[]> = {
  optional: [undefined],
  exact_optional: [undefined],
  undefinedable: [undefined],
  nullable: [null],
  nullish: [undefined, null],
};
const MAY_BE_ABSENT = ['optional', 'exact_optional', 'nullish'];

/**
 * Returns the structure of a Valibot schema. `toStandardJsonSchema` hides the original schema, so
 * we run its converter to JSON Schema, which passes the original to our callbacks.
 */
export function valibotSubschema({ '~standard': standard }: StandardSchema): LibrarySubschema {
  let items: ValibotNode[] = [];
  const onSchema = (seen: { valibotSchema: ValibotNode }): void => {
    items = [seen.valibotSchema];
  };
  const libraryOptions = {
    errorMode: 'ignore',
    overrideSchema: onSchema,
    overrideRef: onSchema,
    overrideAction: (seen: { valibotAction: ValibotNode }) => void items.push(seen.valibotAction),
  };
  standard.jsonSchema.input({ target: 'draft-07', libraryOptions });
  return new LibrarySubschema({
    run: (value) => outputOf(standard.validate(value) as Dataset),
    shape: () => ({ kind: 'pipe', inner: pipeOf(items) }),
  });
}

const outputOf = ({ value, issues }: Dataset): unknown => (issues ? REJECTED_BY_SUBSCHEMA : value);

const runnerOf = (items: readonly ValibotNode[]) => (value: unknown) =>
  outputOf(
    items.reduce<Dataset>(
      (dataset, item) =>
        dataset.issues || item.kind === 'metadata' ? dataset : item['~run'](dataset, {}),
      { value },
    ),
  );

const partOf: (node: ValibotNode) => LibrarySubschema = memoizeSubschemas((node) => {
  const options = { run: runnerOf([node]), shape: () => shapeOf(node) };
  // Treat `v.record` and `v.fallback` as transforms: they can change keys or replace the value.
  return node.fallback !== undefined || node.type === 'record'
    ? { ...options, shape: () => ({ kind: 'pipe', inner: new LibrarySubschema(options) }) }
    : options;
});

function pipeOf(items: readonly ValibotNode[]): LibrarySubschema {
  const last = items.at(-1);
  if (last && items.length === 1) return partOf(last);
  const shape = (): SubschemaShape => {
    if (last === undefined) return { kind: 'leaf' };
    const inner = pipeOf(items.slice(0, -1));
    if (last.kind === 'schema') return { kind: 'pipe', inner, next: partOf(last) };
    return last.kind === 'transformation' ? { kind: 'pipe', inner } : inner.shape;
  };
  return new LibrarySubschema({ run: runnerOf(items), shape });
}

function shapeOf(node: ValibotNode): SubschemaShape {
  const { type, pipe, wrapped, entries = {}, items = [], default: given } = node;
  if (pipe) return pipeOf(pipe).shape;
  if (wrapped)
    return {
      kind: 'wrapper',
      inner: partOf(wrapped),
      intercepts: (value) => INTERCEPTED[type]?.includes(value) === true,
      makeDefault:
        given === undefined ? undefined : () => (typeof given === 'function' ? given() : given),
    };
  if (type === 'lazy')
    return { kind: 'union', optionsFor: (value) => [partOf(node.getter(value))] };
  if (type === 'union' || type === 'variant')
    return { kind: 'union', optionsFor: () => node.options.map(partOf) };
  if (type === 'intersect') return { kind: 'intersection', sides: node.options.map(partOf) };
  if (!/object|record|array|tuple/.test(type)) return { kind: 'leaf' };
  const members = new Map<JsonPathStep, ValibotNode>([
    ...items.entries(),
    ...Object.entries(entries),
  ]);
  const filled = Object.entries(entries).filter(
    ([, entry]) =>
      entry.fallback !== undefined ||
      (entry.default !== undefined && MAY_BE_ABSENT.includes(entry.type)),
  );
  return {
    kind: 'container',
    declared: [...items.keys(), ...filled.map(([name]) => name)],
    at(step) {
      const member = members.get(step) ?? node.rest ?? node.item ?? node.value;
      return member && partOf(member);
    },
  };
}
