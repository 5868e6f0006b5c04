/** Stops clients from bypassing schema ACLs, for example by referencing a forbidden schema from their own. */
import { CONTEXT_SETTING, contextOf, contextSetTo } from '@relevo/domain/schema-contexts';
import { contextOfTopic, exposedSubjects } from '@relevo/controller/schemas/contexts';
import type { Access, Known } from './access.ts';
import type { Caller } from './caller.ts';

export type MayRead = (subject: string) => boolean;

export const subjectsOpenTo =
  (access: Access, caller: Caller): MayRead =>
  (subject) =>
    access.allows(caller, 'readSchemas', 'subject', subject);

/**
 * Throws unless the caller may read all schemas that a schema references. Each is checked before
 * its own dependencies, so that the error does not reveal what an unreadable schema refers to.
 */
export function checkImports(
  access: Access,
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
export function checkContextChoice(
  { access, image }: Known,
  caller: Caller,
  topic: string,
  settings: ReadonlyMap<string, string>,
): void {
  const context = contextSetTo(settings.get(CONTEXT_SETTING));
  if (!context || context === contextOfTopic(image(), topic)) return;
  for (const subject of exposedSubjects(image(), topic, subjectsOpenTo(access, caller)))
    if (contextOf(subject) === context) access.check(caller, 'readSchemas', 'subject', subject);
}
