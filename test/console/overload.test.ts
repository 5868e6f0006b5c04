import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { FindCoordinatorApi, OffsetCommitApi } from '@relevo/kafka-protocol/gen/apis';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import {
  offsetCommitRequest,
  offsetCommitRequestPartition,
  offsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import { onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { CLI } from '../lib/paths.ts';
import { until } from '../lib/wait.ts';
import { launchBrowser, openPage, see } from './browser.ts';

test('a small broker survives a flood of groups, and the doctor and the console name the cause', async () => {
  const settings = { ...LONG_TIMEOUTS, 'http.api': true, 'default.replication.factor': 1 };
  const nodeArguments = () => ['--max-old-space-size=96'];
  const cluster = await TestCluster.start({ brokers: 1, settings, nodeArguments });
  onTestFinished(() => cluster.destroy());
  const { address, httpAddress, kafkaAddress } = cluster.broker(1);
  const relevo = await Relevo.connect({ brokers: [address] });
  await relevo.admin.createTopic({ topic: 't', partitions: 1 });
  await relevo.close();

  const topics = [
    offsetCommitRequestTopic({ name: 't', partitions: [offsetCommitRequestPartition({})] }),
  ];
  let groups = 0;
  const flood = async (connection: KafkaConnection) => {
    connection.clientId = '<b>careless</b>';
    await connection.call(FindCoordinatorApi, findCoordinatorRequest({ key: 'g' }), 3);
    const commit = () =>
      connection.call(OffsetCommitApi, offsetCommitRequest({ groupId: `g${groups++}`, topics }), 8);
    while (groups < 10_000_000) await Promise.all(Array.from({ length: 30 }, commit));
  };
  const connections = await Promise.all(
    Array.from({ length: 150 }, () => KafkaConnection.open(kafkaAddress)),
  );
  onTestFinished(() => connections.forEach((connection) => connection.close()));
  // The floods end with an error when their connections close.
  void Promise.allSettled(connections.map(flood));

  const causes = [
    /Kafka OffsetCommit \(\d+\/s\) from client "<b>careless<\/b>"/,
    /budget for committed offsets \(24.0 MiB\) is 10\d % full/,
  ];
  await until(
    'the doctor to name both causes',
    async () => {
      const { stdout } = await promisify(execFile)(process.execPath, [
        CLI,
        'doctor',
        '-b',
        address,
      ]).catch((failed) => failed);
      return causes.every((cause) => cause.test(stdout));
    },
    { deadlineMs: 120_000, everyMs: 2_000 },
  );
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const { page } = await openPage(browser, { baseURL: `http://${httpAddress}` });
  await page.goto('/');
  for (const cause of causes) await see(page, cause);
}, 240_000);
