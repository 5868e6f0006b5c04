/** What `create`, `alter` and `verify` say about a source, and sources that are unlike today's Kafka. */
import {
  ApiVersionsApi,
  DescribeClusterApi,
  DescribeConfigsApi,
  FetchApi,
  MetadataApi,
} from '@relevo/kafka-protocol/gen/apis';
import { describeConfigsResourceResult } from '@relevo/kafka-protocol/gen/describe-configs-response';
import { afterEach, expect, test, vi } from 'vitest';
import { commit, topic } from './mirror-offsets-history.ts';
import { mirrored } from '../stages/mirrors-stage.ts';
import type { MirrorStage } from '../stages/mirrors-stage.ts';

const LONG_MAX = '9223372036854775807';
const [AFTER, BEFORE, DIFFERENCE] = ['after', 'before', 'difference'].map(
  (one) => `message.timestamp.${one}.max.ms`,
);

afterEach(() => vi.restoreAllMocks());

const report = async (stage: MirrorStage, options = {}) =>
  (
    await stage.mirrors.create('old', stage.definition(options), { validateOnly: true })
  ).warnings.join('\n');

/** Changes the source's answers to one API, so that they are those of another product. */
function rewrite({ response }, change) {
  const decode = response.decodeFrom.bind(response);
  vi.spyOn(response, 'decodeFrom').mockImplementation((...given) => change(decode(...given)));
}

/** Gives the source these built-in defaults. It does not know a setting that is undefined. */
const describeAs = (values: Record<string, string | null | undefined>) =>
  rewrite(DescribeConfigsApi, (answer) => ({
    ...answer,
    results: answer.results.map((one) => ({
      ...one,
      configs: [
        ...one.configs.filter(({ name }) => !(name in values)),
        ...Object.entries(values).flatMap(([name, value]) =>
          value === undefined
            ? []
            : { ...describeConfigsResourceResult({ name, configSource: 5 }), value },
        ),
      ],
    })),
  }));

function offerOldVersions() {
  const newest = { [FetchApi.key]: 11, [MetadataApi.key]: 7, [DescribeClusterApi.key]: -1 };
  rewrite(ApiVersionsApi, (answer) => ({
    ...answer,
    // Only Relevo has APIs with higher keys.
    apiKeys: answer.apiKeys
      .filter(({ apiKey }) => apiKey < 100)
      .map((one) => ({
        ...one,
        maxVersion: newest[one.apiKey] ?? one.maxVersion,
      })),
  }));
}

test.each([
  [
    'Redpanda',
    { 'delete.retention.ms': '-1', [AFTER]: undefined },
    { 'delete.retention.ms': LONG_MAX, [AFTER]: LONG_MAX },
  ],
  ['Kafka 3.9', { [AFTER]: LONG_MAX, [DIFFERENCE]: LONG_MAX }, { [AFTER]: LONG_MAX }],
  [
    'Kafka 3.6',
    { [AFTER]: '7', [BEFORE]: LONG_MAX, [DIFFERENCE]: '9' },
    { [AFTER]: '7', [BEFORE]: '9' },
  ],
  [
    'Kafka 3.5',
    { [AFTER]: undefined, [BEFORE]: undefined, [DIFFERENCE]: '9' },
    { [AFTER]: '9', [BEFORE]: '9' },
  ],
])('the defaults of %s keep their meaning', (_, described, expected) =>
  mirrored(async (stage) => {
    await stage.source.create('t', {});
    describeAs(described);
    await stage.create();
    const { config } = stage.target.cluster.parts(0).image().topicsByName.get('t');
    expect(Object.fromEntries(config)).toMatchObject(expected);
  }),
);

test('a source with Fetch 11 and Metadata 7 is copied, and the report says what is weaker', () =>
  mirrored(async (stage) => {
    const { source, mirrors } = stage;
    offerOldVersions();
    for (const name of ['t', 'u']) await source.create(name, {});
    await source.write('t', 0, 10);
    await source.write('u', 10, 15);
    expect((await stage.create()).warnings.join()).toMatch(/no topic ids.*diverging epoch/);
    await stage.untilCopied('t');
    await mirrors.promote('old', { execute: true, quietMs: 1 });
    for (const name of ['t', 'u']) await stage.expectEqual(name);
    expect(await mirrors.verify('old')).toMatchObject([{ difference: '' }, { difference: '' }]);
  }));

test('a misspelt exclusion and a paused topic are named, and verify misses their records', () =>
  mirrored(async (stage) => {
    const { source, mirrors } = stage;
    for (const name of ['t', 'u']) await source.create(name, {});
    const { warnings } = await stage.create({ excludedTopics: ['uu'], excludedGroups: ['gg'] });
    expect.soft(warnings.join()).toMatch(/--exclude .*: uu.*--exclude-groups .*: gg/);
    const { options } = stage.definition({ topics: ['t'] });
    expect.soft((await mirrors.alter('old', { options })).warnings.join()).toMatch(/paused.*: u/);
    await mirrors.promote('old', { topics: ['t'], execute: true, quietMs: 1 });
    for (const name of ['t', 'u']) await source.write(name, 0, 5);
    expect(await mirrors.verify('old')).toMatchObject([
      { difference: expect.stringMatching(/lacks 5 offsets from 0 on.*stranded/) },
      { difference: expect.stringMatching(/lacks 5 offsets from 0 on.*no longer selects/) },
    ]);
  }));

test('the report names what applications would lack, and the bytes of tiered topics', () =>
  mirrored(async (stage) => {
    const { source } = stage;
    const own = [
      'app.n.changelog',
      'app.streams-topology',
      'pg.connect-status',
      'cdc.connect-positions',
    ];
    for (const name of [...own, 'other.streams-topology']) await source.create(name, {});
    await source.create(topic, { 'remote.storage.enable': true });
    await source.create('typed', { 'value.schema.validation': 'refuse' });
    await source.write(topic, 0, 100);
    for (const group of ['app', 'pg.connect']) await commit(source, group, 0);
    await source.create('framed', {});
    await source.producer.send({ topic: 'framed', value: Uint8Array.of(0, 0, 0, 0, 7, 2) });
    const definition = {
      ...stage.definition({ topics: [topic, 'typed', 'framed'] }),
      registry: {},
    };
    const text = (
      await stage.mirrors.create('old', definition, { validateOnly: true })
    ).warnings.join('\n');
    expect.soft(text).toMatch(/--registry URL: framed$/m);
    expect.soft(text).toContain('--topics app.n.changelog,app.streams-topology');
    expect.soft(text).toContain('--topics pg.connect-status');
    expect.soft(text).toContain('--topics cdc.connect-positions');
    expect.soft(text).toMatch(/"typed": .*--registry/);
    expect.soft(text).toMatch(/tiered.*about 2\d(\.\d)? kB/);
    expect(text).not.toContain('other.');
    expect(await report(stage)).not.toContain('--topics');
  }));

test("Kafka's retention in hours is compared, and a value that is invalid here gets no command", () =>
  mirrored(async (stage) => {
    await stage.source.create('t', {});
    describeAs({
      'log.retention.ms': null,
      'log.retention.hours': '1000',
      'num.partitions': '$(x)',
    });
    const text = await report(stage);
    expect(text).toMatch(/^run: relevo config set '?log.retention.ms=3600000000'?$/m);
    expect(text).toMatch(/num.partitions.*cannot/);
  }));
