/**
 * Reads and writes "notes": annotations such as `relevo:format=z.email`, which record facts about a
 * zod, Valibot or ArkType schema that JSON Schema cannot express. They go in `$comment`, because
 * strict validators reject unknown keywords. Registries store them, so never change their meaning.
 */
import type { JsonObject } from '../../exact-json.ts';

type Note =
  /** On the root schema: the library that it was derived from, such as `zod`. */
  | 'library'
  /** On the root schema: the hash of the JSON Schema that older Relevo SDKs generate from the same user schema. */
  | 'plain'
  /** The library's name for the format that `pattern` checks. */
  | 'format'
  /** Names a JSON Schema keyword that is generated differently depending on the schema library's version. */
  | 'varies'
  /** Names a required property that may be `undefined`. JSON omits it, so consumers add it back before parsing. */
  | 'undefined'
  /** Names a property whose default differs at each parse, such as `Date.now()`, so records must include it. */
  | 'computed'
  /** Gives a property's constant default, as `NAME:JSON`. A colon in the name is written as `%3A`. */
  | 'default'
  /** Marks a union branch that the user declared as a strict object, which rejects unknown properties. */
  | 'strict'
  /** Names a keyword that the schema library checks its own way: for its `minLength`, an emoji is two characters. */
  | 'inexact';

const INEXACT_KEYWORDS_MAX = 8;
const NO_NOTES: ReadonlyMap<string, string[]> = new Map();
const parsed = new WeakMap<JsonObject, ReadonlyMap<string, string[]>>();

export function addJsonSchemaNote(schema: JsonObject, note: Note, value: string): void {
  const words = typeof schema['$comment'] === 'string' ? schema['$comment'].split(' ') : [];
  const word = `relevo:${new URLSearchParams({ [note]: value }).toString()}`;
  schema['$comment'] = [...new Set([...words, word])].join(' ');
  parsed.delete(schema);
}

export function jsonSchemaNotesOf(schema: JsonObject, note: Note): readonly string[] {
  const comment = schema['$comment'];
  let notes = typeof comment === 'string' ? parsed.get(schema) : NO_NOTES;
  if (notes === undefined) parsed.set(schema, (notes = parse(comment as string)));
  return notes.get(note) ?? [];
}

/** Makes a property that accepts `undefined` optional in the JSON Schema, because JSON omits such values. */
export function markUndefinablePropsOptionalInSchema(object: JsonObject, name: string): void {
  const { required } = object;
  if (Array.isArray(required)) object['required'] = required.filter((each) => each !== name);
  addJsonSchemaNote(object, 'undefined', name);
}

function parse(comment: string): Map<string, string[]> {
  const notes = new Map<string, string[]>();
  for (const [note, value] of new URLSearchParams(comment.match(/(?<=relevo:)\S+/g)?.join('&'))) {
    notes.getOrInsert(note, []).push(value);
  }
  // Limit the length of this list, because it is searched for every value that is validated.
  notes.get('inexact')?.splice(INEXACT_KEYWORDS_MAX);
  return notes;
}
