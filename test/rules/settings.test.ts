/** docs/reference/settings.md is made from the rows that declare the settings: `RELEVO_REWRITE=1` writes it. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { ApiError } from '@relevo/base/errors';
import {
  SHARE_GROUP_SETTING_DEFAULTS,
  SHARE_SETTING_DEFINITIONS,
  checkGroupSetting,
  describeGroupSettings,
} from '@relevo/controller/settings/group-config';
import { SETTINGS_WITHOUT_EFFECT } from '@relevo/controller/settings/settings-without-effect';
import {
  TOPIC_SETTING_NAMES,
  checkTopicSetting,
  describeTopicSettings,
  topicSettingDescriptionOf,
} from '@relevo/controller/settings/topic-config';
import { ConfigError, SETTING_DEFINITIONS, resolveConfig } from '@relevo/node/config/node-config';
import { formatSettingValue } from '@relevo/node/config/setting-descriptions';
import { format } from 'oxfmt';
import { expect, test } from 'vitest';

const root = resolve(import.meta.dirname, '..', '..');
const PAGE = join(root, 'docs/reference/settings.md');
const source = (path: string): string => readFileSync(join(root, 'packages', path), 'utf8');

/** The unit, its size, the least count that is shown in it, and the settings that it applies to. */
const UNITS = [
  ['days', 86_400_000, 2, /\.ms$/],
  ['h', 3_600_000, 1, /\.ms$/],
  ['GiB', 2 ** 30, 1, /bytes/],
  ['MiB', 2 ** 20, 1, /bytes|buffer/],
  ['KiB', 2 ** 10, 1, /bytes/],
] as const;
const WITHOUT_UNIT = /^index\.|\.id\.expiration\.ms$|idempotency\.retention/;

/** A default as the page shows it, for example `3600000` (1 h). */
function shown(name: string, value: string): string {
  if (!/^-?\d+$/.test(value)) return value || 'none';
  for (const [unit, size, least, names] of WITHOUT_UNIT.test(name) ? [] : UNITS) {
    const count = Number(value) / size;
    if (names.test(name) && Number.isInteger(count) && count >= least)
      return `\`${value}\` (${count} ${unit})`;
  }
  return `\`${value}\``;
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

/** The field of a topic setting. */
const fieldOf = (name: string): string =>
  name.replace(/\.(\w)/g, (_, letter: string) => letter.toUpperCase());

function brokerRows(): string[] {
  const [founder, joiner] = [MINIMAL, JOINING].map(
    (file) => new Map(Object.entries(resolveConfig({ file }))),
  );
  return Object.entries(SETTING_DEFINITIONS).map(([key, { text, defaultText, scope = '' }]) => {
    const value = (key in MINIMAL ? joiner : founder)?.get(key);
    expect(text.length, key).toBeGreaterThan(10);
    expect(defaultText ?? value, `${key} needs a default or a defaultText`).toBeDefined();
    const byDefault =
      key in MINIMAL && key in JOINING
        ? '**required**'
        : (defaultText ?? shown(key, formatSettingValue(value)));
    return row(`\`${key}\``, text, byDefault, shortened(validFor(key)), scope);
  });
}

function topicRows(): string[] {
  const ofBrokers = new Map(
    [...source('node/src/config/defaults.ts').matchAll(/(\w+): config\['([^']+)'\]/g)].map(
      ([, field = '', key = '']) => [field, key],
    ),
  );
  const values = new Map(describeTopicSettings(new Map()).map(({ name, value }) => [name, value]));
  return TOPIC_SETTING_NAMES.map((name) => {
    const meaning = topicSettingDescriptionOf(name) ?? '';
    expect(meaning.length, name).toBeGreaterThan(10);
    const stated = shown(name, values.get(name) ?? '');
    const key = ofBrokers.get(fieldOf(name));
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

function groupRows(): string[] {
  const settings = describeGroupSettings(
    { groupSettings: new Map() },
    '',
    SHARE_GROUP_SETTING_DEFAULTS,
  );
  return settings.map(({ name, value }) => {
    const text =
      Object.values(SHARE_SETTING_DEFINITIONS).find((one) => one.name === name)?.text ?? '';
    expect(text.length, name).toBeGreaterThan(10);
    const stated = shown(name, value || 'empty, for none');
    return row(`\`${name}\``, text, stated, shortened(validBy(checkGroupSetting, name)));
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

- The file may be UTF-8, or UTF-16 with a byte order mark. Given Kafka's \`server.properties\`, the broker prints the same settings as YAML and exits.
- A switch may also be \`yes\`, \`no\`, \`on\` or \`off\`. Case does not matter in switches and in words from a list.
- Paths may have \`~\`, \`$NAME\`, \`\${NAME}\` and \`%NAME%\`. A variable that is not set is refused, and so is a list of directories.
- If a relative \`log.dir\` has no data next to the file, but has some in the working directory, the broker uses that and warns. It also
  keeps using data in a directory that is really named \`~\`.

${[row('setting', 'meaning', 'default', 'valid values', 'dynamic'), row('---', '---', '---', '---', '---'), ...brokerRows()].join('\n')}

### Changing them while brokers run

Use [\`relevo config\`](../operating/operations.md#change-a-setting).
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

test('docs/reference/settings.md lists all settings', async () => {
  const { code: text } = await format(PAGE, pageText(), { singleQuote: true });
  if (process.env['RELEVO_REWRITE'] === '1') writeFileSync(PAGE, text);
  expect(readFileSync(PAGE, 'utf8'), 'RELEVO_REWRITE=1 writes it').toBe(text);
});

test('a node that joins a cluster needs only the required settings and an address', () => {
  expect(resolveConfig({ file: JOINING })['controller.quorum.voters']).toEqual([]);
  expect(readFileSync(PAGE, 'utf8')).not.toMatch(/^\| `controller\.quorum\..*\*\*required/m);
});

const withoutLayout = (text: string): string[] => text.replace(/-{3,}/g, '---').split(/\s+/);

test('the formatter has changed only the layout of the page', () => {
  expect(withoutLayout(readFileSync(PAGE, 'utf8'))).toEqual(withoutLayout(pageText()));
});
