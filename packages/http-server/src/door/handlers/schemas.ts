import { defined } from '@relevo/base/assert';
import {
  SCHEMA_CONTEXT_SETTING,
  parseSchemaContextSetting,
  qualifySchemaReferences,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { SCHEMA_ROUTES } from '@relevo/http-api/routes/schemas';
import { schemaValidationRules } from '@relevo/services/schemas/schema-validator';
import type { SubjectSummary } from '@relevo/services/schemas/schema-service';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

/** The registry chooses the id and version, and keeps the metadata and rules of the latest version. */
const PLAIN_SCHEMA = { id: 0, guid: '', version: 0, metadata: '', ruleSet: '', normalize: false };

export const schemaHandlers = ({
  admin,
  schemas,
  schemaChanges,
  violations,
}: HttpApiServerDeps): RouteHandlers<typeof SCHEMA_ROUTES> => ({
  listSubjects: async (_, { caller }) => ({
    subjects: (await schemas.listSubjects(caller, {})).subjects.map(subjectOf),
  }),
  describeSubject: async ({ subject, version = 0 }, { caller }) => {
    const [schema, versions, settings] = await Promise.all([
      schemas.getText(caller, { subject, version, deleted: version > 0 }),
      schemas.versions(caller, subject, true),
      schemas.getSubjectSettings(caller, { subject }),
    ]);
    const references = qualifySchemaReferences(schema.context, schema.references);
    return { ...settings, subject, type: schema.type, versions, schema: { ...schema, references } };
  },
  checkSchema: async (input, { caller }) => {
    const { subjects } = await schemas.listSubjects(caller, { prefix: input.subject });
    const latest = subjects.find(({ subject }) => subject === input.subject)?.versions.at(-1);
    const verdict = await schemas.checkSchema(caller, { ...PLAIN_SCHEMA, ...input });
    return { ...verdict, latestVersion: latest?.version };
  },
  registerSchema: (input, { caller }) =>
    schemaChanges.registerSchema(caller, { ...PLAIN_SCHEMA, ...input }),
  describeTopicSchemas: async ({ topic }, { caller }) => {
    const described = defined(
      (await admin.describeTopics(caller, [topic]))[0],
      'the described topic',
    );
    const context =
      parseSchemaContextSetting(described.topic.config.get(SCHEMA_CONTEXT_SETTING)) ?? ':*:';
    const { subjects } = await schemas.listSubjects(caller, { prefix: `${context}${topic}-` });
    // A topic's subjects are named TOPIC-key, TOPIC-value or TOPIC-RecordName, with no further
    // hyphen. So "orders-eu-value" does not belong to the topic "orders".
    const own = subjects.filter(
      ({ subject }) => !unqualifiedSubject(subject).includes('-', topic.length + 1),
    );
    const validation = { key: 'off', value: 'off' };
    for (const { part, refuses } of schemaValidationRules(described.topic))
      validation[part] = refuses ? 'refuse' : 'count';
    return {
      subjects: own.map(subjectOf),
      validation: described.config.length > 0 ? validation : undefined,
    };
  },
  listViolations: (input, { caller }) => violations.list(caller, input),
});

const subjectOf = ({
  settings,
  ...summary
}: SubjectSummary): HttpRouteOutput<'listSubjects'>['subjects'][number] => ({
  ...settings,
  ...summary,
});
