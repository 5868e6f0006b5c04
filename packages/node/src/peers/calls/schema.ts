/**
 * Schemas that validate the JSON messages between brokers. The compiler checks each schema against
 * its TypeScript type, and a test compares it with released versions to catch incompatible changes.
 *
 * Values are validated without copying, because some calls carry thousands of records. Unknown
 * fields are kept, because a newer broker may send them.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';

/** Maps a type to its shape after a trip through JSON: branded numbers become plain, and functions are dropped. */
type Wire<Value> = Value extends Uint8Array
  ? Uint8Array
  : Value extends number
    ? number
    : Value extends boolean
      ? boolean
      : Value extends null | void
        ? undefined
        : Value extends readonly unknown[]
          ? WireItems<Value, Required<Value>>
          : Value extends object
            ? { readonly [Key in DataKeys<Value>]: Wire<Value[Key]> }
            : Value;

type WireItems<Value, All> = { readonly [At in keyof All]: Wire<Value[At & keyof Value]> };

type DataKeys<Value> = {
  [Key in keyof Value]-?: (() => never) extends Value[Key]
    ? object extends Value[Key]
      ? Key
      : never
    : Key;
}[keyof Value];

export type BrokerCallSchema<Value> = Checker<Wire<Value>>;
export type BrokerCallFieldSchemas<Value> = {
  readonly [Key in DataKeys<Value>]: BrokerCallSchema<Value[Key]>;
};

export interface AnyBrokerCallSchema {
  /**
   * Returns undefined if `value` is valid. Otherwise returns the path within it and what is wrong
   * there, such as `.offsets[0].topic is not a string`.
   */
  readonly validate: (value: unknown) => string | undefined;
  /**
   * Returns one line for each field, with its type. Tests compare these lines with those of
   * released versions, to catch incompatible changes.
   */
  readonly describe: (path: string) => string[];
}

interface Checker<in out Value> extends AnyBrokerCallSchema {
  /** A phantom field that is never set. It makes the compiler require exactly `Value`, not a subtype or supertype. */
  readonly type?: (value: Value) => Value;
}

type ValueOf<Of> = Of extends Checker<infer Value> ? Value : never;
type ValuesOf<Of> = { readonly [Key in keyof Of]: ValueOf<Of[Key]> };

export interface BrokerCallDefinition<Request, Response> {
  readonly name: string;
  readonly request: BrokerCallSchema<Request>;
  readonly response: BrokerCallSchema<Response> | ((request: Request) => AnyBrokerCallSchema);
}

/**
 * Declares a stream between brokers. The broker that opens it sends `head` once, and then requests.
 */
export interface BrokerStreamDefinition<Head, Request, Response> {
  readonly name: string;
  readonly head: BrokerCallSchema<Head>;
  readonly request: BrokerCallSchema<Request>;
  readonly response: BrokerCallSchema<Response>;
}

/**
 * Another broker has sent a value that does not fit the call's schema. The error's message never
 * contains the value.
 */
export class MalformedMessage extends Error {}

/** `JSON.parse`, but it throws MalformedMessage. */
export function parseBrokerCallJson(
  text: string,
  reviver?: (key: string, value: unknown) => unknown,
): unknown {
  try {
    return JSON.parse(text, reviver);
  } catch {
    throw new MalformedMessage('a message of another broker is not JSON');
  }
}

/**
 * Returns `value` if it fits the schema, and throws MalformedMessage if not. `what` names the value
 * in the error.
 */
export function validateAgainstSchema<Value>(
  schema: AnyBrokerCallSchema,
  value: unknown,
  what: string,
): Value {
  const fault = schema.validate(value);
  if (fault === undefined) return value as Value;
  throw new MalformedMessage(`${what}${fault}: check that the brokers' versions are compatible`);
}

export const validateCallRequest = <Request, Response>(
  { name, request }: BrokerCallDefinition<Request, Response>,
  value: unknown,
): Request => validateAgainstSchema(request, value, `"${name}": request`);

export const validateCallResponse = <Request, Response>(
  { name, response }: BrokerCallDefinition<Request, Response>,
  request: Request,
  value: unknown,
): Response =>
  validateAgainstSchema(
    typeof response === 'function' ? response(request) : response,
    value,
    `"${name}": response`,
  );

