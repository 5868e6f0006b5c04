/** Exposes the structure of an ArkType schema as library-independent `LibrarySubschema` objects. */
import { REJECTED_BY_SUBSCHEMA, LibrarySubschema, memoizeSubschemas } from './part.ts';
import type { SubschemaShape, JsonPathStep } from './part.ts';

/** An internal node of ArkType. Each kind has only some of these fields. */
export interface ArkNode {
  readonly kind: string;
  readonly '~standard': { validate(value: unknown): { value?: unknown; issues?: unknown } };
  readonly allows: (value: unknown) => boolean;
  readonly encode: (output: unknown) => unknown;
  readonly pipe: (...stages: Stage[]) => ArkNode;
  readonly branches: readonly ArkNode[];
  readonly resolution: ArkNode;
  /** The stages of a transform ("morph"). Its input type is `in` in ArkType 2, and `morphs[0]` in ArkType 3. */
  readonly inner: { readonly in?: ArkNode; readonly morphs: readonly Stage[] };
  readonly structure?: Structure;
}

type Stage = ArkNode | ((value: unknown) => unknown);

interface Structure {
  readonly props: readonly { key: string; value: ArkNode; default?: unknown }[];
  readonly index?: readonly { signature: ArkNode; value: ArkNode }[];
  readonly sequence?: {
    readonly prefix?: readonly ArkNode[];
    readonly defaultables?: readonly (readonly [ArkNode, unknown])[];
    readonly optionals?: readonly ArkNode[];
    readonly variadic?: ArkNode;
    readonly postfix?: readonly ArkNode[];
  };
}

export const arkTypeNodeValidator: (node: ArkNode) => LibrarySubschema = memoizeSubschemas(
  (node) => ({
    run(given) {
      const { value, issues } = node['~standard'].validate(given);
      return issues ? REJECTED_BY_SUBSCHEMA : value;
    },
    shape: () => shapeOf(node),
    reverse: (output) => node.encode(output),
  }),
);

function shapeOf(node: ArkNode): SubschemaShape {
  if (node.kind === 'alias')
    return { kind: 'wrapper', inner: arkTypeNodeValidator(node.resolution) };
  if (node.kind === 'union')
    return { kind: 'union', optionsFor: () => node.branches.map(arkTypeNodeValidator) };
  if (node.kind === 'morph') return pipeOf([node.inner.in ?? [], node.inner.morphs].flat());
  const { structure } = node;
  if (structure === undefined) return { kind: 'leaf' };
  if (!structure.sequence?.postfix) return containerOf(structure);
  // In a tuple like [...string[], number], an index's type depends on the array's length.
  const sized = (length: number): LibrarySubschema =>
    new LibrarySubschema({
      run: (value) => arkTypeNodeValidator(node).run(value),
      shape: () => containerOf(structure, length),
    });
  return {
    kind: 'union',
    optionsFor: (value) => (Array.isArray(value) ? [sized(value.length)] : []),
  };
}

function pipeOf([first, ...later]: readonly Stage[]): SubschemaShape {
  const last = later.pop();
  if (!isType(first)) return { kind: 'leaf' };
  const inner = arkTypeNodeValidator(later.length === 0 ? first : first.pipe(...later));
  return { kind: 'pipe', inner, next: isType(last) ? arkTypeNodeValidator(last) : undefined };
}

const isType = (stage: Stage | undefined): stage is ArkNode =>
  stage !== undefined && 'kind' in stage;

function containerOf({ props, index = [], sequence = {} }: Structure, length = 0): SubschemaShape {
  const { prefix = [], defaultables = [], optionals = [], variadic, postfix = [] } = sequence;
  const items = [
    ...prefix.map(arkTypeNodeValidator),
    ...defaultables.map((item) => withDefault(...item)),
    ...optionals.map(arkTypeNodeValidator),
  ];
  const members = new Map<JsonPathStep, LibrarySubschema>(items.entries());
  const postfixStart = Math.max(items.length, length - postfix.length);
  for (const [at, item] of postfix.entries())
    members.set(postfixStart + at, arkTypeNodeValidator(item));
  for (const prop of props) members.set(prop.key, withDefault(prop.value, prop.default));
  return {
    kind: 'container',
    declared: [...members.keys()],
    at(step) {
      const rest = variadic ?? index.find(({ signature }) => signature.allows(step))?.value;
      return members.get(step) ?? (rest && arkTypeNodeValidator(rest));
    },
  };
}

function withDefault(node: ArkNode, given: unknown): LibrarySubschema {
  const inner = arkTypeNodeValidator(node);
  if (given === undefined) return inner;
  const makeDefault = (): unknown => (typeof given === 'function' ? given() : given);
  return new LibrarySubschema({
    run: (value) => inner.run(value === undefined ? makeDefault() : value),
    shape: () => ({
      kind: 'wrapper',
      inner,
      intercepts: (value) => value === undefined,
      makeDefault,
    }),
  });
}
