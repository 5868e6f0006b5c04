/** Downloads all schemas and settings from a Confluent-compatible registry, using the caller's HTTP function. */
import {
  SCHEMA_CONTEXT_SETTING,
  schemaContextName,
  schemaContextOfSubject,
  qualifySchemaReferences,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import { isJsonObject } from './exact-json.ts';
import type { JsonObject } from './exact-json.ts';

/** Resolves to the JSON of the answer, or to undefined after a 404. Rejects after any other failure. */
export type GetJson = (path: string) => Promise<unknown>;

export interface SubjectAndVersion {
  readonly subject: string;
  readonly version: number;
}

export interface RemoteSchemaVersion extends SubjectAndVersion {
  readonly id: number;
  /** The schema's GUID, or an empty string from an older registry. */
  readonly guid: string;
  readonly type: string;
  readonly text: string;
  readonly references: readonly (SubjectAndVersion & { readonly name: string })[];
  /** The version's metadata as JSON, or an empty string. The same holds for `ruleSet`. */
  readonly metadata: string;
  readonly ruleSet: string;
  readonly deleted: boolean;
}

/** The settings of a subject or context. An empty string means that the setting is inherited. */
export type RemoteSubjectSettings = Readonly<
  Record<'compatibility' | 'mode' | 'normalize', string>
>;

export interface RemoteSchemaRegistrySnapshot {
  /** What the subjects of each context inherit. The default context comes first. */
  readonly defaults: ReadonlyMap<string, RemoteSubjectSettings>;
  readonly subjects: ReadonlyMap<string, RemoteSubjectSettings>;
  /** All versions, each after the earlier ones of its subject and after those that it refers to, if they exist. */
  readonly versions: readonly RemoteSchemaVersion[];
  /** Descriptions of what the remote registry uses but Relevo does not support, such as encryption keys. */
  readonly unsupported: readonly string[];
}

/** The remote registry's response does not follow Confluent's API. */
export class RemoteRegistryError extends Error {
  override readonly name = 'RemoteRegistryError';
}

type Index = Map<string, Map<number, number>>;

const CONCURRENT_SUBJECTS = 8;
const PAGES_MAX = 1_000;
const PAGE_SIZE = 1_000;
const MODES = /^(|READWRITE|READONLY|READONLY_OVERRIDE|IMPORT)$/;

export const subjectVersionText = ({ subject, version }: SubjectAndVersion): string =>
  `${subject} version ${version}`;

export async function readRemoteSchemaRegistry(
  get: GetJson,
  isWanted: (subject: string) => boolean,
): Promise<RemoteSchemaRegistrySnapshot> {
  const names = (await subjectNames(get)).filter(isWanted);
  const unsupported: string[] = [];
  const defaults = new Map<string, RemoteSubjectSettings>();
  for (const context of new Set(['', ...names.map(schemaContextOfSubject)]))
    defaults.set(context, await settingsOf(get, context, unsupported));
  const subjects = new Map<string, RemoteSubjectSettings>();
  const histories: RemoteSchemaVersion[][] = [];
  for (let at = 0; at < names.length; at += CONCURRENT_SUBJECTS) {
    const reading = names.slice(at, at + CONCURRENT_SUBJECTS).map(async (name) => {
      subjects.set(name, await settingsOf(get, name, unsupported));
      const versions = await versionsOf(get, name);
      if (versions.some(({ ruleSet }) => ruleSet.includes('"type":"ENCRYPT')))
        unsupported.push(`${name}: the keys of its encryption rules`);
      return versions;
    });
    histories.push(...(await Promise.all(reading)));
  }
  return {
    defaults,
    subjects,
    versions: orderedByReferences(histories),
    unsupported: unsupported.sort(),
  };
}

/** Fetches the schema ids of all subjects in bulk. Returns undefined if the registry has no endpoint for that. */
export async function fetchSchemaIds(get: GetJson): Promise<Index | undefined> {
  const index = await indexOf(get, `&subjectPrefix=${encodeURIComponent(':*:')}`);
  // Retry without the wildcard, which a registry without contexts takes for a literal prefix.
  return index?.size === 0 ? indexOf(get, '') : index;
}

/** Warns of subjects in a named registry context that share a name and schema id with one in the default context. */
export function shadowedSubjectWarnings(
  versions: readonly Pick<RemoteSchemaVersion, 'subject' | 'id'>[],
): string[] {
  const all = new Set(versions.map(({ subject, id }) => `${subject} ${id}`));
  const shadowed = versions
    .filter(
      ({ subject, id }) =>
        schemaContextOfSubject(subject) !== '' && all.has(`${unqualifiedSubject(subject)} ${id}`),
    )
    .map(({ subject }) => subject);
  return [...new Set(shadowed)].map(
    (subject) =>
      `${subject} shares ids with ${unqualifiedSubject(subject)}, which readers prefer: set ${SCHEMA_CONTEXT_SETTING}=${schemaContextName(schemaContextOfSubject(subject))} on topics that use the former`,
  );
}

async function indexOf(get: GetJson, filter: string): Promise<Index | undefined> {
  const index: Index = new Map();
  for (let page = 0, count = 0; page < PAGES_MAX; page++) {
    const [path, before] = [
      `/schemas?deleted=true&offset=${count}&limit=${PAGE_SIZE}${filter}`,
      count,
    ];
    const answer = await get(path);
    if (answer === undefined) return undefined;
    for (const { subject, version, id } of listOf(path, answer, isJsonObject)) {
      const name = expected(path, subject, isString);
      const ids = index.get(name) ?? new Map<number, number>();
      const { size } = ids;
      index.set(name, ids.set(expected(path, version, isInteger), expected(path, id, isInteger)));
      count += ids.size - size;
    }
    if (count === before) return index;
  }
  throw new RemoteRegistryError(`the list of schemas has more than ${PAGES_MAX} pages`);
}

/** Fetches subject names page by page. It stops at a page with no new name, as some registries ignore `offset`. */
async function subjectNames(get: GetJson): Promise<string[]> {
  const names = new Set<string>();
  for (let page = 0; page < PAGES_MAX; page++) {
    const { size } = names;
    const path = `/subjects?deleted=true${size === 0 ? '' : `&offset=${size}`}`;
    for (const name of listOf(path, await get(path), isString)) names.add(name);
    if (names.size === size) return [...names].sort();
  }
  throw new RemoteRegistryError(`the list of subjects has more than ${PAGES_MAX} pages`);
}

async function settingsOf(
  get: GetJson,
  subject: string,
  unsupported: string[],
): Promise<RemoteSubjectSettings> {
  const read = async (route: string): Promise<JsonObject> => {
    const query = unqualifiedSubject(subject) === '' ? '?defaultToGlobal=true' : '';
    const path = subject === '' ? route : `${route}/${encodeURIComponent(subject)}${query}`;
    return expected(path, (await get(path)) ?? {}, isJsonObject);
  };
  const { compatibilityLevel, normalize, ...others } = await read('/config');
  const mode = expected('/mode', (await read('/mode'))['mode'] ?? '', isString);
  if (!MODES.test(mode)) unsupported.push(`${subject || 'the defaults'}: the mode ${mode}`);
  for (const [name, value] of Object.entries(others))
    if (value !== null && value !== false)
      unsupported.push(`${subject || 'the defaults'}: the setting ${name}`);
  return {
    compatibility: expected('/config', compatibilityLevel ?? '', isString),
    mode: MODES.test(mode) ? mode : '',
    normalize: typeof normalize === 'boolean' ? String(normalize) : '',
  };
}

async function versionsOf(get: GetJson, subject: string): Promise<RemoteSchemaVersion[]> {
  const list = `/subjects/${encodeURIComponent(subject)}/versions`;
  // A version counts as deleted if it is in `all` but not in `live`. Fetch `live` second, so that a
  // version registered between the two requests does not look deleted.
  const all = listOf(list, await get(`${list}?deleted=true`), isInteger);
  const live = new Set(listOf(list, (await get(list)) ?? [], isInteger));
  const versions: RemoteSchemaVersion[] = [];
  for (const version of all.sort((a, b) => a - b)) {
    const path = `${list}/${version}?deleted=true`;
    const answer = expected(path, await get(path), isJsonObject);
    const { id, guid, schemaType, schema, references, metadata, ruleSet } = answer;
    versions.push({
      subject,
      version,
      id: expected(path, id, isInteger),
      guid: expected(path, guid ?? '', isString),
      type: expected(path, schemaType ?? 'AVRO', isString),
      text: expected(path, schema, isString),
      references: listOf(path, references ?? [], isJsonObject).map((reference) => ({
        name: expected(path, reference['name'], isString),
        subject: expected(path, reference['subject'], isString),
        version: expected(path, reference['version'], isInteger),
      })),
      metadata: jsonOf(metadata),
      ruleSet: jsonOf(ruleSet),
      deleted: !live.has(version),
    });
  }
  return versions;
}

/** Writes JSON without null fields, because a null means the same as an absent field. */
const jsonOf = (value: unknown): string =>
  JSON.stringify(value, (_, each: unknown) => each ?? undefined) ?? '';

/** Sorts versions so that each follows its references. Versions in a cycle of references come last. */
export function orderedByReferences(histories: RemoteSchemaVersion[][]): RemoteSchemaVersion[] {
  const waiting = new Set(histories.flat().map(subjectVersionText));
  const isReady = ({ subject, references }: RemoteSchemaVersion): boolean =>
    !qualifySchemaReferences(schemaContextOfSubject(subject), references).some((reference) =>
      waiting.has(subjectVersionText(reference)),
    );
  const order: RemoteSchemaVersion[] = [];
  for (let before = -1; order.length > before;) {
    before = order.length;
    for (const history of histories)
      for (; history[0] !== undefined && isReady(history[0]); history.shift()) {
        waiting.delete(subjectVersionText(history[0]));
        order.push(history[0]);
      }
  }
  return order.concat(histories.flat());
}

type Guard<Value> = (value: unknown) => value is Value;
const isString = (value: unknown): value is string => typeof value === 'string';
const isInteger = (value: unknown): value is number => Number.isInteger(value);

function expected<Value>(path: string, value: unknown, is: Guard<Value>): Value {
  if (is(value)) return value;
  throw new RemoteRegistryError(`the answer to GET ${path} is not that of a schema registry`);
}

const listOf = <Item>(path: string, value: unknown, is: Guard<Item>): Item[] =>
  expected(path, value, Array.isArray).map((item) => expected(path, item, is));