const scalar = (name: string, accepts: (value: unknown) => boolean): AnyBrokerCallSchema => ({
  validate: (value) => (accepts(value) ? undefined : ` is not ${name}`),
  describe: (path) => [`${path}: ${name}`],
});

export const string: Checker<string> = scalar('a string', (value) => typeof value === 'string');
/** The schema of a number. NaN and Infinity fail it, because JSON turns them into null. */
export const number: Checker<number> = scalar('a number', (value) => typeof value === 'number');
export const boolean: Checker<boolean> = scalar('a boolean', (value) => typeof value === 'boolean');
export const bytes: Checker<Uint8Array> = scalar('bytes', (value) => value instanceof Uint8Array);
export const nothing: Checker<undefined> = scalar('absent', (value) => value == null);
export const never: Checker<never> = scalar('expected', () => false);
/**
 * The schema of an error code, such as "NOT_COORDINATOR". When an object is validated, any code
 * that only newer brokers know is replaced with UNKNOWN_SERVER_ERROR.
 */
export const errorCodeSchema: Checker<ErrorCode> = scalar(
  'a code',
  (value) => typeof value === 'string',
);

export const oneOf = <const Names extends readonly string[]>(
  ...names: Names
): Checker<Names[number]> =>
  scalar(names.toSorted().join(' | '), (value) => names.some((name) => name === value));

/** Extends a schema to also accept a value that is absent or null. */
export const optional = <Value>(schema: Checker<Value>): Checker<Value | undefined> => ({
  validate: (value) => (value == null ? undefined : schema.validate(value)),
  describe: (path) => schema.describe(`${path}?`),
});

export const array = <Item>(item: Checker<Item>): Checker<readonly Item[]> => ({
  validate(value) {
    if (!Array.isArray(value)) return ' is not an array';
    for (let at = 0; at < value.length; at++) {
      const fault = item.validate(value[at]);
      if (fault !== undefined) return `[${at}]${fault}`;
    }
    return undefined;
  },
  describe: (path) => item.describe(`${path}[]`),
});

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null;

export const record = <Item>(item: Checker<Item>): Checker<Readonly<Record<string, Item>>> => ({
  validate: (value) =>
    isObject(value) ? array(item).validate(Object.values(value)) : ' is not an object',
  describe: (path) => item.describe(`${path}.*`),
});

/** Returns the schema of an object with these fields, or of a tuple if `fields` is an array. */
export function object<
  const Of extends Readonly<Record<string, AnyBrokerCallSchema>> | readonly AnyBrokerCallSchema[],
>(fields: Of): Checker<ValuesOf<Of>> {
  const entries = Object.entries<AnyBrokerCallSchema>(fields);
  const isTuple = Array.isArray(fields);
  return {
    validate(value) {
      if (!isObject(value) || Array.isArray(value) !== isTuple)
        return ` is not ${isTuple ? 'an array' : 'an object'}`;
      for (const [key, field] of entries) {
        const fault = field.validate(value[key]);
        if (fault !== undefined) return `.${key}${fault}`;
        if (field === errorCodeSchema && !Object.hasOwn(ERROR_CODE_TABLE, String(value[key])))
          value[key] = 'UNKNOWN_SERVER_ERROR';
      }
      return undefined;
    },
    describe(path) {
      // A compatibility test fails if a line of a released schema's description has changed. List
      // all required fields on one line, so that the test catches a new one, which older brokers
      // would omit.
      const required = entries.flatMap(([key, field]) => (field.validate(undefined) ? key : []));
      const lines = entries.flatMap(([key, field]) => field.describe(`${path}.${key}`));
      return [`${path}: {${required.toSorted().join()}}`, ...lines];
    },
  };
}

export const union = <Members extends readonly AnyBrokerCallSchema[]>(
  ...members: Members
): Checker<ValueOf<Members[number]>> => ({
  validate: (value) =>
    members.some((member) => member.validate(value) === undefined)
      ? undefined
      : members.map((member) => member.validate(value)).join(', and '),
  describe: (path) => members.flatMap((member, at) => member.describe(`${path}|${at}`)),
});
