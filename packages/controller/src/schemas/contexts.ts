/**
 * Finds the schema registry context (namespace) to use for a topic. A record carries only a schema
 * id, and after imports the same id can mean different schemas in different contexts.
 */
import { ApiError } from '@relevo/base/errors';
import {
  SCHEMA_CONTEXT_SETTING,
  schemaContextName,
  schemaContextOfSubject,
  parseSchemaContextSetting,
  qualifiedSubject,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import type { ClusterImage } from '../image.ts';
import type { SchemasState } from '../parts/schemas.ts';
import { hasSubject, schemasByIdOrDigest, subjectNames, versionsUsingSchema } from './lookups.ts';

type Topics = Pick<ClusterImage, 'topicsByName'>;

/** Returns the schema registry context (namespace) that is configured for the topic, if any. */
export const schemaContextOfTopic = ({ topicsByName }: Topics, topic: string): string | undefined =>
  parseSchemaContextSetting(topicsByName.get(topic)?.config.get(SCHEMA_CONTEXT_SETTING));

/** Prefixes `subject` with the schema registry context (namespace) that is configured for `topic`, if any. */
export const subjectInTopicContext = (image: Topics, topic: string, subject: string): string =>
  qualifiedSubject(schemaContextOfTopic(image, topic) ?? '', subject);

/**
 * Returns the topic that a schema subject belongs to, if any: `orders` for `orders-key` or
 * `orders-value`. A subject outside the default registry context (namespace) counts only if the
 * topic is configured to use that context.
 */
export function topicOfSubject(image: Topics, subject: string): string | undefined {
  const topic = /^(.+)-(?:key|value)$/.exec(unqualifiedSubject(subject))?.[1];
  return topic && ['', schemaContextOfTopic(image, topic)].includes(schemaContextOfSubject(subject))
    ? topic
    : undefined;
}

/**
 * Returns the subjects that somebody must be able to read, to point `topic` at their context. Users
 * of a topic may read `TOPIC-key` and `TOPIC-value` in its context. So those two are listed where
 * they exist, and for each context in which `mayRead` accepts no subject.
 */
export function subjectsExposedByTopic(
  state: SchemasState,
  topic: string,
  mayRead: (subject: string) => boolean,
): string[] {
  const subjects = subjectNames(state).filter((subject) => schemaContextOfSubject(subject) !== '');
  const shared = new Set(
    subjects.filter((subject) => mayRead(subject)).map(schemaContextOfSubject),
  );
  return [...new Set(subjects.map(schemaContextOfSubject))]
    .flatMap((context) => [`${context}${topic}-value`, `${context}${topic}-key`])
    .filter(
      (subject) => !shared.has(schemaContextOfSubject(subject)) || hasSubject(state, subject),
    );
}

/** Returns the contexts in which `topic` would expose a subject that `mayRead` refuses. */
export const forbiddenSchemaContexts = (
  state: SchemasState,
  topic: string,
  mayRead: (subject: string) => boolean,
): Set<string> =>
  new Set(
    subjectsExposedByTopic(state, topic, mayRead).flatMap((one) =>
      mayRead(one) ? [] : schemaContextOfSubject(one),
    ),
  );

/**
 * Returns the registry contexts (namespaces) in which `subject` has a version with this schema id
 * or GUID. If the default context is among them, it wins, as in Confluent's deserializers.
 */
export function contextsUsingSchema(
  state: SchemasState,
  id: number | string,
  subject: string,
): string[] {
  const contexts = versionsUsingSchema(state, id)
    .filter((use) => unqualifiedSubject(use.subject) === subject)
    .map((use) => schemaContextOfSubject(use.subject));
  return contexts.includes('') ? [''] : contexts;
}

/**
 * Returns the registry context (namespace) in which to look up the schema id or GUID of a record
 * from `topic`. Throws INVALID_CONFIG if that is ambiguous, because the wrong schema could silently
 * decode to wrong data. The error hides the names of contexts that the caller may not read.
 */
export function schemaContextForDecodingRecord(
  image: SchemasState & Topics,
  id: number | string,
  { topic, subject }: Readonly<Record<'topic' | 'subject', string>>,
  mayRead: (subject: string) => boolean = () => true,
): string {
  const named = schemaContextOfSubject(subject) || schemaContextOfTopic(image, topic);
  if (named !== undefined) return named;
  const likely = contextsUsingSchema(image, id, subject);
  const found = schemasByIdOrDigest(image, id).filter(
    ({ context }) => likely.length === 0 || likely.includes(context),
  );
  if (found.every(({ digest }) => digest === found[0]?.digest))
    return found.find(({ text }) => text !== '')?.context ?? '';
  const isHidden = (context: string): boolean =>
    !mayRead(context + subject) &&
    !versionsUsingSchema(image, id, context).some((use) => mayRead(use.subject));
  const names = found
    .map(({ context }) => (isHidden(context) ? '(hidden)' : `"${schemaContextName(context)}"`))
    .join(', ');
  throw new ApiError(
    'INVALID_CONFIG',
    `schema ${id} differs between the contexts ${names}: set ${SCHEMA_CONTEXT_SETTING} on topic "${topic}" to the one that its producers use`,
  );
}
