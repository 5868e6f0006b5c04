/** The brokers have swapped their addresses, and the client's DNS lags. Relays stand for their names. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { pipeline } from 'node:stream';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { CONFLUENT_KAFKA, CONFLUENT_KAFKA_PACKAGE } from './clients.ts';
import { fromPypi, required } from './install.ts';

test('librdkafka writes, reads and commits after stale DNS has led it to the wrong brokers', async () => {
  const [python, ...program] = required(
    CONFLUENT_KAFKA.name,
    fromPypi('confluent-round-trip.py', CONFLUENT_KAFKA_PACKAGE),
  );
  const names: string[] = [];
  for (const id of [1, 2, 3]) {
    let staleLookups = 4;
    const relay = createServer((socket) => {
      const { kafkaAddress } = cluster.broker(staleLookups-- > 0 ? (id % 3) + 1 : id);
      const [host, port] = kafkaAddress.split(':');
      pipeline(socket, connect(Number(port), host), socket, () => socket.destroy());
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void relay.close());
    names[id] = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
  }
  const cluster = await TestCluster.start({
    settings: LONG_TIMEOUTS,
    settingsOf: (id) => ({ 'advertised.kafka': names[id] }),
  });
  onTestFinished(() => cluster.destroy());
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic: 'orders', partitions: 6 });
  await relevo.close();

  const args = [...program, cluster.kafka, 'orders'];
  const { stdout } = await promisify(execFile)(python, args, { timeout: 90_000 });
  expect(stdout.trim()).toBe('0 1 2 3 4 5');
});
