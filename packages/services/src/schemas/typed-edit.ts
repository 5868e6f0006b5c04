/**
 * Judges an edit of a typed topic's definition. Nobody reviews an automatic registration, and its
 * readers replay records of any age. So the new schema is compared with every version, and in both
 * directions unless an operator has chosen who is upgraded first.
 *
 * A finding that the latest version has too does not count. It was accepted on purpose, and would
 * otherwise stop every later edit.
 */
import type { InterruptibleWork } from '@relevo/base/event-loop-time-budget';
import { RegistryError } from '@relevo/controller/schemas/registry-error';
import { schemaFindingText } from '@relevo/schema/schema';
import type { Schema, SchemaFinding } from '@relevo/schema/schema';

interface TypedEdit {
  readonly schema: Schema;
  /** The subject's versions that it can be compared with, oldest first. */
  readonly versions: readonly Schema[];
  /** The subject's compatibility level, or undefined if none is set. */
  readonly level: string | undefined;
}

export interface SchemaFindings {
  readonly incompatibilities: string[];
  readonly warnings: string[];
}

/** Compares the edit with one version of its subject. */
export function* judgeTypedEdit(
  { schema, versions, level }: TypedEdit,
  old: Schema,
  version: number,
): InterruptibleWork<SchemaFindings> {
  const latest = versions.at(-1) ?? old;
  const warningsOf = (edited: Schema): SchemaFinding[] =>
    edited.warnings(old, { versions: versions.filter((each) => each !== edited) });
  function* news(
    context: string,
    find: (edited: Schema) => SchemaFinding[],
    keyOf = schemaFindingText,
  ): InterruptibleWork<string[]> {
    yield;
    const found = find(schema);
    yield;
    const accepted = new Set(found.length === 0 || old === latest ? [] : find(latest).map(keyOf));
    return found
      .filter((finding) => !accepted.has(keyOf(finding)))
      .map((finding) => `${context}: ${schemaFindingText(finding)}`);
  }
  // A suspected rename is reported at whichever field is new, so its path is no part of its identity.
  const messageOf = ({ message }: SchemaFinding): string => message;
  const name = `version ${version}`;
  const incompatibilities = level?.startsWith('FORWARD')
    ? []
    : yield* news(`it cannot read ${name}`, (edited) => edited.incompatibilities(old));
  const warnings = yield* news(`data of ${name}`, warningsOf, messageOf);
  if (level?.startsWith('BACKWARD')) return { incompatibilities, warnings };
  const readers = `readers of ${name}`;
  // What old data suffers, old readers mostly suffer in reverse, and one report of it is enough.
  if (warningsOf(schema).length === 0)
    warnings.push(
      ...(yield* news(
        readers,
        (edited) => old.warnings(edited, { isWriterNewer: true }),
        messageOf,
      )),
    );
  const unread = yield* news(readers, (edited) => old.incompatibilities(edited, { isTyped: true }));
  (level === undefined ? warnings : incompatibilities).push(...unread);
  return { incompatibilities, warnings };
}

/** Throws if there is any finding. A person can go on past a warning, but automatic registration cannot. */
export function refuseTypedEdit(
  subject: string,
  { incompatibilities, warnings }: SchemaFindings,
): void {
  const [found, advice] =
    incompatibilities.length > 0
      ? [
          incompatibilities,
          'Undo the edit, or delete that version once its records and readers are gone',
        ]
      : [
          warnings,
          'If the edit is meant, deploy the readers first, and run "relevo schema register" on the module that exports the topic',
        ];
  if (found.length === 0) return;
  throw new RegistryError(
    'incompatible',
    `the edited definition is not registered in subject "${subject}", because records would not be read as they were written: [${found.slice(0, 5).join('; ')}]. ${advice}`,
  );
}
