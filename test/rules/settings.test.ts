/**
 * docs/settings.md lists all settings of brokers and topics. It is made from their declarations, and so are the texts
 * that clients of the Kafka protocol get: `RELEVO_REWRITE=1` writes both.
 */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { ApiError } from '@relevo/base/errors';
import {
  SHARE_DEFAULTS,
  checkGroupSetting,
  describeGroupSettings,
} from '@relevo/controller/group-config';
import { SETTINGS_WITHOUT_EFFECT } from '@relevo/controller/settings-without-effect';
import {
  TOPIC_SETTING_NAMES,
  checkTopicSetting,
  describeTopicSettings,
} from '@relevo/controller/topic-config';
import { CHANGEABLE } from '@relevo/node/config/changeable';
import { CONFIG_KEYS, ConfigError, resolveConfig } from '@relevo/node/config/node-config';
import { format } from 'oxfmt';
import { expect, test } from 'vitest';

const root = resolve(import.meta.dirname, '..', '..');
const PAGE = join(root, 'docs/settings.md');
const MEANINGS = join(root, 'packages/node/src/config/setting-meanings.ts');
const source = (path: string): string => readFileSync(join(root, 'packages', path), 'utf8');

interface Documented {
  readonly meaning: string;
  /** As written in the comment. */
  readonly byDefault: string;
}

/** The comments of the fields of an interface. */
function commentsIn(text: string): ReadonlyMap<string, Documented> {
  const found = new Map<string, Documented>();
  const fields = /\/\*\*((?:(?!\*\/)[^])*)\*\/\s+readonly '?([\w.]+)'?\??:/g;
  for (const [, comment = '', name = ''] of text.matchAll(fields)) {
    const flat = comment
      .replace(/\n\s+\*/g, ' ')
      .replace(/\s+/g, ' ')
      .trim();
    const [, meaning = '', byDefault = ''] =
      /^(.*?) ?(?:Default: (.*)|No default)\.$/.exec(flat) ?? [];
    found.set(name, { meaning, byDefault });
  }
  return found;
}

const UNITS: Readonly<Record<string, number>> = {
  days: 86_400_000,
  h: 3_600_000,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
};

/** `value` with its text in the comment, which must be equal: 3600000 (1 h). */
function numberText(name: string, value: number, stated: string): string {
  const [, digits = '', unit] = /^(-?[\d,]+)(?: (\w+))?$/.exec(stated) ?? [];
  const meant = Number(digits.replaceAll(',', '')) * (UNITS[unit ?? ''] ?? 1);
  expect([name, meant]).toEqual([name, value]);
  return unit === undefined ? `\`${value}\`` : `\`${value}\` (${stated})`;
}

const MINIMAL = {
  'cluster.id': 'test',
  'node.id': 1,
  'log.dir': 'data',
  'controller.quorum.voters': '1@127.0.0.1:9093',
};

/** A node that joins a cluster needs no voters. */
const JOINING = {
  'cluster.id': 'test',
  'node.id': 4,
  'log.dir': 'data',
  'controller.quorum.bootstrap.servers': '127.0.0.1:9093',
};

/** Their defaults depend on other settings, or are described in words. */
const IN_WORDS = new Set(['inter.broker.listener.name', 'cluster.auth.required']);

/** What the error for a wrong value says is valid. */
function validFor(key: string): string {
  for (const wrong of ['!!', [{}]]) {
    try {
      resolveConfig({ file: { ...MINIMAL, [key]: wrong } });
    } catch (error) {
      if (!(error instanceof ConfigError)) throw error;
      const said = /\): (?:each \w+ )?must be (.*)/.exec(error.message)?.[1];
      if (said !== undefined) return said;
    }
  }
  throw new Error(`no value of ${key} is refused with a text that says what is valid`);
}

function validBy(check: typeof checkTopicSetting, name: string): string {
  try {
    check(name, '!!');
  } catch (error) {
    if (error instanceof ApiError) return /: set it to (.*)/.exec(error.message)?.[1] ?? '';
    throw error;
  }
  return '';
}

const shortened = (valid: string): string =>
  asMarkdown(valid)
    .replace('a whole number from ', '')
    .replace(String(Number.MIN_SAFE_INTEGER), '1 - 2^53')
    .replace(String(Number.MAX_SAFE_INTEGER), '2^53 - 1')
    .replace(String(2 ** 31 - 1), '2^31 - 1')
    .replace(/, for example (1@)?127\.0\.0\.1:\d+/, '')
    .replace(/^the path of a /, 'a ')
    .replace(': put it in quotes', '');

/** Error messages are plain text, so a word that Markdown would read as markup becomes code. */
const asMarkdown = (text: string): string => text.replace(/\S*[*_$<\\](?:\S*[^\s,])?/g, '`$&`');

