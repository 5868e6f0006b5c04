/** The routes of Confluent's schema registry. */
import { LATEST_SCHEMA_VERSION } from '@relevo/controller/schemas/lookups';
import type { SubjectSettings } from '@relevo/controller/schemas/lookups';
import { RegistryError } from '@relevo/controller/schemas/registry-error';
import {
  GLOBAL_SETTINGS_SCHEMA_CONTEXT,
  schemaContextName,
  schemaContextOfSubject,
  qualifySchemaReferences,
  unqualifiedSubject,
} from '@relevo/domain/schema-contexts';
import type { Caller } from '@relevo/services/core/caller';
import type { VersionedSchema } from '@relevo/services/schemas/schema-service';
import { z } from 'zod';
import type { HttpApiServerDeps } from '../call.ts';
import { parseConfigBody, parseModeBody, parseSchemaBody } from './registry-inputs.ts';
import type { RegistryInput } from './registry-inputs.ts';

/** Route handlers, keyed by `METHOD /path`. A result is sent as JSON, unless it is a string. */
type Handlers = Readonly<
  Record<string, (caller: Caller, input: RegistryInput) => Promise<unknown>>
>;

const METADATA = z.object({ properties: z.record(z.string(), z.unknown()) });

export const registryHandlers = (deps: HttpApiServerDeps): Handlers => ({
  ...schemaHandlers(deps),
  ...subjectHandlers(deps),
  ...settingHandlers(deps),
  'GET /contexts': async (caller, input) => {
    const { subjects } = await deps.schemas.listSubjects(caller, { deleted: true });
    const names = new Set([
      '.',
      ...subjects.map(({ subject }) => schemaContextName(schemaContextOfSubject(subject))),
    ]);
    return page(
      [...names].filter((name) => name.startsWith(input.contextPrefix)),
      input,
    );
  },
  'GET /v1/metadata/id': async () => ({
    scope: {
      path: [],
      clusters: { 'kafka-cluster': deps.config['cluster.id'], 'schema-registry-cluster': 'relevo' },
    },
  }),
});

function schemaHandlers({ schemas }: HttpApiServerDeps): Handlers {
  const find = (caller: Caller, input: RegistryInput): Promise<VersionedSchema> =>
    schemas.getText(caller, { ...input, subject: '' });
  const byId: Handlers[string] = async (caller, input) =>
    described(withReferences(await find(caller, input), input));
  const uses = async (
    caller: Caller,
    input: RegistryInput,
  ): Promise<{ subject: string; version: number }[]> =>
    (await schemas.uses(caller, { ...input, subject: '' }))
      .filter(({ deleted }) => input.deleted || !deleted)
      .map(({ subject, version }) => ({ subject, version }));
  return {
    'GET /schemas/types': async () => ['JSON', 'PROTOBUF', 'AVRO'],
    'GET /schemas/ids/:id': byId,
    'GET /schemas/guids/:guid': byId,
    'GET /schemas/guids/:guid/ids': async (caller, { guid }) => {
      const all = await schemas.uses(caller, { guid });
      const ids = new Map(
        all
          .reverse()
          .map(({ subject, id }) => [schemaContextName(schemaContextOfSubject(subject)), id]),
      );
      return [...ids.keys()].sort().map((context) => ({ context, id: ids.get(context) }));
    },
    'GET /schemas/ids/:id/schema': async (caller, input) => (await find(caller, input)).text,
    'GET /schemas/ids/:id/versions': async (caller, input) =>
      page(await uses(caller, input), input),
    'GET /schemas/ids/:id/subjects': async (caller, input) =>
      page([...new Set((await uses(caller, input)).map(({ subject }) => subject))], input),
    'GET /schemas': async (caller, input) => {
      const { subjects } = await schemas.listSubjects(caller, {
        ...input,
        prefix: input.subjectPrefix ?? ':.:',
      });
      return page(
        subjects.flatMap(({ versions }) => versions.slice(input.latestOnly ? -1 : 0)),
        input,
      ).map(described);
    },
  };
}

