/** `schema check` and `schema register`. */
import type {
  NewSchema,
  SchemaCheck,
  SchemasAdmin,
  SubjectSummary,
  SubjectVersion,
} from '@relevo/client';
import { undefinedIfNotFound } from '@relevo/schema/json-records';
import { isLibraryGeneratedJsonSchema } from '@relevo/schema/json/derived/versions';
import { SchemaError, schemaForCompatibilityCheck, schemaFindingText } from '@relevo/schema/schema';
import type { SchemaFinding, Schema, SchemaSource } from '@relevo/schema/schema';
import type { CommandContext } from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { expandHomeInPathOption } from '../path-option.ts';
import { precheckAndRunCommandSteps, type PrecheckedCommandStep } from '../steps.ts';
import { formatCountWithNoun } from '../units.ts';
import { loadCandidateSchemas, type CandidateSchema, type SchemaFileFlags } from './candidates.ts';
import { testSchemaOnExistingRecords } from './check-records.ts';
import { chooseKeySchemaSerialization } from './key-metadata.ts';

interface CheckOptions extends SchemaFileFlags {
  readonly records?: boolean;
  readonly strict?: boolean;
  readonly existing?: boolean;
}

interface Verdict extends Partial<Pick<SubjectVersion, 'version' | 'id'>> {
  readonly subject: string;
  readonly status: 'new' | 'unchanged' | 'compatible' | 'incompatible' | 'invalid' | 'registered';
  readonly compatibility?: string;
  readonly errors: string[];
  readonly warnings: readonly string[];
  /** How many of the topic's records were tested against the schema, with --records. */
  records?: number;
}

type Verdicts = Map<CandidateSchema, Verdict>;

export async function checkSchemas(
  context: CommandContext,
  files: readonly string[],
  options: CheckOptions,
): Promise<ExitCode> {
  const verdicts = await verdictsOn(context, files, options);
  for (const [candidate, { warnings, errors, compatibility }] of verdicts)
    if (isTyped(candidate, verdicts.keys()) && warnings.length > 0 && compatibility !== 'NONE')
      errors.push(
        'a producer will not register this edit; if it is meant, use "relevo schema register"',
      );
  return report(context, verdicts, options);
}

export async function registerSchemas(
  context: CommandContext,
  files: readonly string[],
  options: CheckOptions,
): Promise<ExitCode> {
  const verdicts = await verdictsOn(context, files, options);
  const { admin } = await context.connect();
  const registration = ([candidate, verdict]: [
    CandidateSchema,
    Verdict,
  ]): PrecheckedCommandStep => ({
    target: `subject ${candidate.subject}`,
    check: async () => {
      if (verdict.status === 'unchanged') return;
      const { mode } = await admin.schemas.settings(candidate.subject);
      if (mode === 'READWRITE') return;
      const message = `subject "${candidate.subject}" takes no new versions in the mode ${mode}`;
      throw new CommandError(message);
    },
    run: async () => {
      const metadata =
        verdict.status === 'new'
          ? await chooseKeySchemaSerialization(admin, candidate, sourceOf(candidate))
          : '';
      const { version, id } = await admin.schemas.register({
        ...requestOf(candidate, verdicts),
        metadata,
      });
      if (version !== verdict.version)
        verdicts.set(candidate, { ...verdict, status: 'registered', version, id });
    },
  });
  if (allPass(verdicts, options)) {
    const due = [...verdicts].filter(
      ([candidate, { status }]) => status !== 'unchanged' || mayRenew(candidate),
    );
    await precheckAndRunCommandSteps(due.map(registration));
  } else context.out.note('nothing was registered');
  return report(context, verdicts, options);
}

/**
 * A JSON Schema generated from code counts as `unchanged` even if its descriptions or patterns were edited. It is
 * registered anyway, to store those edits. A key schema is not, because its new id would change the bytes of every key.
 */
const mayRenew = ({ type, text, uses }: CandidateSchema): boolean =>
  type === 'JSON' &&
  isLibraryGeneratedJsonSchema(text) &&
  uses?.[0] !== undefined &&
  uses.every(({ part }) => part === 'value');

/** Whether the schema is that of a typed topic from a module, or is only referenced beside one. */
function isTyped(candidate: CandidateSchema, all: Iterable<CandidateSchema>): boolean {
  const users = candidate.uses ? [candidate] : [...all];
  return users.some(({ uses = [] }) => uses.some(({ reader }) => reader !== undefined));
}

async function verdictsOn(
  context: CommandContext,
  files: readonly string[],
  options: CheckOptions,
): Promise<Verdicts> {
  const { parseImportedSchema: parseImported, parseSchema } =
    await import('@relevo/schema/formats');
  const { schemas } = (await context.connect()).admin;
  const paths = files.map((file) => expandHomeInPathOption(file, context.host.env));
  const verdicts: Verdicts = new Map();
  const candidates = await loadCandidateSchemas(paths, options, schemas);
  for (const candidate of candidates) {
    const { subject, type, uses } = candidate;
    if (options.records === true && uses?.length === 0)
      throw usageError(`--records needs the --topic of the subject ${subject}`);
    try {
      const parse = (): Schema => parseSchema(type, sourceOf(candidate), { strict: true });
      const schema = parseImported(type, sourceOf(candidate));
      const request = { ...requestOf(candidate, verdicts), typed: isTyped(candidate, candidates) };
      const verdict = await verdictOn(schemas, request, parse);
      // With --existing, the subject must already be registered. Schemas that are only referenced
      // by other schemas are exempt, because a new version may add a new reference.
      if (options.existing === true && verdict.status === 'new' && uses !== undefined)
        verdict.errors.push('there is no version to compare with: check the name and the cluster');
      for (const use of (options.records === true && uses) || []) {
        const { records, error } = await testSchemaOnExistingRecords(context, subject, schema, use);
        verdict.records = (verdict.records ?? 0) + records;
        if (error !== undefined) verdict.errors.push(error);
      }
      verdicts.set(candidate, verdict);
    } catch (thrown) {
      if (!(thrown instanceof SchemaError)) throw thrown;
      verdicts.set(candidate, {
        subject,
        status: 'invalid',
        errors: [thrown.message],
        warnings: [],
      });
    }
  }
  return verdicts;
}

