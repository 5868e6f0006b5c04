/** Requests of Kafka's clients at the limits of their size. */
import { SILENT_LOGGER } from '@relevo/base/ports';
import type { LogFields, Logger } from '@relevo/base/ports';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { errorsOf, valuesOf } from '../../interop/differential/messages.ts';
import { Scene } from '../../interop/differential/scene.ts';

const warnings: LogFields[] = [];
let cluster: TestCluster;
let scene: Scene;

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

beforeAll(async () => {
  const note: Logger['warn'] = (event, fields) => void warnings.push({ event, ...fields });
  // A warning that is repeated within seconds has the level debug.
  const logger: Logger = { ...SILENT_LOGGER, warn: note, debug: note, child: () => logger };
  cluster = await startCluster({ brokers: 1, logger });
  const address = cluster.kafkaBootstrap[0] ?? '';
  scene = new Scene({ address, name: 'large', topics: new Map() }, 'large');
  await scene.sharedTopic('records');
  await scene.must('FindCoordinator', { coordinatorKeys: [scene.group] });
});
afterAll(async () => {
  scene.disconnect();
  await cluster.stop();
});

test('an OffsetFetch for 100,000 partitions is answered, with each topic once', async () => {
  const { group: groupId, topic } = scene;
  const offsets = [{ name: topic, partitions: [{ partitionIndex: 1, committedOffset: 7 }] }];
  await scene.must('OffsetCommit', { groupId, topics: offsets }, { version: 9 });
  const names = [...range(9).map((at) => `other-${at}`), topic];
  const topics = names.map((name) => ({ name, partitionIndexes: range(10_000) }));
  // The version of kafka_exporter.
  const answer = (await scene.ask('OffsetFetch', { groupId, topics }, 4)) ?? {};
  expect(valuesOf(answer, 'name')).toEqual(names);
  const found = valuesOf(answer, 'committedOffset');
  expect([found.length, found.indexOf(7), found.lastIndexOf(7)]).toEqual([100_000, 90_001, 90_001]);
});

const tooMany = range(20_001);
const partitions = tooMany.map((at) => ({ partition: at, partitionIndex: at }));

test.each([
  ['OffsetFetch', 4, { groupId: 'g', topics: [{ name: 't', partitionIndexes: tooMany }] }],
  ['OffsetCommit', 9, { groupId: 'g', topics: [{ name: 't', partitions }] }],
  ['ListOffsets', 5, { topics: [{ name: 't', partitions }] }],
  ['DescribeGroups', 5, { groups: tooMany.map(String) }],
  ['DescribeTransactions', 0, { transactionalIds: range(5001).map(String) }],
])('the broker logs that it has refused %s at a limit', async (api, version, request) => {
  warnings.length = 0;
  expect(errorsOf((await scene.ask(api, request, version)) ?? {})).not.toEqual([]);
  expect(warnings).toContainEqual({
    event: 'a Kafka request was refused at a limit',
    api,
    clientId: 'test',
    peer: expect.stringContaining('127.0.0.1'),
    reason: expect.stringMatching(/in one request: at most \d+ are allowed/),
  });
});
