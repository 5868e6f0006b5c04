/**
 * Converts JSON to values of the Common Expression Language (CEL). Numbers become doubles, except
 * that integers too large for an exact double become ints. So this file also defines arithmetic
 * between ints and doubles, which standard CEL lacks.
 */
import { CelScalar, celFunc, celMap, isCelUint } from '@bufbuild/cel';
import type { CelFunc, CelInput, CelUint, parse } from '@bufbuild/cel';

type Expr = ReturnType<typeof parse>['expr'];
type Numeric = number | bigint;

const { DOUBLE, DYN, INT, UINT } = CelScalar;
const LONG_INTEGER = /^-?\d{16,}$/;
/**
 * The operator for dividing JSON numbers. Unlike CEL's `_/_`, it keeps the fraction when it divides
 * two ints.
 */
const JSON_DIVISION = '/';

/** Parses JSON into a CEL value. Text that is not JSON stays text. */
export function celValueOf(text: string | null): CelInput {
  // Rule out text that cannot be JSON first, because a failed parse is slow.
  if (text === null || !/^\s*([[{"]|(-?[\d.eE+-]+|true|false)\s*$)/.test(text)) return text;
  let quoted: unknown;
  // JSON.parse rounds large integers. Only a reviver sees their digits, and it is too slow for every text.
  const digits = (): unknown => (quoted ??= JSON.parse(text, longIntegerAsString));
  try {
    return converted(JSON.parse(text), digits);
  } catch {
    return text;
  }
}

function longIntegerAsString(_key: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? '';
  return LONG_INTEGER.test(source) ? source : value;
}

/**
 * Converts parsed JSON to a CEL value without rounding large integers. `digits` returns the same
 * JSON value with its long integers as strings.
 */
function converted(value: unknown, digits: () => unknown): CelInput {
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) {
    const exact = digits();
    if (typeof exact === 'string') return BigInt(exact);
  }
  if (typeof value !== 'object' || value === null) return value as CelInput;
  const member = (inner: unknown, name: string | number): CelInput =>
    converted(inner, () => Reflect.get(Object(digits()), name));
  if (Array.isArray(value)) return value.map(member);
  // Objects become maps: the library misreads a plain object with a field such as `constructor`.
  return celMapOf(Object.entries(value).map(([name, inner]) => [name, member(inner, name)]));
}

/**
 * Makes a CEL map with a corrected `has`: the library's own map denies that it has a key whose
 * value is null.
 */
export function celMapOf(entries: readonly (readonly [string, CelInput])[]): CelInput {
  const map = new Map(entries);
  return Object.assign(celMap(map), { has: (key: string) => map.has(key) });
}

interface Operator {
  readonly rounded: (a: number, b: number) => number;
  /** Computes the exact result for two integers, or undefined if the result is not an integer. */
  readonly exact: (a: bigint, b: bigint) => bigint | undefined;
}

const DIVISION: Operator = {
  rounded: (a, b) => a / b,
  exact: (a, b) => (b !== 0n && a % b === 0n ? a / b : undefined),
};
const OPERATORS: Readonly<Record<string, Operator>> = {
  '_+_': { rounded: (a, b) => a + b, exact: (a, b) => a + b },
  '_-_': { rounded: (a, b) => a - b, exact: (a, b) => a - b },
  '_*_': { rounded: (a, b) => a * b, exact: (a, b) => a * b },
  '_%_': { rounded: (a, b) => a % b, exact: (a, b) => a % b },
  '_/_': DIVISION,
  [JSON_DIVISION]: DIVISION,
};
const TYPES = [DOUBLE, INT, UINT];

/**
 * Arithmetic that accepts mixed number types. It replaces CEL's own overloads, except for two uints
 * and for the division of two ints.
 */
export const CEL_MIXED_NUMBER_OVERLOADS: CelFunc[] = [
  celFunc('-_', [INT], INT, (a) => -a),
  ...Object.entries(OPERATORS).flatMap(([name, operator]) =>
    TYPES.flatMap((left) =>
      TYPES.filter((right) => left !== right || (left !== UINT && name !== '_/_')).map((right) =>
        celFunc(name, [left, right], DYN, (a, b) => calculate(operator, plain(a), plain(b))),
      ),
    ),
  ),
];

const plain = (value: Numeric | CelUint): Numeric => (isCelUint(value) ? value.value : value);
const isExact = (value: Numeric): boolean =>
  typeof value === 'bigint' || Number.isSafeInteger(value);

function calculate({ rounded, exact }: Operator, a: Numeric, b: Numeric): Numeric {
  const result = isExact(a) && isExact(b) ? exact(BigInt(a), BigInt(b)) : undefined;
  // Use floating point if a result exceeds Number.MAX_VALUE, so that bigints cannot grow unbounded.
  if (result === undefined || !Number.isFinite(Number(result)))
    return rounded(Number(a), Number(b));
  const hasDouble = typeof a === 'number' || typeof b === 'number';
  return hasDouble && Number.isSafeInteger(Number(result)) ? Number(result) : result;
}

/**
 * Rewrites a CEL syntax tree so that a division of JSON numbers, such as `value.a / value.b`, keeps
 * its fraction even for large integers. Other divisions, such as `offset / 10`, stay integer
 * divisions.
 */
export function markCelJsonDivisions(node: unknown): void {
  if (typeof node !== 'object' || node === null) return;
  for (const child of Object.values(node)) markCelJsonDivisions(child);
  if (!('exprKind' in node)) return;
  const { exprKind: kind } = node as Expr;
  if (kind.case === 'callExpr' && kind.value.function === '_/_' && kind.value.args.some(isFromJson))
    kind.value.function = JSON_DIVISION;
}

function isFromJson({ exprKind: kind }: Expr): boolean {
  if (kind.case === 'identExpr') return kind.value.name === 'value';
  if (kind.case !== 'callExpr') return kind.case === 'selectExpr';
  const { function: name, args } = kind.value;
  if (name === '_[_]') return args.slice(0, 1).some(isFromJson);
  if (name === '_?_:_') return args.slice(1).some(isFromJson);
  return (name === '-_' || name in OPERATORS) && args.some(isFromJson);
}
