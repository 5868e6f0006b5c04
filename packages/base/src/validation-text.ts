/** Says in plain words why zod has refused a value. The texts follow the name of a field, and never repeat its value. */
import { joinAsProseList } from './list-text.ts';

/** The fields of zod's issues that the texts use. Which of them are set depends on `code`. */
interface Issue {
  readonly code?: string;
  readonly input?: unknown;
  readonly expected?: string;
  readonly origin?: string;
  readonly minimum?: number | bigint;
  readonly maximum?: number | bigint;
  readonly inclusive?: boolean | undefined;
  readonly format?: string;
  readonly keys?: readonly string[];
  readonly values?: readonly unknown[];
  readonly errors?: readonly (readonly (Issue & { readonly path: readonly unknown[] })[])[];
}

const KINDS: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  int: 'a whole number',
  boolean: 'true or false',
  array: 'a list',
  datetime: 'a time such as 2026-11-21T08:00:00Z',
  url: 'a URL',
  object: 'an object',
  record: 'an object',
};
const UNITS: Readonly<Record<string, string>> = { string: 'characters', array: 'items' };

/** An error map for zod's `safeParse`. A schema's own messages take precedence over it. */
export function validationTextOf(issue: Issue): string {
  const { code, origin = '', minimum, maximum, inclusive = true } = issue;
  const bound = (words: string, limit: unknown): string =>
    origin in UNITS
      ? `must have ${words} ${String(limit)} ${UNITS[origin]}`
      : `must be ${words} ${String(limit)}`;
  if (issue.input === undefined) return 'is required';
  if (code === 'unrecognized_keys') return `there is no field ${choices(issue.keys)}`;
  if (code === 'invalid_value') return `must be ${choices(issue.values)}`;
  if (code === 'too_big') return bound(inclusive ? 'at most' : 'less than', maximum);
  if (code === 'too_small' && origin in UNITS && minimum === 1) return 'must not be empty';
  if (code === 'too_small') return bound(inclusive ? 'at least' : 'more than', minimum);
  // A union says what it takes only if the value is of none of its kinds.
  const kinds = (issue.errors?.flat() ?? [{ ...issue, path: [] }]).map(
    ({ expected, format, path }) =>
      path.length === 0 ? KINDS[expected ?? format ?? ''] : undefined,
  );
  return kinds.length > 0 && kinds.every((kind) => kind !== undefined)
    ? `must be ${joinAsProseList([...new Set(kinds)], 'or')}${issue.input === null ? ', not null' : ''}`
    : 'does not have a form that is allowed here';
}

const choices = (values: readonly unknown[] = []): string =>
  joinAsProseList(
    values.map((value) => JSON.stringify(value)),
    'or',
  );
