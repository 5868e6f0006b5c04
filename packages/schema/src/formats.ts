/** The parsers of all schema formats. This module loads their libraries, so import it only when needed. */
import { parseAvro } from './avro/parse.ts';
import { parseJsonSchema } from './json/parse.ts';
import { parseProtobuf } from './protobuf/parse.ts';
import { SchemaError } from './schema.ts';
import type { SchemaParseOptions, Schema, SchemaSource, SchemaType } from './schema.ts';
import { uncheckedSchema } from './unchecked.ts';

type Parser = (source: SchemaSource, options?: SchemaParseOptions) => Schema;

const PARSERS: Record<SchemaType, Parser> = {
  AVRO: parseAvro,
  PROTOBUF: parseProtobuf,
  JSON: parseJsonSchema,
};

/** Parses a schema of any format. Throws a `SchemaError` if it is invalid. */
export function parseSchema(
  type: SchemaType,
  source: SchemaSource,
  options?: SchemaParseOptions,
): Schema {
  return source.unchecked ? uncheckedSchema(type, source) : PARSERS[type](source, options);
}

/** Like `parseSchema`, but does not throw for an invalid schema. It returns one that is marked `unchecked`. */
export function parseImportedSchema(type: SchemaType, source: SchemaSource): Schema {
  try {
    return parseSchema(type, source);
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error;
    return uncheckedSchema(type, { ...source, unchecked: error.message });
  }
}
