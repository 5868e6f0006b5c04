/** Generates docs/reference/sdk-options.md from the SDK's types and their comments. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { format } from 'oxfmt';
import { SymbolFlags } from 'typescript/sync';
import type { Checker, Project, Symbol as TypeSymbol } from 'typescript/sync';
import { expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { inUsersProject } from './compiler.ts';

const PAGE = join(ROOT, 'docs/reference/sdk-options.md');
const ENTRY = join(ROOT, 'options.mts');
const HEAD = `<!-- Generated: RELEVO_REWRITE=1 npx vitest run test/rules/sdk-options.test.ts -->

# SDK options

The options of [\`relevo/client\`](../../packages/client/README.md). Those in bold are required. An unknown or invalid option fails with INVALID_ARGUMENT.`;

const SECTIONS: readonly (readonly [title: string, where: string, ...types: string[]])[] = [
  ['Client', '`Relevo.connect(options)`', 'RelevoOptions'],
  ['Closing', '`relevo.close(options)`', 'CloseOptions'],
  ['Health', '`relevo.health(options)`', 'HealthOptions'],
  ['Producer', '`relevo.producer(options)`', 'ProducerOptions'],
  ['Record', '`producer.send(record)`', 'ProducerRecord'],
  ['Transaction', '`producer.transaction(work, options)`', 'TransactionOptions'],
  ['Consumer', '`relevo.consumer(options)` without `group`', 'ConsumerOptions'],
  ['Group', '`relevo.consumer(options)` with `group`', 'GroupConsumerOptions'],
  [
    'Handlers',
    '`run(options)` of a group, with one of the two handlers. Queues and processors [take the same](../programming/groups.md#handlers)',
    'RecordRunOptions',
    'BatchRunOptions',
  ],
  ['Retries', '`retry` of `run`', 'RetryOptions'],
  [
    'Queue',
    '`relevo.queue(options)`, which stores [some options](../programming/queues.md#settings) for all workers',
    'QueueOptions',
  ],
  [
    'Job handlers',
    '`queue.run(options)`, which also takes a serializer as [`result`](../programming/queues.md#progress-and-results)',
    'JobRunOptions',
  ],
  ['Releasing a job', '`job.release(options)`', 'ReleaseOptions'],
  ['Processor', '`relevo.processor(options)`', 'ProcessorSetup'],
  ['Processor handlers', '`processor.run(options)`', 'ProcessorRunOptions'],
  ['Admin', 'every call of `relevo.admin`', 'AdminCallOptions'],
  ['Topic', '`relevo.admin.createTopic(options)`', 'NewTopic'],
  [
    'Topic definition',
    '[`defineTopic(name, options)`](../programming/schemas/typed-topics.md)',
    'TopicOptions',
  ],
];

test('docs/reference/sdk-options.md says what the types say', async () => {
  const made = inUsersProject(new Map([[ENTRY, "export * from 'relevo/client';"]]), pageText);
  expect(made.match(/.*\|  \|$/gm), 'options without a comment').toBeNull();
  const { code: text } = await format(PAGE, made, { singleQuote: true });
  if (process.env['RELEVO_REWRITE'] === '1') writeFileSync(PAGE, text);
  expect(readFileSync(PAGE, 'utf8'), 'RELEVO_REWRITE=1 writes it').toBe(text);
});

function pageText({ program, checker }: Project): string {
  const exported = checker.getExportsOfModule(
    checker.getSymbolAtLocation(program.getSourceFile(ENTRY)),
  );
  const optionsIn = (type: string): readonly TypeSymbol[] => {
    const symbol = checker.getAliasedSymbol(exported.find(({ name }) => name === type));
    const isInherited = ({ declarations: [{ path }] }: TypeSymbol): number =>
      Number(path !== symbol.declarations[0].path);
    return checker
      .getPropertiesOfType(checker.getDeclaredTypeOfSymbol(symbol))
      .toSorted(
        (a, b) =>
          isInherited(a) - isInherited(b) ||
          Number(isOptional(a)) - Number(isOptional(b)) ||
          a.declarations[0].index - b.declarations[0].index,
      );
  };
  // An inherited option is explained once, in the first section that has it.
  const homes = new Map<string, string>();
  const sections = SECTIONS.map(([title, where, ...types]) => {
    const rows = ['| option | type | meaning |', '| - | - | - |'];
    const inherited = new Map<string, string[]>();
    for (const option of types.flatMap(optionsIn)) {
      const [{ path, index }] = option.declarations;
      const home = homes.get(`${path}:${index}`);
      if (home === undefined) {
        homes.set(`${path}:${index}`, title);
        rows.push(...rowsFor(checker, option));
      } else if (home !== title)
        inherited.set(home, [...(inherited.get(home) ?? []), label(option)]);
    }
    const others = [...inherited].map(
      ([home, names]) => ` As under [${home}](#${home.toLowerCase()}): ${names.join(', ')}.`,
    );
    return `## ${title}\n\nFor ${where}.${others.join('')}\n\n${rows.join('\n')}`;
  });
  return [HEAD, ...sections].join('\n\n');
}

const isOptional = ({ flags }: TypeSymbol): boolean => (flags & SymbolFlags.Optional) !== 0;
const label = (option: TypeSymbol): string =>
  isOptional(option) ? `\`${option.name}\`` : `**\`${option.name}\`**`;

function rowsFor(checker: Checker, option: TypeSymbol): string[] {
  const type = checker.getNonNullableType(checker.getTypeOfSymbol(option));
  const members = type.isUnionType() ? type.getTypes() : [];
  const written = members.some((member) => member.isStringLiteralType())
    ? members.map((member) => checker.typeToString(member).replace(/.*=>.*/, '($&)')).join(' | ')
    : option.declarations[0]
        .resolve()
        .getText()
        .replace(/^[^:]*: |;$/g, '');
  if (written === 'never') return [];
  const short = written
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/readonly | \| undefined$|(?<!Pick)<[\w, ]*>|;(?= \})/g, '')
    .replace(/^Pick<\w+, (.*)>$/, (_, names) => `{ ${names.match(/\w+/g).join(', ')} }`)
    .replaceAll('"', "'");
  const meaning = checker.getDocumentationCommentOfSymbol(option).replaceAll(/\s+/g, ' ');
  // The manual shows one form.
  if (meaning.startsWith('The older name')) return [];
  const cells = [label(option), `\`${short}\``, meaning];
  return [`| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`];
}
