/**
 * Compares the versions of a subject. A schema generated from zod, Valibot or ArkType is judged by
 * how that library parses. Two hand-written schemas are judged by JSON Schema's rules alone.
 */
import { exactJsonText } from '../../exact-json.ts';
import { SchemaError } from '../../schema.ts';
import type { SchemaFinding } from '../../schema.ts';
import { jsonSchemaIncompatibilities } from '../compatibility.ts';
import { compileJsonSchema } from '../compile.ts';
import type { JsonSchemaNode } from '../node.ts';
import { compileJsonSchemaPattern } from '../pattern.ts';
import { changedDefaults, haveSameDefaults } from './changed-defaults.ts';
import { findClosableObjectSchemas, withAdditionalPropertiesFalse } from './closed-form.ts';
import { normalizeDerivedSchema } from './drift.ts';
import { fnv1a64Digest } from './formats.ts';
import { jsonSchemaNotesOf } from './notes.ts';

export const isLibraryGeneratedJsonSchema = (text: string): boolean =>
  text.includes('relevo:library=');

/** Lists why `reader` cannot read all that `writer` can write. `drops` lets it strip unknown properties. */
export function derivedSchemaIncompatibilities(
  reader: JsonSchemaNode,
  writer: JsonSchemaNode,
  drops: boolean = libraryOf(reader) !== undefined,
): SchemaFinding[] {
  const library = libraryOf(reader);
  const unnoted = [reader, writer].filter((root) => libraryOf(root) === undefined);
  if (unnoted.length === 2) return jsonSchemaIncompatibilities(reader, writer, { drops });
  const lacksNotes = unnoted.some(seemsDerived);
  return jsonSchemaIncompatibilities(
    reader,
    lacksNotes && library ? (reclosed(writer) ?? writer) : writer,
    {
      isTyped: library !== undefined,
      drops,
      takesFirstBranch: library !== undefined && library !== 'arktype',
      adapt: (node, written, budget) =>
        library || lacksNotes ? normalizeDerivedSchema(node, written, lacksNotes, budget) : node,
    },
  );
}

/**
 * Finds the registered version that was generated from the same zod, Valibot or ArkType schema as
 * `text`, ignoring descriptions, library or SDK versions, and defaults that no record depends on. `versions` must be sorted newest
 * first.
 */
export function findVersionDerivedFromSameSchema<Version extends { readonly text: string }>(
  text: string,
  versions: readonly Version[],
): Version | undefined {
  const own = rootOf(text);
  const all = versions.flatMap((version) => {
    let root = unlessInvalid(() => rootOf(version.text));
    if (root && !libraryOf(root)) root = seemsDerived(root) ? reclosed(root) : undefined;
    return root ? [{ version, root }] : [];
  });
  const [plain] = jsonSchemaNotesOf(own.raw, 'plain');
  const reads = (reader: JsonSchemaNode, writer: JsonSchemaNode): boolean =>
    derivedSchemaIncompatibilities(reader, writer, false).length === 0;
  const isAlike = ({ root }: (typeof all)[number]): boolean => reads(own, root) && reads(root, own);
  const twin = all.find((each) => haveSameDefaults(own, each.root) && isAlike(each));
  const roots = all.map(({ root }) => root);
  if (!twin && roots.some((root) => changedDefaults(own, root, roots).length > 0)) return undefined;
  // Several versions may match. Prefer the one that an older Relevo SDK would have registered: a
  // key's bytes include the schema id, so another id would move keys to other partitions.
  const found =
    all.find(({ root }) => rawJsonSchemaDigestOf(root) === plain) ?? twin ?? all.find(isAlike);
  return found?.version;
}

/** Whether a registered `version` has constant defaults, and `text` has others. */
export const replacesDefaults = (text: string, version: string): boolean =>
  version.includes('relevo:default=') && !haveSameDefaults(rootOf(text), rootOf(version));

export const rawJsonSchemaDigestOf = ({ raw }: JsonSchemaNode): string =>
  fnv1a64Digest(exactJsonText(raw, { sorted: true }));

const libraryOf = ({ raw }: JsonSchemaNode): string | undefined =>
  jsonSchemaNotesOf(raw, 'library')[0];

/** Guesses whether an older Relevo SDK generated this schema: it is draft 7 and forbids additional properties. */
const seemsDerived = (root: JsonSchemaNode): boolean =>
  root.raw['$schema'] === 'http://json-schema.org/draft-07/schema#' &&
  findClosableObjectSchemas(root).length === 0;

/** Adds `additionalProperties: false` to the objects in `allOf` intersections, which older Relevo SDKs skipped. */
const reclosed = ({ raw }: JsonSchemaNode): JsonSchemaNode | undefined =>
  unlessInvalid(() =>
    rootOf(exactJsonText(withAdditionalPropertiesFalse(exactJsonText(raw), rootOf).raw)),
  );

const rootOf = (text: string): JsonSchemaNode =>
  compileJsonSchema({ text, imports: [] }, { compilePattern: compileJsonSchemaPattern }).root;

function unlessInvalid(make: () => JsonSchemaNode): JsonSchemaNode | undefined {
  try {
    return make();
  } catch (error) {
    if (error instanceof SchemaError) return undefined;
    throw error;
  }
}
