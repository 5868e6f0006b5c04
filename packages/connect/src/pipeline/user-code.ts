/** Functions in the user's own files: connectors and transforms. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Headers } from '../connector.ts';
import { FatalError } from '../errors.ts';
import { decode, encode, isObject } from '../values.ts';

/**
 * A record as a transform sees it. A key or value that is a JSON object or array arrives parsed,
 * other text as a string, and binary data as bytes. A tombstone's value is `null`.
 */
export interface PipelineRecord<Value = unknown, Key = unknown> {
  /** The record's topic. A source's transform may change it. */
  readonly topic: string;
  readonly key: Key;
  readonly value: Value;
  readonly headers: Headers;
  readonly timestamp: number;
}

/** Returns the record, a changed copy, or `null` to drop it. If it throws, the `onError` setting applies. */
export type Transform<Value = unknown, Key = unknown> = (
  record: PipelineRecord<Value, Key>,
) => PipelineRecord | null | Promise<PipelineRecord | null>;

export type PipelineKeyOrValue = string | Uint8Array | null;

/** How long transforms may block the event loop before we yield, so that heartbeats and commits can run. */
const TURN_MS = 10;
/** When we last yielded to the event loop between transforms. All pipelines of the process share this value. */
let turnBeganMs = 0;

/**
 * Imports a user's function, given as `./file.ts` (the default export) or `./file.ts#name`. If that
 * file imports `relevo/connect`, it receives the object `api`.
 */
export async function loadUserFunction(
  reference: string,
  directory: string,
  api: object,
): Promise<unknown> {
  const [path = '', name = 'default'] = reference.split(/#(?=[\w$]+$)/);
  if (!existsSync(resolve(directory, path)))
    throw new FatalError(`there is no file ${resolve(directory, path)}`);
  const { createJiti } = await import('jiti');
  // Virtual modules let user code import this package where only the CLI is installed (Docker).
  const virtualModules = { 'relevo/connect': api, '@relevo/connect': api };
  const jiti = createJiti(import.meta.url, { fsCache: false, virtualModules });
  const exported = await jiti.import<Record<string, unknown>>(resolve(directory, path));
  if (typeof exported[name] === 'function') return exported[name];
  throw new FatalError(
    `${path} exports no function as "${name}"; name another one with ${path}#NAME`,
  );
}

/** Runs the user's transform function on a record. Returns undefined if the function filters the record out. */
export async function applyTransform(
  transform: Transform,
  { topic, key, value, headers, timestamp }: PipelineRecord<PipelineKeyOrValue, PipelineKeyOrValue>,
): Promise<PipelineRecord<Uint8Array | null, Uint8Array | null> | undefined> {
  if (performance.now() - turnBeganMs >= TURN_MS) {
    await nextTurn();
    turnBeganMs = performance.now();
  }
  const given = { topic, key: decode(key), value: decode(value), headers, timestamp };
  const result = await transform(given);
  if (result === null) return undefined;
  // Treat undefined as a mistake. Otherwise a transform that forgets to return would drop records,
  // and one that forgets `value` would produce tombstones.
  if (!isObject(result))
    throw new FatalError(
      'the transform must return a record such as { ...record, value }, or null to drop it',
    );
  if (result.value === undefined)
    throw new Error('the transform has returned a record whose value is undefined');
  const record = { ...given, ...result };
  return { ...record, key: encode(record.key), value: encode(record.value) };
}
