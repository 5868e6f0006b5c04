/** Why a definition cannot be used for a topic, or for a value. */
import { SchemaError } from '../../schema.ts';

export const ASYNC =
  'the schema of a topic must be synchronous; do asynchronous checks before sending, or in the handler';

/** By library: what to do about an undeclared property that it keeps, but that a closed object cannot hold. */
export const UNDECLARED: Record<string, string> = {
  arktype:
    "declare it, keep undeclared properties with '[string]': 'unknown', or drop them with '+': 'delete'",
  valibot:
    'declare it, keep undeclared properties with v.objectWithRest(entries, v.unknown()), or drop them with v.object',
};

const EXAMPLES = new Map([
  ['date', ', as in z.coerce.date() or z.iso.datetime().transform((text) => new Date(text))'],
  ['bigint', ', as in z.string().transform(BigInt)'],
]);

export const notJson = (type: string, where = ''): SchemaError =>
  new SchemaError(
    `${where}JSON Schema cannot describe an input of the type "${type}"; take JSON and convert it${EXAMPLES.get(type) ?? ''}`,
  );
