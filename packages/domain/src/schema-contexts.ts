/**
 * A context is a part of the schema registry with its own subjects, ids and defaults. The subject
 * `:.prod:orders-value` is in the context `.prod`. The code knows a context by the prefix of its
 * subjects, `:.prod:`, which is empty for the default context.
 */

/** The settings of this context apply to all others. It has no subjects. */
export const GLOBAL_SETTINGS_SCHEMA_CONTEXT = ':.__GLOBAL:';

/** The topic setting that names the context of the topic's schemas. */
export const SCHEMA_CONTEXT_SETTING = 'confluent.schema.validation.context.name';

export const schemaContextOfSubject = (subject: string): string =>
  /^:\.[^:]+:/.exec(subject)?.[0] ?? '';

export const unqualifiedSubject = (subject: string): string =>
  subject.slice(schemaContextOfSubject(subject).length);

/** Puts a subject into `context`, unless it names a context itself. */
export const qualifiedSubject = (context: string, subject: string): string =>
  /^:[.*]/.test(subject) ? subject : context + subject;

/** Removes `:.:`, with which Confluent's API can name the default context. */
export const withoutDefaultSchemaContext = (subject: string): string =>
  subject.replace(/^:\.:/, '');

/** Converts a schema registry context's name to its subject prefix: `prod` or `.prod` to `:.prod:`, `.` to ''. */
export const schemaContextPrefixOf = (name: string): string =>
  withoutDefaultSchemaContext(`:.${name.replace(/^:?\.?|:$/g, '')}:`);

/** Parses the topic setting that selects a schema registry context. Returns undefined if it is unset or `default`. */
export const parseSchemaContextSetting = (value: string | undefined): string | undefined =>
  !value || value === 'default' ? undefined : schemaContextPrefixOf(value);

export const schemaContextName = (context: string): string => context.slice(1, -1) || '.';

/** Prefixes the subject of each schema reference with `context`, such as `:.prod:`, unless it already has one. */
export const qualifySchemaReferences = <Reference extends { readonly subject: string }>(
  context: string,
  references: readonly Reference[],
): Reference[] =>
  references.map((to) => ({ ...to, subject: qualifiedSubject(context, to.subject) }));
