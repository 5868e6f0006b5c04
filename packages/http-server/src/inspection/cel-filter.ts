/**
 * Record filters in the Common Expression Language (CEL). An expression can access only the record.
 * A timeout bounds its CPU time. Limits on `+` and on macros such as `map` bound its memory,
 * because they could otherwise grow a string exponentially.
 */
import { Script, createContext } from 'node:vm';
import { celEnv, isCelError, parse, plan } from '@bufbuild/cel';
import type { CelInput } from '@bufbuild/cel';
import { utf8Decode } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { CompiledTopicPatternCache } from '@relevo/coordination/groups/compiled-topic-pattern-cache';
import { typedKeyOf } from '@relevo/domain/typed-key';
import { unquoteJsonString } from '../stateless/record-codec.ts';
import type { SchemaDecodedRecord } from '../stateless/record-codec.ts';
import {
  CEL_MIXED_NUMBER_OVERLOADS,
  celMapOf,
  celValueOf,
  markCelJsonDivisions,
} from './cel-json.ts';
import { FilterTimeoutError } from './throttled-partition-scanner.ts';

/**
 * How long a CEL expression may block the event loop. This is well below the time after which other
 * nodes take this node for dead.
 */
const WATCHDOG_MS = 250;
const MACRO_DEPTH_MAX = 2;
const ADDITIONS_MAX = 8;

const textOf = (bytes: Uint8Array | undefined, json?: string): string | null =>
  json !== undefined ? unquoteJsonString(json) : bytes === undefined ? null : utf8Decode(bytes);

const VARIABLES: Readonly<Record<string, (record: SchemaDecodedRecord) => CelInput>> = {
  key: ({ key, decoded }) => textOf(key, decoded?.key?.json),
  typedKey,
  value: ({ value, decoded }) =>
    decoded?.value?.json === 'null' ? null : celValueOf(decoded?.value?.json ?? textOf(value)),
  text: ({ value, decoded }) => textOf(value, decoded?.value?.json) ?? '',
  headers: ({ headers }) => celMapOf(headers.map(({ key, value }) => [key, textOf(value)])),
  partition: ({ partition }) => BigInt(partition),
  offset: ({ offset }) => BigInt(offset),
  timestamp: ({ timestampMs }) => BigInt(timestampMs),
};

const UNKNOWN_NAME = `unknown name: use ${Object.keys(VARIABLES).join(', ')}`;
/**
 * Runs a filter evaluation with a timeout. `node:vm` is used because nothing else can interrupt a
 * synchronous function. It does not serve as a sandbox.
 */
const CALL = new Script('work()');
const CONTEXT = createContext();

export interface CelFilter {
  readonly matches: (record: SchemaDecodedRecord) => boolean | string;
  readonly guard: (work: () => void) => void;
}

export function compileCel(source: string): CelFilter {
  const used = Object.entries(VARIABLES).filter(([name]) => source.includes(name));
  const evaluate = guard(() => {
    const tree = parse(source);
    if (additionsIn(tree.expr, 0) > ADDITIONS_MAX)
      throw new RangeError(`use +, map and filter at most ${ADDITIONS_MAX} times`);
    markCelJsonDivisions(tree.expr);
    // `CompiledTopicPatternCache` serves as a regex cache: the CEL library would recompile for each record.
    return plan(
      celEnv({ funcs: CEL_MIXED_NUMBER_OVERLOADS, re2: new CompiledTopicPatternCache() }),
      tree,
    );
  });
  const matches: CelFilter['matches'] = (record) => {
    const result = evaluate(Object.fromEntries(used.map(([name, read]) => [name, read(record)])));
    if (typeof result === 'boolean') return result;
    if (!isCelError(result)) return 'the result is neither true nor false';
    return result.message.replace('unresolved attribute', UNKNOWN_NAME);
  };
  return { matches, guard };
}

function guard<Result>(work: () => Result): Result {
  try {
    return CALL.runInContext(Object.assign(CONTEXT, { work }), { timeout: WATCHDOG_MS }) as Result;
  } catch (error) {
    if (Reflect.get(Object(error), 'code') === 'ERR_SCRIPT_EXECUTION_TIMEOUT') {
      throw new FilterTimeoutError(
        'INVALID_REQUEST',
        `the CEL expression takes more than ${WATCHDOG_MS} ms at a time: simplify it`,
      );
    }
    throw new ApiError(
      'INVALID_REQUEST',
      `the CEL expression cannot be used: ${errorMessageOf(error)}`,
    );
  } finally {
    CONTEXT['work'] = undefined;
  }
}

/**
 * Counts the `+` operators in a syntax tree, including those that macros expand to. Throws if
 * macros are nested too deeply.
 */
function additionsIn(node: unknown, depth: number): number {
  if (depth > MACRO_DEPTH_MAX)
    throw new RangeError(`nest or chain at most ${MACRO_DEPTH_MAX} macros such as exists and map`);
  if (typeof node !== 'object' || node === null) return node === '_+_' ? 1 : 0;
  const inner = 'loopStep' in node ? depth + 1 : depth;
  return Object.values(node).reduce((sum: number, child) => sum + additionsIn(child, inner), 0);
}

function typedKey({ key, decoded }: SchemaDecodedRecord): CelInput {
  if (decoded?.key?.json !== undefined) return celValueOf(decoded.key.json);
  const typed = key && typedKeyOf(key);
  if (typed === undefined) return null;
  return typed.type === 'uuid' ? typed.text : BigInt(typed.text);
}