const row = (...cells: readonly string[]): string =>
  `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;

const brokerComments = (): ReadonlyMap<string, Documented> =>
  commentsIn(
    readdirSync(join(root, 'packages/node/src/config'))
      .filter((name) => name.endsWith('-config.ts'))
      .map((name) => source(`node/src/config/${name}`))
      .join('\n'),
  );
const topicComments = (): ReadonlyMap<string, Documented> =>
  commentsIn(source('controller/src/topic-config.ts'));

/** The field of a topic setting. */
const fieldOf = (name: string): string =>
  name.replace(/\.(\w)/g, (_, letter: string) => letter.toUpperCase());

function brokerRows(): string[] {
  const comments = brokerComments();
  const config: Readonly<Record<string, unknown>> = { ...resolveConfig({ file: MINIMAL }) };
  return CONFIG_KEYS.map((key) => {
    const { meaning = '', byDefault = '' } = comments.get(key) ?? {};
    expect([key, meaning.length > 10]).toEqual([key, true]);
    const value = config[key];
    const isRequired = key in MINIMAL && key in JOINING;
    const isPlain = typeof value === 'boolean' || (typeof value === 'string' && value !== '');
    if (isPlain && !isRequired && !IN_WORDS.has(key)) {
      expect([key, byDefault]).toEqual([key, String(value)]);
    }
    const stated =
      typeof value === 'number' && !isRequired ? numberText(key, value, byDefault) : byDefault;
    expect([key, stated !== '']).toEqual([key, !isRequired]);
    return row(
      `\`${key}\``,
      meaning,
      isRequired ? '**required**' : stated,
      shortened(validFor(key)),
      CHANGEABLE.get(key) ?? '',
    );
  });
}

function topicRows(): string[] {
  const comments = topicComments();
  const ofBrokers = new Map(
    [...source('node/src/config/defaults.ts').matchAll(/(\w+): config\['([^']+)'\]/g)].map(
      ([, field = '', key = '']) => [field, key],
    ),
  );
  const values = new Map(describeTopicSettings(new Map()).map(({ name, value }) => [name, value]));
  return TOPIC_SETTING_NAMES.map((name) => {
    const field = fieldOf(name);
    const { meaning = '', byDefault = '' } = comments.get(field) ?? {};
    expect([name, meaning.length > 10]).toEqual([name, true]);
    const value = values.get(name) || 'none';
    const isNumber = /^-?\d+$/.test(value);
    if (!isNumber) expect([name, byDefault]).toEqual([name, value]);
    const stated = isNumber ? numberText(name, Number(value), byDefault) : value;
    const key = ofBrokers.get(field);
    const ofBroker = key === undefined ? '' : `\`${key}\``;
    return row(
      `\`${name}\``,
      meaning,
      stated,
      ofBroker,
      shortened(validBy(checkTopicSetting, name)),
    );
  });
}

/** The comment of each setting starts with its name. */
function groupRows(): string[] {
  const comments = [...commentsIn(source('controller/src/group-config.ts')).values()];
  const settings = describeGroupSettings({ groupSettings: new Map() }, '', SHARE_DEFAULTS);
  return settings.map(({ name, value }) => {
    const start = `\`${name}\`: `;
    const { meaning = '', byDefault = '' } =
      comments.find((one) => one.meaning.startsWith(start)) ?? {};
    expect([name, meaning.length > 10]).toEqual([name, true]);
    const sentence = meaning.slice(start.length).replace(/^./, (letter) => letter.toUpperCase());
    const stated = /^\d+$/.test(value) ? numberText(name, Number(value), byDefault) : byDefault;
    return row(`\`${name}\``, sentence, stated, shortened(validBy(checkGroupSetting, name)));
  });
}

function rowsWithoutEffect(): string[] {
  const byReason = new Map<string, string[]>();
  for (const [name, { why, byDefault }] of SETTINGS_WITHOUT_EFFECT) {
    byReason.set(why, [...(byReason.get(why) ?? []), `\`${name}=${byDefault}\``]);
  }
  return [...byReason].map(([why, settings]) => row(settings.join(', '), why));
}

