/** Keeps a client from reading a schema without permission indirectly, as by referencing it from its own schema. */
import { CONTEXT_SETTING, contextOf, contextSetTo } from '@relevo/domain/schema-contexts';
import { contextOfTopic } from '@relevo/controller/schemas/contexts';
import { hasSubject, subjectNames } from '@relevo/controller/schemas/lookups';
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
 * Authorizes pointing a topic at a schema context (a registry namespace). Whoever may use a topic
 * may also read `TOPIC-key` and `TOPIC-value` in its context, so this change could expose other
 * people's schemas. The caller therefore needs read access to those two subjects if they exist, or
 * if the context is in use and the caller may read none of its subjects.
 */
export function checkContextChoice(
  { access, image }: Known,
  caller: Caller,
  topic: string,
  settings: ReadonlyMap<string, string>,
): void {
  const context = contextSetTo(settings.get(CONTEXT_SETTING));
  if (!context || context === contextOfTopic(image(), topic)) return;
  const present = subjectNames(image()).filter((subject) => contextOf(subject) === context);
  const isForeign = present.length > 0 && !present.some(subjectsOpenTo(access, caller));
  for (const subject of [`${context}${topic}-value`, `${context}${topic}-key`])
    if (isForeign || hasSubject(image(), subject))
      access.check(caller, 'readSchemas', 'subject', subject);
}
