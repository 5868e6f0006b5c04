/** Stops clients from bypassing schema ACLs, for example by referencing a forbidden schema from their own. */
import {
  SCHEMA_CONTEXT_SETTING,
  schemaContextOfSubject,
  parseSchemaContextSetting,
} from '@relevo/domain/schema-contexts';
import { schemaContextOfTopic, subjectsExposedByTopic } from '@relevo/controller/schemas/contexts';
import type { AccessControl, TopicLookupDeps } from './access.ts';
import type { Caller } from './caller.ts';

export type SubjectReadCheck = (subject: string) => boolean;

export const subjectReadCheckFor =
  (access: AccessControl, caller: Caller): SubjectReadCheck =>
  (subject) =>
    access.allows(caller, 'readSchemas', 'subject', subject);

/**
 * Throws unless the caller may read all schemas that a schema references. Each is checked before
 * its own dependencies, so that the error does not reveal what an unreadable schema refers to.
 */
export function authorizeSchemaReferences(
  access: AccessControl,
  caller: Caller,
  imports: readonly { readonly subject: string }[],
): void {
  for (const { subject } of imports.toReversed())
    access.check(caller, 'readSchemas', 'subject', subject);
}

/**
 * Authorizes a change of a topic's schema context (a registry namespace). Users of the topic
 * `orders` may read the subjects `orders-key` and `orders-value` in its context, so switching
 * contexts could expose someone else's schemas. The caller therefore needs read access to these two
 * subjects in the new context. That is waived for a subject that does not exist yet, provided that
 * the context is empty or has some subject that the caller may read.
 */
export function authorizeTopicSchemaContextChange(
  { access, image }: TopicLookupDeps,
  caller: Caller,
  topic: string,
  settings: ReadonlyMap<string, string>,
): void {
  const context = parseSchemaContextSetting(settings.get(SCHEMA_CONTEXT_SETTING));
  if (!context || context === schemaContextOfTopic(image(), topic)) return;
  for (const subject of subjectsExposedByTopic(image(), topic, subjectReadCheckFor(access, caller)))
    if (schemaContextOfSubject(subject) === context)
      access.check(caller, 'readSchemas', 'subject', subject);
}
