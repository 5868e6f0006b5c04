/**
 * `schema import`: copies schemas from another registry. Each run copies only what is still
 * missing. A subject is in IMPORT mode during the copy, and then gets its settings from the source
 * registry.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { SchemasAdmin, SubjectSettings } from '@relevo/client';
import { schemaContextOfSubject } from '@relevo/domain/schema-contexts';
import {
  RemoteRegistryError,
  readRemoteSchemaRegistry,
  shadowedSubjectWarnings,
  subjectVersionText,
} from '@relevo/schema/remote-registry';
import type {
  RemoteSchemaRegistrySnapshot,
  RemoteSubjectSettings,
} from '@relevo/schema/remote-registry';
import type { CommandContext } from '../context.ts';
import { CommandError, EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { formatCountWithNoun } from '../units.ts';
import type { SchemaImportPlan } from './import-plan.ts';
import { sourceRegistryHttpGetter, type SourceRegistryFlags } from './registry-client.ts';

const SETTINGS = ['compatibility', 'mode', 'normalize'] as const;

interface ImportOptions extends SourceRegistryFlags {
  readonly subject?: readonly string[];
  readonly exclude?: readonly string[];
  readonly skipUnsupported?: boolean;
  readonly dryRun?: boolean;
}

export async function importSchemaRegistry(
  context: CommandContext,
  url: string,
  options: ImportOptions,
): Promise<ExitCode> {
  const { out } = context;
  const { subject: only = ['*'], exclude = [], dryRun = false, skipUnsupported = false } = options;
  const get = await sourceRegistryHttpGetter(context.host, url, options);
  const { schemas } = (await context.connect()).admin;
  out.progress(`reading ${url}`);
  const remote = await readRemoteSchemaRegistry(
    get,
    (name) => matches(only, name) && !matches(exclude, name),
  ).catch((thrown: unknown) => {
    throw thrown instanceof RemoteRegistryError
      ? new CommandError(`${url}: ${thrown.message}`)
      : thrown;
  });
  const { subjects, unsupported } = remote;
  if (subjects.size + unsupported.length === 0)
    throw new CommandError(`${url} shows no subjects to import`);
  const here = await schemas.list({ deleted: true });
  const { planSchemaImport: planImport } = await import('./import-plan.ts');
  const plan = await planImport(schemas, remote.versions, here);
  // Do not overwrite a schema context's default settings if subjects that are not imported may
  // depend on them.
  const others = here.map(({ subject }) => subject).filter((subject) => !subjects.has(subject));
  const kept = new Map<string, SubjectSettings>();
  for (const scope of remote.defaults.keys())
    if (
      options.subject !== undefined ||
      others.some((subject) => schemaContextOfSubject(subject) === scope)
    )
      kept.set(scope, await schemas.settings(scope));
  const settings = settingsFor(remote, kept);
  const { problems, additions, deletions, unchecked } = plan;
  const warnings = shadowedSubjectWarnings([
    ...remote.versions,
    ...here.flatMap(({ subject, versions }) => versions.map(({ id }) => ({ subject, id }))),
  ]);
  const ok = problems.length === 0 && (unsupported.length === 0 || skipUnsupported);
  if (ok && !dryRun) await carryOut(context, schemas, plan, settings);
  out.progressDone();
  const counts = {
    subjects: subjects.size,
    versions: remote.versions.length,
    added: additions.length,
    deleted: deletions.length,
  };
  out.result({ ok, dryRun, ...counts, problems, unsupported, unchecked, warnings }, (shown) =>
    [
      ...shown.problems.map((text) => `${out.style.red('error:')} ${text}`),
      ...shown.unsupported.map((text) => `${out.style.yellow('not supported:')} ${text}`),
      ...shown.unchecked.map((text) => `${out.style.yellow('unchecked:')} ${text}`),
      ...shown.warnings.map((text) => `${out.style.yellow('warning:')} ${text}`),
      ok
        ? `${dryRun ? 'would import' : 'imported'} ${counts.added} of ${formatCountWithNoun(counts.versions, 'version')} in ${formatCountWithNoun(counts.subjects, 'subject')}; ${counts.versions - counts.added} already here, ${counts.deleted} soft-deleted`
        : `nothing was changed; ${problems.length > 0 ? '--exclude leaves out a subject' : '--skip-unsupported imports the rest'}`,
    ].join('\n'),
  );
  if (ok && [...remote.defaults.values()].some(({ mode }) => mode.startsWith('READONLY')))
    out.note('the source is read-only, and so is its copy; see "relevo schema settings --mode"');
  return ok ? EXIT_CODES.ok : EXIT_CODES.checkFailed;
}

const matches = (patterns: readonly string[], name: string): boolean =>
  patterns.some((each) =>
    each.endsWith('*') ? name.startsWith(each.slice(0, -1)) : name === each,
  );

/**
 * Returns the settings to import, such as the compatibility level, by subject or by context (a
 * namespace of subjects). `kept` has the contexts whose local defaults must stay. If the source
 * registry's default differs from one of those, it is set on each imported subject instead.
 */
function settingsFor(
  { defaults, subjects }: RemoteSchemaRegistrySnapshot,
  kept: ReadonlyMap<string, SubjectSettings>,
): Map<string, RemoteSubjectSettings> {
  const settings = [...subjects].map(([subject, { ...own }]) => {
    const [there, here] = [
      defaults.get(schemaContextOfSubject(subject)),
      kept.get(schemaContextOfSubject(subject)),
    ];
    for (const name of SETTINGS)
      if (there && here && there[name] !== here[name]) own[name] ||= there[name];
    return [subject, own] as const;
  });
  return new Map([...settings, ...[...defaults].filter(([scope]) => !kept.has(scope)).reverse()]);
}

async function carryOut(
  { out, signal }: CommandContext,
  schemas: SchemasAdmin,
  { additions, deletions }: SchemaImportPlan,
  settings: ReadonlyMap<string, RemoteSubjectSettings>,
): Promise<void> {
  const step = async (what: string, run: () => Promise<unknown>): Promise<void> => {
    out.progress(what);
    await run().catch((thrown: unknown) => {
      throw new CommandError(
        `stopped at ${what}: ${errorMessageOf(thrown)}; subjects may stay in the mode IMPORT until you run the command again`,
      );
    });
  };
  for (const subject of new Set([...additions, ...deletions].map((each) => each.subject)))
    await step(`the mode of ${subject}`, () =>
      schemas.alter({ subject, mode: 'IMPORT', normalize: 'false', force: true, signal }),
    );
  for (const { deleted: _, ...version } of additions)
    await step(subjectVersionText(version), async () => {
      const made = await schemas.register({ ...version, signal });
      if (made.id !== version.id || made.version !== version.version)
        throw new Error(`it is version ${made.version} with the id ${made.id} here`);
    });
  for (const { subject, version } of deletions)
    await step(`the deletion of ${subjectVersionText({ subject, version })}`, () =>
      schemas.delete({ subject, version, signal }),
    );
  for (const [subject, wanted] of settings)
    await step(`the settings of ${subject || 'the registry'}`, async () => {
      const now = await schemas.settings(subject, { signal });
      if (SETTINGS.some((name) => wanted[name] !== (now.own.includes(name) ? now[name] : '')))
        await schemas.alter({ subject, ...wanted, force: true, signal });
    });
}
