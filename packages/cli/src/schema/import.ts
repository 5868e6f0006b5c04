/**
 * `schema import`. It keeps no state: each run compares both registries, and makes the changes that are left. Subjects are
 * in the mode IMPORT while they change, and get the source's settings at the end.
 */
import { messageOf } from '@relevo/base/errors';
import type { SchemasAdmin, SubjectSettings } from '@relevo/client';
import { RemoteRegistryError, readRegistry, versionText } from '@relevo/schema/remote-registry';
import type { RemoteRegistry, RemoteSettings } from '@relevo/schema/remote-registry';
import type { CommandContext } from '../context.ts';
import { CommandError, EXIT, type ExitCode } from '../exit-codes.ts';
import { plural } from '../units.ts';
import type { ImportPlan } from './import-plan.ts';
import { registryClient, type SourceOptions } from './registry-client.ts';

const SETTINGS = ['compatibility', 'mode', 'normalize'] as const;

interface ImportOptions extends SourceOptions {
  readonly subject?: readonly string[];
  readonly exclude?: readonly string[];
  readonly skipUnsupported?: boolean;
  readonly dryRun?: boolean;
}

export async function importRegistry(
  context: CommandContext,
  url: string,
  options: ImportOptions,
): Promise<ExitCode> {
  const { out } = context;
  const { subject: only = ['*'], exclude = [], dryRun = false, skipUnsupported = false } = options;
  const get = await registryClient(context.host, url, options);
  const { schemas } = (await context.connect()).admin;
  out.progress(`reading ${url}`);
  const remote = await readRegistry(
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
  const { planImport } = await import('./import-plan.ts');
  const plan = await planImport(schemas, remote.versions, here);
  // The defaults also apply to subjects that are not the import's.
  const setsDefaults =
    options.subject === undefined && here.every(({ subject }) => subjects.has(subject));
  const settings = settingsFor(remote, setsDefaults ? undefined : await schemas.settings());
  const { problems, additions, deletions } = plan;
  const ok = problems.length === 0 && (unsupported.length === 0 || skipUnsupported);
  if (ok && !dryRun) await carryOut(context, schemas, plan, settings);
  out.progressDone();
  const counts = {
    subjects: subjects.size,
    versions: remote.versions.length,
    added: additions.length,
    deleted: deletions.length,
  };
  out.result({ ok, dryRun, ...counts, problems, unsupported }, (shown) =>
    [
      ...shown.problems.map((text) => `${out.style.red('error:')} ${text}`),
      ...shown.unsupported.map((text) => `${out.style.yellow('not supported:')} ${text}`),
      ok
        ? `${dryRun ? 'would import' : 'imported'} ${counts.added} of ${plural(counts.versions, 'version')} in ${plural(counts.subjects, 'subject')}; ${counts.versions - counts.added} already here, ${counts.deleted} soft-deleted`
        : `nothing was changed; ${problems.length > 0 ? '--exclude leaves out a subject' : '--skip-unsupported imports the rest'}`,
    ].join('\n'),
  );
  if (ok && remote.defaults.mode.startsWith('READONLY'))
    out.note('the source is read-only, and so is its copy; see "relevo schema settings --mode"');
  return ok ? EXIT.ok : EXIT.checkFailed;
}

const matches = (patterns: readonly string[], name: string): boolean =>
  patterns.some((each) =>
    each.endsWith('*') ? name.startsWith(each.slice(0, -1)) : name === each,
  );

/** The defaults come last, under the empty name. If those of this registry are `kept`, each subject gets what it inherited at the source. */
function settingsFor(
  { defaults, subjects }: RemoteRegistry,
  kept: SubjectSettings | undefined,
): Map<string, RemoteSettings> {
  if (kept === undefined) return new Map([...subjects, ['', defaults]]);
  return new Map(
    [...subjects].map(([subject, { ...own }]) => {
      for (const name of SETTINGS) if (defaults[name] !== kept[name]) own[name] ||= defaults[name];
      return [subject, own];
    }),
  );
}

async function carryOut(
  { out, signal }: CommandContext,
  schemas: SchemasAdmin,
  { additions, deletions }: ImportPlan,
  settings: ReadonlyMap<string, RemoteSettings>,
): Promise<void> {
  const step = async (what: string, run: () => Promise<unknown>): Promise<void> => {
    out.progress(what);
    await run().catch((thrown: unknown) => {
      throw new CommandError(
        `stopped at ${what}: ${messageOf(thrown)}; subjects may stay in the mode IMPORT until you run the command again`,
      );
    });
  };
  for (const subject of new Set([...additions, ...deletions].map((each) => each.subject)))
    await step(`the mode of ${subject}`, () =>
      schemas.alter({ subject, mode: 'IMPORT', normalize: 'false', force: true, signal }),
    );
  for (const { deleted: _, ...version } of additions)
    await step(versionText(version), async () => {
      const made = await schemas.register({ ...version, signal });
      if (made.id !== version.id || made.version !== version.version)
        throw new Error(`it is version ${made.version} with the id ${made.id} here`);
    });
  for (const { subject, version } of deletions)
    await step(`the deletion of ${versionText({ subject, version })}`, () =>
      schemas.delete({ subject, version, signal }),
    );
  for (const [subject, wanted] of settings)
    await step(`the settings of ${subject || 'the registry'}`, async () => {
      const now = await schemas.settings(subject, { signal });
      if (SETTINGS.some((name) => wanted[name] !== (now.own.includes(name) ? now[name] : '')))
        await schemas.alter({ subject, ...wanted, force: true, signal });
    });
}
