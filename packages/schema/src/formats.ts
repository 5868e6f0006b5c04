/** All formats. It loads their libraries, so import it only when a schema is needed. */
import { parseAvro } from './avro/parse.ts';
import { parseJsonSchema } from './json/parse.ts';
import { SchemaError } from './schema.ts';
import type { ParseOptions, Schema, SchemaSource, SchemaType } from './schema.ts';

type Parser = (source: SchemaSource, options?: ParseOptions) => Schema;

const PARSERS: Partial<Record<SchemaType, Parser>> = {
  AVRO: parseAvro,
  JSON: parseJsonSchema,
};

/** Throws a `SchemaError`. */
export function parseSchema(
  type: SchemaType,
  source: SchemaSource,
  options?: ParseOptions,
): Schema {
  const parse = PARSERS[type];
  if (parse === undefined) throw new SchemaError(`${type} is not supported`);
  return parse(source, options);
}
