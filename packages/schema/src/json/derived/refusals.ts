/** Why a definition cannot be used for a topic. */
import { SchemaError } from '../../schema.ts';

export const ASYNC =
  'the schema of a topic must be synchronous; do asynchronous checks before sending, or in the handler';

const EXAMPLES = new Map([
  ['date', ', as in z.coerce.date() or z.iso.datetime().transform((text) => new Date(text))'],
  ['bigint', ', as in z.string().transform(BigInt)'],
]);

export const notJson = (type: string, where = ''): SchemaError =>
  new SchemaError(
    `${where}JSON Schema cannot describe an input of the type "${type}"; take JSON and convert it${EXAMPLES.get(type) ?? ''}`,
  );