function subjectHandlers({ schemas, schemaChanges }: HttpApiServerDeps): Handlers {
  const check: Handlers[string] = async (caller, input) => {
    const { incompatibilities: messages } = await schemas
      .checkSchema(caller, { ...parseSchemaBody(input), version: input.version })
      .catch((error: unknown) => {
        if (input.verbose && error instanceof RegistryError && error.code === 'INVALID_SCHEMA')
          return { incompatibilities: [error.message] };
        throw error;
      });
    return { is_compatible: messages.length === 0, ...(input.verbose && { messages }) };
  };
  // "latest" never resolves to a deleted version, even with `?deleted=true`.
  const byVersion = (caller: Caller, input: RegistryInput): Promise<VersionedSchema> =>
    inAnyContext(schemas, caller, input, (subject) =>
      schemas.getText(caller, {
        ...input,
        subject,
        deleted: input.deleted && input.version !== LATEST_SCHEMA_VERSION,
      }),
    );
  const remove = async (
    caller: Caller,
    { subject, version, permanent }: RegistryInput,
  ): Promise<readonly number[]> =>
    (await schemaChanges.deleteVersions(caller, { subject, version, permanent })).versions;
  return {
    'GET /subjects': async (caller, input) => {
      const { subjects } = await schemas.listSubjects(caller, {
        ...input,
        prefix: input.subjectPrefix ?? ':*:',
      });
      const wanted = subjects.filter(
        ({ versions }) => !input.deletedOnly || versions.every(({ deleted }) => deleted),
      );
      return page(wanted, input).map(({ subject }) => subject);
    },
    'POST /subjects/:subject': async (caller, input) => {
      const found = await inAnyContext(schemas, caller, input, (subject) =>
        schemas.lookUpSchema(caller, { ...parseSchemaBody(input), subject }, input.deleted),
      );
      return described(await schemas.formatted(caller, found, input));
    },
    'DELETE /subjects/:subject': remove,
    'GET /subjects/:subject/metadata': async (caller, input) => {
      const found = (await schemas.versions(caller, input.subject, input.deleted)).findLast(
        ({ metadata }) => {
          const own = METADATA.safeParse(JSON.parse(metadata || '{}')).data?.properties;
          return (
            own !== undefined && input.properties.every(([name, value]) => own[name] === value)
          );
        },
      );
      if (found === undefined)
        throw new RegistryError('noSchema', 'Schema not found: no version has this metadata');
      return described(await schemas.formatted(caller, found, input));
    },
    'GET /subjects/:subject/versions': async (caller, input) => {
      const all = await schemas.versions(caller, input.subject, input.deleted);
      return page(
        all.filter(({ deleted }) => deleted || !input.deletedOnly),
        input,
      ).map(({ version, deleted }) => (deleted && input.deletedAsNegative ? -version : version));
    },
    'POST /subjects/:subject/versions': async (caller, input) => {
      if (input.force)
        throw new RegistryError(
          'notPermitted',
          'force is not supported here: set the compatibility level NONE instead',
        );
      const registered = await schemaChanges.registerSchema(caller, parseSchemaBody(input));
      return described(await schemas.formatted(caller, registered, input));
    },
    'GET /subjects/:subject/versions/:version': async (caller, input) =>
      described(withReferences(await byVersion(caller, input), input)),
    'GET /subjects/:subject/versions/:version/schema': async (caller, input) =>
      (await byVersion(caller, input)).text,
    'GET /subjects/:subject/versions/:version/referencedby': async (caller, input) =>
      page(await schemas.referrers(caller, input), input),
    'DELETE /subjects/:subject/versions/:version': async (caller, input) =>
      (await remove(caller, input))[0],
    'POST /compatibility/subjects/:subject/versions': check,
    'POST /compatibility/subjects/:subject/versions/:version': check,
  };
}

