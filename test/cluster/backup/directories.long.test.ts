/** A broker process gets an older copy of its directory, under a client that is logged in. */
import { cpSync, rmSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { storeDirectory } from '../../lib/store-directory.ts';

test('a paused consumer stops, although the restored broker repeats its leader epoch', async () => {
  const cluster = await TestCluster.start({
    brokers: 1,
    listeners: ['SASL_PLAINTEXT'],
    settings: {
      ...LONG_TIMEOUTS,
      'default.replication.factor': 1,
      'acl.mode': 'off',
      'listener.security.protocol.map': 'default:PLAINTEXT,http:PLAINTEXT',
      'sasl.enabled.mechanisms': 'SCRAM-SHA-256',
    },
    settingsOf: (id, at) => ({
      'listener.grpc': `${at(id)},SASL_PLAINTEXT://${at(id, 'SASL_PLAINTEXT')}`,
    }),
  });
  onTestFinished(() => cluster.destroy());
  const connect = async (options = {}) => {
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap, ...options });
    onTestFinished(() => relevo.close());
    return relevo;
  };
  const broker = cluster.broker(1);
  const startAndWrite = async (values: string[]) => {
    broker.start();
    await cluster.ready();
    const producer = (await connect()).producer();
    for (const value of values) await producer.send({ topic: 't', value });
  };
  const sasl = {
    mechanism: 'scram-sha-256',
    username: 'anna',
    password: 'a password of some length',
  };
  const { admin } = await connect();
  await admin.createTopic({ topic: 't', partitions: 1 });
  await admin.security.setPassword({ user: sasl.username, password: sasl.password });
  await broker.stop();
  const copy = storeDirectory();
  cpSync(broker.directory, copy, { recursive: true });
  await startAndWrite(['lost']);
  const relevo = await connect({ brokers: [cluster.addressOf(1, 'SASL_PLAINTEXT')], sasl });
  const consumer = relevo.consumer({ topics: ['t'], from: 'earliest' });
  const records = consumer[Symbol.asyncIterator]();
  expect(String((await records.next()).value.value)).toBe('lost');

  consumer.pause();
  await broker.stop();
  rmSync(broker.directory, { recursive: true });
  cpSync(copy, broker.directory, { recursive: true });
  await startAndWrite(['first', 'second']);
  consumer.resume();
  await expect(records.next()).rejects.toThrow('a broker has forgotten one of its starts');
});
