/** Batches above 8 MiB. The largest ones are in `largest-records.long.test.ts`, released versions in `rolling-upgrade.long.test.ts`. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { Relevo } from '@relevo/client';
import { FetchService, fetchPartition, fetchRequest } from '@relevo/rpc/gen/client/fetch';
import type { FetchResponse } from '@relevo/rpc/gen/client/fetch';
import { createIoPorts } from '@relevo/runtime/ports';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';

const topic = 'large';
const value = Buffer.alloc(17 * 1024 * 1024, 'large');

async function start(settings = {}): Promise<{ relevo: Relevo; address: string }> {
  const cluster = await startCluster({
    brokers: 1,
    settings: { 'message.max.bytes': 2 ** 31 - 1, ...settings },
  });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close().then(() => cluster.stop()));
  await relevo.admin.createTopic({ topic, partitions: 1 });
  return { relevo, address: cluster.bootstrap[0] ?? '' };
}

test('reach the SDK, and a caller that cannot receive them gets an error', async () => {
  const { relevo, address } = await start();
  await relevo.producer({ maxRecordBytes: BATCH_BYTES_MAX }).send({ topic, value });
  const records = relevo.consumer({ topics: [topic], from: 'earliest' })[Symbol.asyncIterator]();
  expect((await records.next()).value?.value?.equals(value)).toBe(true);

  const { topicId } = await relevo.admin.describeTopic(topic);
  const channel = createIoPorts({ logger: { level: 'silent' } }).transport.dial(address);
  const partitions = [fetchPartition({ topicId, leaderEpoch: -1 })];
  const response = await new Promise<FetchResponse>((onMessage, onEnd) => {
    channel.open(FetchService.stream, { onMessage, onEnd }).send(fetchRequest({ partitions }));
  });
  channel.close();
  expect(response.partitions[0]?.error).toBe(ERROR_CODE_TABLE.MESSAGE_TOO_LARGE.number);
  expect(response.partitions[0]?.message).toMatch(/upgrade the SDK.*start at offset 1$/);
});
