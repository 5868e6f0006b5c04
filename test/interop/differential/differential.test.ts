/** Relevo answers as Kafka does, except where docs/reference/kafka-differences.md says otherwise. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describeTopicSettings } from '@relevo/controller/settings/topic-config';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ALL_CASES, CASES } from './cases/all.ts';
import { GROUPS } from './cases/groups.ts';
import { FROZEN_CASES } from './cases/frozen.ts';
import { VALUES } from './cases/settings.ts';
import { SHORT_SURVEY } from './cases/survey.ts';
import { compare, compareSurvey } from './comparison.ts';
import { DIFFERENCES, SECURED_DIFFERENCES, SURVEY_DIFFERENCES } from './differences.ts';
import { shapeOf, valuesOf } from './messages.ts';
import { codesIn, notRetrying } from '../../lib/client-reactions.ts';
import { readRecorded } from './recorded.ts';
import { answersOf } from './run.ts';
import { Scene } from './scene.ts';

const PAGE = join(import.meta.dirname, '../../../docs/reference/kafka-differences.md');
const recorded = readRecorded();
let cluster: TestCluster;
let address = '';

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1 });
  address = cluster.kafkaBootstrap[0] ?? '';
});
afterAll(() => cluster.stop());

test('each case has a recorded answer of Kafka', () => {
  expect([...recorded.keys()].toSorted()).toEqual(ALL_CASES.map(({ name }) => name).toSorted());
});

test('each API that the broker announces has cases', async () => {
  const scene = new Scene({ address, name: 'apis', topics: new Map() }, 'apis');
  const announced = valuesOf(await scene.must('ApiVersions', {}, { version: 0 }), 'apiKey');
  await scene.end();
  const covered = ALL_CASES.map(({ api }) => shapeOf(api, 'Request').schema.apiKey);
  expect(new Set(covered)).toEqual(new Set(announced));
});

test('each topic setting has cases', () => {
  const names = describeTopicSettings(new Map()).map(({ name }) => name);
  expect(names.filter((name) => !(name in VALUES))).toEqual([]);
});

test('the documented differences are those that the test allows', () => {
  const section = /^## Answers that differ$(.*?)^## /ms.exec(readFileSync(PAGE, 'utf8'))?.[1] ?? '';
  const rows = [...section.matchAll(/^\| (.*?) +\|/gm)].slice(2).map(([, first]) => first);
  expect(new Set(rows)).toEqual(
    new Set([...DIFFERENCES, ...SECURED_DIFFERENCES, ...SURVEY_DIFFERENCES].map(({ row }) => row)),
  );
});

test('Relevo answers as Kafka does, or the difference is documented', async () => {
  // Other cases delete topics. That brings the periodic clean-up of groups forward, which could remove
  // an empty group between two requests of a case. So the cases of groups come first.
  const ofGroups = CASES.filter(({ api }) => GROUPS.some((base) => base.api === api));
  const others = CASES.filter((each) => !ofGroups.includes(each));
  const answers = [...(await answersOf(address, ofGroups)), ...(await answersOf(address, others))];
  const used = compare(new Map(answers), DIFFERENCES);
  expect(DIFFERENCES.filter((rule) => !used.has(rule))).toEqual([]);
}, 300_000);

test('the survey has each API that describes or lists', () => {
  const surveyed = new Set(SHORT_SURVEY.flatMap(({ cases }) => cases).map(({ api }) => api));
  const apis = new Set(ALL_CASES.map(({ api }) => api).filter((api) => /Describe|List/.test(api)));
  expect([...apis].filter((api) => !surveyed.has(api))).toEqual([]);
});

test('a tool that asks about everything gets the answers of Kafka', async () => {
  await compareSurvey(SHORT_SURVEY);
});

test.each([
  [
    'batches sequences: repeated after five others',
    'OUT_OF_ORDER_SEQUENCE_NUMBER',
    'DUPLICATE_SEQUENCE_NUMBER',
    'franz-go loses',
  ],
  ['batches bytes: only 5', 'INVALID_RECORD', 'UNKNOWN_PRODUCER_ID', 'Java repeats'],
  [
    'Fetch v4 topics.topic=empty',
    'UNKNOWN_TOPIC_OR_PARTITION',
    'UNKNOWN_TOPIC_ID',
    'KafkaJS stops',
  ],
])('no rule excuses a code that harms a client: %s', (name, ofKafka, other, harm) => {
  const answers = new Map([[name, recorded.get(name)?.replace(ofKafka, other) ?? '']]);
  expect(() => compare(answers, [{ row: 'Anything', cases: /./, when: () => true }])).toThrow(harm);
});

test('clients retry what a frozen topic refuses, and succeed after the thaw', async () => {
  for (const [name, answer] of await answersOf(address, FROZEN_CASES)) {
    const [api = '', version] = name.split(' ');
    const [frozen, thawed] = answer.split(' → ').map(codesIn);
    // These two retry no code in common here, but KafkaJS sends old versions, and franz-go new ones.
    const notSending = version === 'v0' || version === 'v1' ? 'franz-go' : 'KafkaJS';
    // ruby-kafka retries no commit: it joins again, or fails its transaction.
    const ruby = api.endsWith('OffsetCommit') ? ['ruby-kafka'] : [];
    const expected = [...(api === 'TxnOffsetCommit' ? [notSending] : []), ...ruby];
    expect.soft(notRetrying(api, frozen?.[0]), `${name}: ${answer}`).toEqual(expected);
    expect.soft(thawed, `${name}: ${answer}`).toEqual([]);
  }
});
