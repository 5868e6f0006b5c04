/** All formats. It loads their libraries, so import it only when a schema is needed. */
import { parseAvro } from './avro/parse.ts';
import { parseJsonSchema } from './json/parse.ts';
import { parseProtobuf } from './protobuf/parse.ts';
import type { ParseOptions, Schema, SchemaSource, SchemaType } from './schema.ts';

type Parser = (source: SchemaSource, options?: ParseOptions) => Schema;

const PARSERS: Record<SchemaType, Parser> = {
  AVRO: parseAvro,
  PROTOBUF: parseProtobuf,
  JSON: parseJsonSchema,
};

/** Throws a `SchemaError`. */
export function parseSchema(
  type: SchemaType,
  source: SchemaSource,
  options?: ParseOptions,
): Schema {
  return PARSERS[type](source, options);
}
