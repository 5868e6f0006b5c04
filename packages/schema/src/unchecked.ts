/**
 * Handles schemas that were imported from another registry although our parsers reject them. Their
 * records are still decoded where that is safe: JSON needs no schema, and a Protobuf schema works
 * without its invalid custom options.
 */
import { exactJsonText, isJsonObject, parseExactJson } from './exact-json.ts';
import type { Json } from './exact-json.ts';
import { parseJsonSchema } from './json/parse.ts';
import { parseProtobuf } from './protobuf/parse.ts';
import { PayloadError, SchemaError } from './schema.ts';
import type { Schema, SchemaSource, SchemaType } from './schema.ts';

/** Matches Protobuf's comments, strings, words and punctuation. */
const TOKEN = /\/\/.*|\/\*[^]*?(?:\*\/|$)|"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|\w+|\S/g;

export function uncheckedSchema(type: SchemaType, source: SchemaSource): Schema {
  const { text, unchecked = '' } = source;
  const json = type === 'PROTOBUF' ? undefined : unlessInvalid(() => parseExactJson(text));
  const reader = unlessInvalid(() => readerOf(type, source, json));
  const comparable = type === 'PROTOBUF' ? reader : undefined;
  const finding = { path: '', message: `the schema is unchecked (${unchecked})` };
  const usable = (): Schema => {
    if (reader === undefined) throw new PayloadError(finding);
    return reader;
  };
  return {
    type,
    unchecked: { reason: unchecked, comparable },
    canonical: json === undefined ? text : exactJsonText(json),
    normalized: () =>
      json === undefined
        ? (text.match(TOKEN) ?? []).filter((token) => !/^\/[/*]/.test(token)).join(' ')
        : exactJsonText(json, { sorted: true }),
    serialized: () => reader?.serialized?.() ?? text,
    recordName: (message) => reader?.recordName(message),
    incompatibilities: () => [finding],
    warnings: () => [],
    check: (payload) => reader?.check(payload),
    checkRead: () => finding,
    toJson: (payload, options) => usable().toJson(payload, options),
    fromJson: (value, message) => usable().fromJson(value, message),
  };
}

function readerOf(type: SchemaType, source: SchemaSource, json?: Json): Schema | undefined {
  if (type === 'AVRO') return undefined;
  if (type === 'PROTOBUF') return parseProtobuf(source);
  const title = isJsonObject(json) ? json['title'] : undefined;
  return parseJsonSchema({
    text: JSON.stringify(typeof title === 'string' ? { title } : {}),
    imports: [],
  });
}

function unlessInvalid<Result>(parse: () => Result): Result | undefined {
  try {
    return parse();
  } catch (error) {
    if (error instanceof SchemaError || error instanceof SyntaxError) return undefined;
    throw error;
  }
}
