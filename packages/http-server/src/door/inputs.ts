/** Makes the input of a route from the path, the query and the body of a request. */
import { validationTextOf } from '@relevo/base/validation-text';
import { jsonSchemaOfZodType } from '@relevo/http-api/openapi';
import { hasJsonBody } from '@relevo/http-api/route';
import type { Route } from '@relevo/http-api/route';
import type { FastifyRequest } from 'fastify';
import type { z } from 'zod';
import {
  checkNoBodyOnDelete,
  isEmptyBody,
  parseJsonObject,
  jsonBodyBytesToString,
} from './bodies.ts';
import { invalidRequestError } from './problems.ts';

const ISSUES_MAX = 5;
const SWITCH: ReadonlyMap<string, boolean> = new Map([
  ['', true],
  ['true', true],
  ['1', true],
  ['false', false],
  ['0', false],
]);

type Fields = Readonly<Record<string, unknown>>;

/**
 * Makes the function that parses and validates a route's input. That function throws an ApiError
 * naming the invalid fields, and adds what it ignores to `warnings`. Query parameters also work in
 * place of a JSON body.
 */
export function createRouteInputParser(
  route: Route,
): (request: FastifyRequest, body: Uint8Array, warnings: Set<string>) => unknown {
  const types = new Map(
    Object.entries(jsonSchemaOfZodType(route.input).properties ?? {}).map(([name, schema]) => [
      name,
      typeof schema === 'object' && schema.type,
    ]),
  );
  const typed = (texts: unknown): Fields => {
    const joined = new Map<string, unknown>();
    for (const [given, text] of Object.entries(texts ?? {})) {
      // axios writes a list as `name[]=1&name[]=2`, and PHP as `name[0]=1&name[1]=2`.
      const name = given.replace(/\[\d*\]$/, '');
      joined.set(name, joined.has(name) ? [joined.get(name), text] : text);
    }
    return Object.fromEntries(
      [...joined].map(([name, text]) => [name, fromText(text, types.get(name))]),
    );
  };
  // Many serializers write null for a field that is not set. But in a route that changes many things
  // at once (it has `execute`), a missing filter means "all", and null may stand for an empty list.
  const isUnset = ([name, value]: [string, unknown]): boolean =>
    value === null && types.has(name) && !types.has('execute');
  const fieldsIn = (body: Uint8Array, warnings: Set<string>): Fields => {
    const entries = Object.entries(parseJsonObject(jsonBodyBytesToString(body)));
    const unset = entries.filter(isUnset).map(([name]) => name);
    if (unset.length > 0) warnings.add(`null counts as left out: ${unset.join(', ')}`);
    return Object.fromEntries(entries.filter((entry) => !isUnset(entry)));
  };
  const fields = [...types.keys()].filter((name) => !route.path.includes(`{${name}}`)).join(', ');
  const known = ` (this route has ${fields || 'no fields'})`;
  const explain = ({ code, path, message }: z.core.$ZodIssue): string => {
    if (path.length > 0) return `${path.join('.')}: ${message}`;
    return code === 'unrecognized_keys' ? message + known : message;
  };
  return (request, body, warnings) => {
    checkNoBodyOnDelete(route.method, body, known);
    warnOfIgnored(route, request, body, warnings);
    const sources = {
      query: typed(request.query),
      body: hasJsonBody(route) ? fieldsIn(body, warnings) : {},
      path: typed(request.params),
    };
    const parsed = route.input.safeParse(merged(sources, warnings), { error: validationTextOf });
    if (parsed.success) return parsed.data;
    throw invalidRequestError(parsed.error.issues.slice(0, ISSUES_MAX).map(explain).join('; '));
  };
}

function warnOfIgnored(
  route: Route,
  { url, headers }: FastifyRequest,
  body: Uint8Array,
  warnings: Set<string>,
): void {
  if (route.method === 'GET') {
    if (!isEmptyBody(body))
      warnings.add('the body was ignored: a GET takes its options from the query');
  } else if ('idempotency-key' in headers && route.headers?.['Idempotency-Key'] === undefined)
    warnings.add('the header Idempotency-Key was ignored: only a write of records uses it');
  try {
    decodeURIComponent(url);
  } catch {
    warnings.add(
      'a parameter is not percent-encoded UTF-8, and was taken as it is written: write % as %25',
    );
  }
}

/** Merges the fields of the parts of a request. If two parts disagree, the later one counts. */
function merged(sources: Readonly<Record<string, Fields>>, warnings: Set<string>): Fields {
  const all = new Map<string, unknown>();
  for (const [part, fields] of Object.entries(sources)) {
    for (const [name, value] of Object.entries(fields)) {
      if (all.has(name) && JSON.stringify(all.get(name)) !== JSON.stringify(value))
        warnings.add(`${name} was given with different values: the one in the ${part} was used`);
      all.set(name, value);
    }
  }
  return Object.fromEntries(all);
}

/**
 * Converts a path or query parameter to the type in the route's schema. Text that cannot be
 * converted is returned unchanged, so that the schema refuses it.
 */
function fromText(text: unknown, type: unknown): unknown {
  if (type === 'array')
    return String(text)
      .replace(/^\[(.*)\]$/, '$1')
      .split(',')
      .map((part) => fromText(part.trim(), 'integer'));
  if (type === 'integer') return /^-?\d+$/.test(String(text)) ? Number(text) : text;
  return type === 'boolean' ? (SWITCH.get(String(text).toLowerCase()) ?? text) : text;
}
