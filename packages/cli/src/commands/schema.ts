/** `relevo schema`: manages the schema registry. The schema parsers are loaded only when needed. */
import type { SchemaQuery } from '@relevo/client';
import { schemaContextOfSubject, unqualifiedSubject } from '@relevo/domain/schema-contexts';
import { exactJsonText, parseExactJson } from '@relevo/schema/exact-json';
import { SCHEMA_TYPES } from '@relevo/schema/schema';
import { Command, Option } from 'commander';
import { commandAction, integerOptionParser, withClusterConnectionOptions } from '../context.ts';
import type { CommandContext, ProcessHost } from '../context.ts';
import { usageError } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import { missingBrokerAnswers, checkNoAnswerMissing } from '../partial-answers.ts';
import { checkSchemas, registerSchemas } from '../schema/check.ts';
import { importSchemaRegistry } from '../schema/import.ts';
import { generateTypeScriptFromSchemas } from '../schema/types.ts';
import { parseChoice, collectRepeatedNameOption } from '../security/rule-options.ts';
import { isoTime } from '../time.ts';

const SETTINGS = ['compatibility', 'mode', 'normalize'] as const;
const positive = integerOptionParser(1, 2 ** 31 - 1);

export function schemaCommand(host: ProcessHost): Command {
  const schema = new Command('schema').description(
    'Manage Avro, Protobuf and JSON schemas. Those of the topic T are in the subjects T-value and T-key.',
  );
  const add = (usage: string, description: string): Command =>
    schema.command(usage).description(description);
  add('list [prefix]', 'list the subjects')
    .option('--deleted', 'also soft-deleted subjects and versions')
    .action(commandAction(host, list));
  add('show [subject]', 'print a schema; its id and references go to stderr')
    .argument('[version]', 'default: the latest', positive)
    .option(
      '--id <id>',
      'the schema with this id or GUID, in place of a subject; in a context: :.prod:7',
    )
    .action(commandAction(host, show));
  withFiles(add('register', 'register schemas, if all of them pass "check"')).action(
    commandAction(host, registerSchemas),
  );
  withFiles(
    add('check', 'compare schemas with the registered ones; exit with 3 if one does not pass'),
  ).action(commandAction(host, checkSchemas));
  add('delete <subject>', 'soft-delete a subject or a version; its records stay readable')
    .argument('[version]', 'default: all', positive)
    .option('--permanent', 'erase what is soft-deleted; its records can no longer be decoded')
    .action(commandAction(host, remove));
  add(
    'settings [subject]',
    'show or change the settings of a subject, or the defaults; "inherit" unsets one',
  )
    .option(
      '--compatibility <level>',
      'none, backward, forward or full; the last three also with -transitive',
      settingValue,
    )
    .option('--mode <mode>', 'readwrite, readonly, readonly-override or import', settingValue)
    .option('--normalize <boolean>', 'whether orders without meaning are ignored', (text) =>
      settingValue(text).toLowerCase(),
    )
    .option('--force', 'enter the mode import although there are schemas')
    .action(commandAction(host, settings));
  add('violations <topic>', 'show who has sent records that do not fit the schema').action(
    commandAction(host, violations),
  );
  add(
    'types [subject...]',
    'write a TypeScript module with types and typed topics; default: the subjects of all topics',
  )
    .option('-o, --out <file>', 'write to this file instead of stdout')
    .option('--check', 'write nothing, and exit with 3 if the file is out of date')
    .addOption(
      new Option('--sdk <name>', 'the name by which the module imports the SDK')
        .choices(['relevo/client', '@relevo/client'])
        .default('relevo/client'),
    )
    .action(commandAction(host, generateTypeScriptFromSchemas));
  withSource(
    add('import <url>', "copy a registry that has Confluent's API, with its ids; can be repeated"),
  )
    .option(
      '--subject <pattern>',
      "only this subject, or all like 'shop.*'; may be repeated",
      collectRepeatedNameOption,
    )
    .option('--exclude <pattern>', 'not these subjects; may be repeated', collectRepeatedNameOption)
    .option(
      '--skip-unsupported',
      'go on without the contexts and settings that Relevo does not have',
    )
    .option('--dry-run', 'only look for clashes, and count')
    .action(commandAction(host, importSchemaRegistry));
  schema.commands.forEach(withClusterConnectionOptions);
  return schema;
}

const withFiles = (command: Command): Command =>
  command
    .argument(
      '<file...>',
      '.avsc, .proto, .json, or a module that exports typed topics; a module is run',
    )
    .option(
      '--subject <subject>',
      "default: TOPIC-value, or the file's name if it is like orders-value.avsc",
    )
    .option('--topic <topic>', 'the topic of a schema file')
    .option('--type <type>', 'avro, protobuf or json (default: by the extension)', (text) =>
      parseChoice(text, SCHEMA_TYPES),
    )
    .option(
      '--reference <name=subject>',
      'an import or named type, and its subject or subject@version; may be repeated',
      collectRepeatedNameOption,
    )
    .option('--records', "also read the topic's records with the new schema")
    .option('--existing', 'do not let a new subject pass, as a mistyped topic would')
    .option('--strict', 'do not let warnings pass');