function settingHandlers({ schemas, schemaChanges }: HttpApiServerDeps): Handlers {
  const own = async (
    caller: Caller,
    input: RegistryInput,
    what: 'compatibility' | 'mode',
  ): Promise<SubjectSettings> => {
    const { subject, defaultToGlobal } = input;
    const settings = await schemas.getSubjectSettings(caller, input);
    const isSet = settings.own.some((name) => (name === 'mode') === (what === 'mode'));
    if (isSet || ['', GLOBAL_SETTINGS_SCHEMA_CONTEXT].includes(subject) || defaultToGlobal)
      return settings;
    const message = `Subject '${subject}' does not have subject-level ${what} configured`;
    throw new RegistryError(what === 'mode' ? 'noOwnMode' : 'noOwnLevel', message);
  };
  const config: Handlers[string] = async (caller, input) => {
    const settings = await own(caller, input, 'compatibility');
    return { compatibilityLevel: settings.compatibility, ...normalization(settings) };
  };
  const mode: Handlers[string] = async (caller, input) => ({
    mode: (await own(caller, input, 'mode')).mode,
  });
  const reset =
    (read: Handlers[string], change: object): Handlers[string] =>
    async (caller, input) => {
      const before = await read(caller, input).catch((error: unknown) => {
        if (!(error instanceof RegistryError) || error.code !== 'RESOURCE_NOT_FOUND') throw error;
        throw new RegistryError(
          'noSubject',
          `Subject '${input.subject}' not found. ${error.message}`,
        );
      });
      await schemaChanges.alterSubjectSettings(caller, { subject: input.subject, ...change });
      return before;
    };
  return {
    'GET /config/:subject?': config,
    'PUT /config/:subject?': async (caller, input) => {
      const settings = await schemaChanges.alterSubjectSettings(caller, parseConfigBody(input));
      return { compatibility: settings.compatibility, ...normalization(settings) };
    },
    'DELETE /config/:subject?': reset(config, { compatibility: '', normalize: '' }),
    'GET /mode/:subject?': mode,
    'PUT /mode/:subject?': async (caller, input) => {
      const change = parseModeBody(input);
      await schemaChanges.alterSubjectSettings(caller, change);
      return { mode: change.mode || null };
    },
    'DELETE /mode/:subject?': reset(mode, { mode: '' }),
  };
}

/**
 * Calls `find` for the subject. If that fails and the subject has no context (namespace) prefix,
 * tries the same name in the other contexts. Clients without context support need this to resolve
 * references.
 */
async function inAnyContext(
  schemas: HttpApiServerDeps['schemas'],
  caller: Caller,
  { subject, deleted }: RegistryInput,
  find: (subject: string) => Promise<VersionedSchema>,
): Promise<VersionedSchema> {
  const attempt = (name: string): Promise<VersionedSchema | RegistryError> =>
    find(name).catch((error: unknown) => {
      if (error instanceof RegistryError) return error;
      throw error;
    });
  const first = await attempt(subject);
  if (!(first instanceof RegistryError)) return first;
  const { subjects } = await schemas.listSubjects(caller, { prefix: `:*:${subject}`, deleted });
  for (const { subject: other } of subjects) {
    if (other === subject || unqualifiedSubject(other) !== subject) continue;
    const found = await attempt(other);
    if (!(found instanceof RegistryError)) return found;
  }
  throw first;
}

const withReferences = (
  found: VersionedSchema,
  { referenceFormat }: RegistryInput,
): VersionedSchema =>
  referenceFormat === 'qualified'
    ? { ...found, references: qualifySchemaReferences(found.context, found.references) }
    : found;

const normalization = ({ normalize, own }: SubjectSettings): object =>
  normalize === 'true' || own.includes('normalize') ? { normalize: normalize === 'true' } : {};

const page = <Item>(items: readonly Item[], { offset, limit }: RegistryInput): Item[] =>
  items.slice(offset, limit > 0 ? offset + limit : undefined);

const described = ({
  subject,
  version,
  id,
  guid,
  type,
  text,
  references,
  metadata,
  ruleSet,
  deleted,
  unchecked,
}: VersionedSchema): object => ({
  subject,
  version,
  id,
  guid,
  ...(type !== 'AVRO' && { schemaType: type }),
  ...(references.length > 0 && { references }),
  ...(metadata !== '' && { metadata: JSON.parse(metadata) as unknown }),
  ...(ruleSet !== '' && { ruleSet: JSON.parse(ruleSet) as unknown }),
  schema: text,
  ...(deleted && { deleted }),
  ...(unchecked !== '' && { unchecked }),
});
