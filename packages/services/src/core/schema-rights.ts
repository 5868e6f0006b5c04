/** Authorizes indirect access to schemas: through references, a topic's schema context, or error messages. */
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
 * Authorizes setting a topic's schema context. Access to a topic implies reading its key and value
 * subjects in that context, so the change could expose schemas. The caller must therefore have the
 * right to read those subjects if they exist, or if the context has only subjects that it may not
 * read.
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