const withSource = (command: Command): Command =>
  command
    .option('--source-user <name>', 'log in to the source as this user, or with this API key')
    .option(
      '--source-password-file <file>',
      'its password (RELEVO_SOURCE_PASSWORD; default: ask on a terminal)',
    )
    .addOption(
      new Option('--source-token-file <file>', 'log in with this bearer token').conflicts(
        'sourceUser',
      ),
    )
    .option('--source-ca <file>', 'trust the CAs in this PEM file')
    .option('--source-cert <file>', 'log in with this certificate')
    .option('--source-key <file>', 'its private key, if that has a file of its own');

const settingValue = (text: string): string =>
  text
    .toUpperCase()
    .replaceAll('-', '_')
    .replace(/^INHERIT$/, '');

async function list(
  { connect, out }: CommandContext,
  prefix: string | undefined,
  { deleted = false }: { readonly deleted?: boolean },
): Promise<void> {
  const subjects = await (await connect()).admin.schemas.list({ prefix: prefix ?? '', deleted });
  const rows = subjects.map(({ subject, type, versions, settings: own }) => [
    ...[subject, type, versions.at(-1)?.id, own?.compatibility, own?.mode],
    versions
      .map(
        (each) =>
          `${each.version}${each.deleted ? ' (deleted)' : ''}${each.unchecked ? ' (unchecked)' : ''}`,
      )
      .join(', '),
  ]);
  out.result({ subjects }, () =>
    subjects.length === 0
      ? 'no subjects found; add one with: relevo schema register FILE --topic TOPIC'
      : formatTable(
          ['subject', 'type', 'latest id', 'compatibility', 'mode', 'versions'],
          rows,
          out.style,
        ),
  );
}

async function show(
  { connect, out }: CommandContext,
  subject: string | undefined,
  version: number | undefined,
  { id = '' }: { readonly id?: string },
): Promise<void> {
  if ((subject === undefined) === (id === '')) throw usageError('name either a subject or an --id');
  const name = unqualifiedSubject(id);
  let query: SchemaQuery = {
    ...(/^\d+$/.test(name) ? { id: Number(name) } : { guid: name }),
    preferredSubject: schemaContextOfSubject(id),
  };
  if (subject !== undefined)
    query = { subject, ...(version !== undefined && { version, deleted: true }) };
  const found = await (await connect()).admin.schemas.get(query);
  out.verbatimResult(found, () => {
    out.note(
      `${found.subject} version ${found.version}: ${found.type}, id ${found.id}, GUID ${found.guid}`,
      ...found.references.map((each) => `reference: ${each.name}=${each.subject}@${each.version}`),
      ...(['metadata', 'ruleSet', 'unchecked'] as const)
        .filter((name) => found[name] !== '')
        .map((name) => `${name}: ${found[name]}`),
    );
    return found.type === 'PROTOBUF' || found.unchecked
      ? found.text.trimEnd()
      : indented(found.text);
  });
}

/** Indents JSON. Text with numbers that would lose precision as doubles is returned unchanged. */
function indented(json: string): string {
  const value: unknown = JSON.parse(json);
  return JSON.stringify(value) === exactJsonText(parseExactJson(json, Infinity))
    ? JSON.stringify(value, null, 2)
    : json;
}

async function remove(
  { connect, out }: CommandContext,
  subject: string,
  version: number | undefined,
  { permanent = false }: { readonly permanent?: boolean },
): Promise<void> {
  const { schemas } = (await connect()).admin;
  const versions = await schemas.delete({ subject, version: version ?? 0, permanent });
  out.result(
    { subject, versions, permanent },
    (shown) =>
      `${permanent ? 'erased' : 'soft-deleted'} ${version === undefined ? 'all versions' : `version ${version}`} of ${shown.subject}`,
  );
}

async function settings(
  { connect, out }: CommandContext,
  named: string | undefined,
  options: Partial<Record<(typeof SETTINGS)[number], string>> & { readonly force?: boolean },
): Promise<void> {
  const { schemas } = (await connect()).admin;
  const subject = named ?? '';
  const { compatibility, mode, normalize, force = false } = options;
  const now = SETTINGS.some((name) => name in options)
    ? await schemas.alter({ subject, compatibility, mode, normalize, force })
    : await schemas.settings(subject);
  const rows = SETTINGS.map((name) => [
    name,
    now[name],
    now.own.includes(name) ? 'set' : 'default',
  ]);
  out.result({ subject, ...now }, () =>
    formatTable(['setting', 'value', 'source'], rows, out.style),
  );
}

async function violations({ connect, out }: CommandContext, topic: string): Promise<void> {
  const found = await (await connect()).admin.schemas.violations(topic);
  const rows = found.violations.map((each) => [
    ...[each.user, each.clientId, each.host, each.protocol].map((text) => text || null),
    ...[each.records, isoTime(each.lastMs), each.lastMessage],
  ]);
  out.result(found, () =>
    rows.length === 0
      ? 'no violations; brokers count them from their start, where value.schema.validation is count or refuse'
      : formatTable(
          ['user', 'client', 'host', 'protocol', 'records', 'last', 'why'],
          rows,
          out.style,
        ),
  );
  checkNoAnswerMissing(missingBrokerAnswers(found.missingBrokers));
}