const pageText = (): string => `# Settings

Names ending in \`.ms\` are durations in milliseconds, and names with \`bytes\` are sizes in bytes. 

## How to write values

The configuration file, the environment, \`--set\` and the \`--config\` of \`relevo topic\` and \`relevo queue\` take these forms. So does
\`relevo config\`. For topics and groups, Kafka's protocol and the SDK take plain numbers, as Kafka does.

| kind | forms | refused as ambiguous |
| --- | --- | --- |
| number | \`60000\`, \`60_000\`, \`604,800,000\`, \`8.64e+07\` | \`60.000\`, \`60,000\` |
| duration | \`500ms\`, \`90s\`, \`1h30m\`, \`1.5h\`, \`7d\`, \`1w\`, \`7 days\`, \`PT2H\` | \`1M\` (minute or month) |
| size | \`64kB\`, \`1GB\` (powers of 1000); \`64KiB\`, \`1Gi\` (powers of 1024) | \`1G\`, \`512m\` |

## Brokers and controllers

Settings come from the YAML file of \`relevo broker --config FILE\`, from environment variables (\`cluster.id\` is \`RELEVO_CLUSTER_ID\`), and
from \`--set KEY=VALUE\`. Later ones override earlier ones. The last column says whether a setting can also
[change while brokers run](#changing-them-while-brokers-run): \`cluster\` for all brokers, \`broker\` also for one. The others need a restart.

- The file may be UTF-8 or UTF-16. Given Kafka's \`server.properties\`, the broker prints the same settings as YAML and exits.
- A switch may also be \`yes\`, \`no\`, \`on\` or \`off\`. Case does not matter in switches and in words from a list.
- Paths may have \`~\`, \`$NAME\`, \`\${NAME}\` and \`%NAME%\`. A variable that is not set is refused, and so is a list of directories.
- If a relative \`log.dir\` has no data next to the file, but has some in the working directory, the broker uses that and warns. It also
  keeps using data in a directory that is really named \`~\`.

${[row('setting', 'meaning', 'default', 'valid values', 'dynamic'), row('---', '---', '---', '---', '---'), ...brokerRows()].join('\n')}

### Changing them while brokers run

Use [\`relevo config\`](operations.md#change-a-setting).
The first source that has a value counts: \`broker\`, \`cluster\`, \`file\` (with the environment and \`--set\`), \`default\`. The first two are in
the cluster's metadata, so they outlast restarts. The values of a broker are deleted when it is removed from the cluster.

- A change is checked before it is stored, and is made as a whole or not at all. \`--dry-run\` only checks it.
- Rules across settings are checked against the file of the active controller. A node that cannot use a stored value logs a warning
  and ignores it; \`relevo config get --broker ID\` says why.
- Defaults of topics also apply to the existing topics without a value of their own. **A shorter retention deletes records.**
- Lower limits apply to new connections, calls and members.
- Values that would put the cluster out of service are refused here, though not in a file: \`max.calls\` and \`max.calls.per.connection\`
  below 10, a \`log.retention.ms\` of 0, \`num.partitions\` above 10,000, and a \`default.replication.factor\` above the number of brokers.
- \`relevo config\` and the SDK also refuse \`max.connections\` below 10, \`message.max.bytes\` below 100, and a \`log.retention.bytes\` of 0.
  Kafka's protocol accepts these, as Kafka does, within the valid values above.
- A value in a file that equals the default is shown as \`default\`.
- The SDK has \`admin.describeBrokerSettings\` and \`admin.alterBrokerSettings\`. \`kafka-configs\` works with \`--entity-type brokers\`
  and \`broker-loggers\`. The only logger, \`root\`, is \`log.level\`; unlike in Kafka, its level outlasts a restart, and unknown settings
  are refused.

## Topics

Set them with \`relevo topic create --config NAME=VALUE\`, or change them at any time with \`relevo topic alter --config NAME=VALUE\`. A topic
without the setting uses the value of the broker setting in the fourth column.

${[row('setting', 'meaning', 'default', 'default set by', 'valid values'), row('---', '---', '---', '---', '---'), ...topicRows()].join('\n')}

### Without an effect

Programs for Kafka may also set these for topics. They are accepted, stored and shown, but change nothing.

${[row('settings and their defaults', 'why'), row('---', '---'), ...rowsWithoutEffect()].join('\n')}

## Share groups

A share group (a queue) can have these settings before it exists. Changes apply to running members. The broker settings
\`group.share.…\` change some of the defaults.

${[row('setting', 'meaning', 'default', 'valid'), row('---', '---', '---', '---'), ...groupRows()].join('\n')}
`;

function meaningsText(): string {
  const record = (entries: readonly (readonly [string, string | undefined])[]): string =>
    JSON.stringify(Object.fromEntries(entries));
  const ofBrokers = brokerComments();
  const ofTopics = topicComments();
  return `/** Generated by test/rules/settings.test.ts from the comments of the settings, for clients that ask what a setting means. */
export const BROKER_SETTING_MEANINGS: Readonly<Record<string, string>> = ${record(
    CONFIG_KEYS.map((key) => [key, ofBrokers.get(key)?.meaning]),
  )};
export const TOPIC_SETTING_MEANINGS: Readonly<Record<string, string>> = ${record(
    TOPIC_SETTING_NAMES.map((name) => [name, ofTopics.get(fieldOf(name))?.meaning]),
  )};
`;
}

test.each([
  ['docs/settings.md lists all settings', PAGE, pageText],
  ['clients of the Kafka protocol get the same meanings', MEANINGS, meaningsText],
] as const)('%s', async (_, path, made) => {
  const { code: text } = await format(path, made(), { singleQuote: true });
  if (process.env['RELEVO_REWRITE'] === '1') writeFileSync(path, text);
  expect(readFileSync(path, 'utf8'), 'RELEVO_REWRITE=1 writes it').toBe(text);
});

test('a node that joins a cluster needs only the required settings and an address', () => {
  expect(resolveConfig({ file: JOINING })['controller.quorum.voters']).toEqual([]);
  expect(readFileSync(PAGE, 'utf8')).not.toMatch(/^\| `controller\.quorum\..*\*\*required/m);
});

const withoutLayout = (text: string): string[] => text.replace(/-{3,}/g, '---').split(/\s+/);

test('the formatter has changed only the layout of the page', () => {
  expect(withoutLayout(readFileSync(PAGE, 'utf8'))).toEqual(withoutLayout(pageText()));
});
