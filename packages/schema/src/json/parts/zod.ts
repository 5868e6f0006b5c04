/** Exposes the structure of a zod schema as `LibrarySubschema` objects, using the documented `_zod.def`. */
import { REJECTED_BY_SUBSCHEMA, LibrarySubschema, memoizeSubschemas, jsonChildAt } from './part.ts';
import type { SubschemaShape } from './part.ts';

/** The internals of a zod schema. Each type has only some of these fields. */
export interface ZodNode {
  readonly safeParse: (value: unknown) => { readonly success: boolean; readonly data?: unknown };
  readonly encode: (output: unknown) => unknown;
  readonly _zod: {
    readonly innerType: ZodNode;
    readonly propValues?: Record<string, ReadonlySet<unknown>>;
    readonly def: Record<'innerType' | 'in' | 'out' | 'left' | 'right', ZodNode> &
      Partial<Record<'catchall' | 'element' | 'valueType' | 'rest', ZodNode>> & {
        readonly type: string;
        readonly checks?: readonly ZodNode[];
        readonly check?: string;
        readonly shape?: Record<string, ZodNode>;
        readonly items?: readonly ZodNode[];
        readonly keyType?: { readonly _zod: { readonly values?: ReadonlySet<unknown> } };
        readonly partial?: boolean;
        readonly options: readonly ZodNode[];
        readonly discriminator?: string;
        readonly defaultValue: unknown;
        readonly transform?: unknown;
      };
  };
}

export const zodSubschema: (node: ZodNode) => LibrarySubschema = memoizeSubschemas((node) => {
  const run = (value: unknown): unknown => {
    const { success, data } = node.safeParse(value);
    return success ? data : REJECTED_BY_SUBSCHEMA;
  };
  const options = {
    run,
    shape: () => shapeOf(node),
    reverse: (output: unknown) => node.encode(output),
  };
  const { type, checks = [] } = node._zod.def;
  // Treat `z.record` and `.overwrite()` as transforms: they can rename keys or reorder an array.
  const rewrites = type === 'record' || checks.some(({ _zod }) => _zod.def.check === 'overwrite');
  return rewrites && type !== 'string'
    ? { ...options, shape: () => ({ kind: 'pipe', inner: new LibrarySubschema(options) }) }
    : options;
});

function shapeOf(node: ZodNode): SubschemaShape {
  const { def } = node._zod;
  switch (def.type) {
    case 'object':
    case 'record':
    case 'array':
    case 'tuple': {
      const members = new Map<string | number, ZodNode>(
        def.items?.entries() ?? Object.entries(def.shape ?? {}),
      );
      const rest = def.catchall ?? def.valueType ?? def.element ?? def.rest;
      const keys = def.partial ? [] : Array.from(def.keyType?._zod.values ?? [], String);
      return {
        kind: 'container',
        declared: [...members.keys(), ...keys],
        at(step) {
          const member = members.get(step) ?? rest;
          return member ? zodSubschema(member) : undefined;
        },
      };
    }
    case 'union': {
      const { options, discriminator: tag } = def;
      const mayFit = ({ _zod }: ZodNode, given: unknown): boolean =>
        given === undefined || _zod.propValues?.[tag ?? '']?.has(given) !== false;
      return {
        kind: 'union',
        optionsFor: (value) =>
          options
            .filter((option) => mayFit(option, tag && jsonChildAt(value, tag)))
            .map(zodSubschema),
      };
    }
    case 'intersection':
      return { kind: 'intersection', sides: [def.left, def.right].map(zodSubschema) };
    case 'pipe': {
      const isFunction = def.transform !== undefined || def.out._zod.def.type === 'transform';
      return {
        kind: 'pipe',
        inner: zodSubschema(def.in),
        next: isFunction ? undefined : zodSubschema(def.out),
      };
    }
    case 'catch':
      return { kind: 'pipe', inner: zodSubschema(def.innerType) };
    case 'lazy':
      return { kind: 'wrapper', inner: zodSubschema(node._zod.innerType) };
    case 'readonly':
    case 'nonoptional':
      return { kind: 'wrapper', inner: zodSubschema(def.innerType) };
    case 'nullable':
      return {
        kind: 'wrapper',
        inner: zodSubschema(def.innerType),
        intercepts: (value) => value === null,
      };
    case 'optional': {
      // Test whether a missing value stays missing. With `.default('x').optional()`, it does not.
      const staysAbsent = zodSubschema(node).run(undefined) === undefined;
      const intercepts = (value: unknown): boolean => staysAbsent && value === undefined;
      return { kind: 'wrapper', inner: zodSubschema(def.innerType), intercepts };
    }
    case 'default':
    case 'prefault':
      return {
        kind: 'wrapper',
        inner: zodSubschema(def.innerType),
        intercepts: (value) => value === undefined,
        makeDefault: () => def.defaultValue,
        isOutput: def.type === 'default',
      };
    default:
      return { kind: 'leaf' };
  }
}
