/** Rights on what is reached through a schema: its references, its context and the errors about it. */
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
 * Throws unless the caller may read all imports of a schema, which come after their dependencies.
 * The refusal names only a subject that a readable schema refers to.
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
 * A topic's users may read its subjects in the context that its settings name. So whoever chooses
 * the context needs the right to read those that exist, and cannot enter one that only others use.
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
