/** Makes the input of a route from the path, the query and the body of a request. */
import { schemaOf } from '@relevo/http-api/openapi';
import { hasJsonBody } from '@relevo/http-api/route';
import type { Route } from '@relevo/http-api/route';
import type { FastifyRequest } from 'fastify';
import type { z } from 'zod';
import { jsonObject, jsonText } from './bodies.ts';
import { invalid } from './problems.ts';

const ISSUES_MAX = 5;
const SWITCH: ReadonlyMap<unknown, boolean> = new Map([
  ['', true],
  ['true', true],
  ['false', false],
]);

/**
 * Makes the function that parses and validates a route's input. That function throws an ApiError
 * naming the invalid fields. Query parameters also work in place of a JSON body.
 */
export function inputReader(route: Route): (request: FastifyRequest, body: Uint8Array) => unknown {
  const types = new Map(
    Object.entries(schemaOf(route.input).properties ?? {}).map(([name, schema]) => [
      name,
      typeof schema === 'object' && schema.type,
    ]),
  );
  const typed = (texts: unknown): object =>
    Object.fromEntries(
      Object.entries(texts ?? {}).map(([name, text]) => [name, fromText(text, types.get(name))]),
    );
  const fields = [...types.keys()].filter((name) => !route.path.includes(`{${name}}`)).join(', ');
  const explain = ({ code, path, message }: z.core.$ZodIssue): string => {
    if (path.length > 0) return `${path.join('.')}: ${message}`;
    return code === 'unrecognized_keys'
      ? `${message} (this route has ${fields || 'no fields'})`
      : message;
  };
  return ({ query, params }, body) => {
    const parsed = route.input.safeParse({
      ...typed(query),
      ...(hasJsonBody(route) && jsonObject(jsonText(body))),
      ...typed(params),
    });
    if (parsed.success) return parsed.data;
    throw invalid(parsed.error.issues.slice(0, ISSUES_MAX).map(explain).join('; '));
  };
}

/**
 * Converts a path or query parameter to the type in the route's schema. Text that cannot be
 * converted is returned unchanged, so that the schema refuses it.
 */
function fromText(text: unknown, type: unknown): unknown {
  if (type === 'array')
    return String(text)
      .split(',')
      .map((part) => fromText(part, 'integer'));
  if (type === 'integer') return /^-?\d+$/.test(String(text)) ? Number(text) : text;
  return type === 'boolean' ? (SWITCH.get(text) ?? text) : text;
}
