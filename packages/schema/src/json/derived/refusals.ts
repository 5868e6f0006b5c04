/** Error messages for zod, Valibot or ArkType schemas and values that a topic cannot use. */
import { SchemaError } from '../../schema.ts';

export const ASYNC_SCHEMA_UNSUPPORTED_MESSAGE =
  'the schema of a topic must be synchronous; do asynchronous checks before sending, or in the handler';

/** For each schema library, the advice in the error about a value with an undeclared property. */
export const UNDECLARED_PROPERTY_ADVICE: Record<string, string> = {
  arktype:
    "declare it, keep undeclared properties with '[string]': 'unknown', or drop them with '+': 'delete'",
  valibot:
    'declare it, keep undeclared properties with v.objectWithRest(entries, v.unknown()), or drop them with v.object',
};

const EXAMPLES = new Map([
  ['date', ', as in z.coerce.date() or z.iso.datetime().transform((text) => new Date(text))'],
  ['bigint', ', as in z.string().transform(BigInt)'],
]);

export const typeNotInJsonError = (type: string, where = ''): SchemaError =>
  new SchemaError(
    `${where}JSON Schema cannot describe an input of the type "${type}"; take JSON and convert it${EXAMPLES.get(type) ?? ''}`,
  );