async function verdictOn(
  schemas: SchemasAdmin,
  request: NewSchema,
  parseStrictly: () => Schema,
): Promise<Verdict> {
  const { subject, references = [] } = request;
  const isResolved = references.every(({ version }) => version > 0);
  const unlessUnknown = (error: unknown): undefined => {
    // Parse the schema locally first, so that a parse error is reported instead of the broker's
    // error.
    parseStrictly();
    return undefinedIfNotFound(error);
  };
  const known = isResolved ? await schemas.lookUp(request).catch(unlessUnknown) : undefined;
  if (known !== undefined)
    return {
      subject,
      status: 'unchanged',
      version: known.version,
      id: known.id,
      errors: [],
      warnings: [],
    };
  const schema = parseStrictly();
  // Read the settings first, which fails if the user may not read the subject. `list` would
  // silently omit it.
  const { compatibility } = await schemas.settings(subject);
  const summary = (await schemas.list({ prefix: subject })).find(
    (each) => each.subject === subject,
  );
  if (summary === undefined) return { subject, status: 'new', errors: [], warnings: [] };
  const { incompatibilities, warnings } = isResolved
    ? await schemas.check(request)
    : await compareHere(schemas, schema, summary, compatibility);
  const status = incompatibilities.length > 0 ? 'incompatible' : 'compatible';
  return { subject, status, compatibility, errors: [...incompatibilities], warnings };
}

/** Checks compatibility in the CLI. The broker cannot check a schema that references unregistered schemas. */
async function compareHere(
  schemas: SchemasAdmin,
  schema: Schema,
  { subject, versions }: SubjectSummary,
  compatibility: string,
): Promise<SchemaCheck> {
  const { parseSchema } = await import('@relevo/schema/formats');
  const incompatibilities: string[] = [];
  const warnings: string[] = [];
  for (const [age, { version }] of versions.toReversed().entries()) {
    const stored = await schemas.get({ subject, version });
    const old = schemaForCompatibilityCheck(parseSchema(stored.type, stored));
    const textOf = (finding: SchemaFinding): string =>
      `version ${version}: ${schemaFindingText(finding)}`;
    const level = age === 0 || compatibility.endsWith('TRANSITIVE') ? compatibility : 'NONE';
    if (typeof old === 'object' && old.type === schema.type) {
      if (/^(BACKWARD|FULL)/.test(level))
        incompatibilities.push(...schema.incompatibilities(old).map(textOf));
      if (/^(FORWARD|FULL)/.test(level))
        incompatibilities.push(...old.incompatibilities(schema).map(textOf));
      warnings.push(...schema.warnings(old).map(textOf));
    } else if (level !== 'NONE')
      incompatibilities.push(
        `version ${version} ${typeof old === 'string' ? old : `is ${old.type}`}`,
      );
  }
  return { compatibility, incompatibilities, warnings };
}

/** Builds the registry request for a schema. References to schemas that are not registered yet get version 0. */
const requestOf = (
  { subject, type, text, references }: CandidateSchema,
  verdicts: Verdicts,
): NewSchema => ({
  subject,
  type,
  text,
  references: references.map(({ name, to }) => ({
    name,
    subject: to.subject,
    version: ('id' in to ? to : verdicts.get(to))?.version ?? 0,
  })),
});

function sourceOf(candidate: CandidateSchema): SchemaSource {
  const texts = new Map<string, string>();
  const visit = ({ references }: CandidateSchema): void => {
    for (const { name, to } of references.filter((each) => !texts.has(each.name))) {
      if ('id' in to) for (const each of to.imports) texts.set(each.name, each.text);
      else visit(to);
      texts.set(name, to.text);
    }
  };
  visit(candidate);
  return { text: candidate.text, imports: [...texts].map(([name, text]) => ({ name, text })) };
}

const allPass = (verdicts: Verdicts, { strict = false }: CheckOptions): boolean =>
  [...verdicts.values()].every(
    ({ errors, warnings }) => errors.length === 0 && !(strict && warnings.length > 0),
  );

function report({ out }: CommandContext, verdicts: Verdicts, options: CheckOptions): ExitCode {
  const ok = allPass(verdicts, options);
  const linesOf = ({
    subject,
    status,
    compatibility,
    version,
    id,
    records,
    errors,
    warnings,
  }: Verdict): string[] => [
    `${subject}: ${status === 'new' ? 'new subject' : status}` +
      (compatibility === undefined ? '' : ` (${compatibility})`) +
      (version === undefined ? '' : `, version ${version}, id ${id}`) +
      (records === undefined ? '' : `, ${formatCountWithNoun(records, 'record')} read`),
    ...errors.map((text) => `  ${out.style.red('error:')} ${text}`),
    ...warnings.map((text) => `  ${out.style.yellow('warning:')} ${text}`),
  ];
  out.result({ ok, schemas: [...verdicts.values()] }, (shown) =>
    shown.schemas.flatMap(linesOf).join('\n'),
  );
  return ok ? EXIT_CODES.ok : EXIT_CODES.checkFailed;
}
