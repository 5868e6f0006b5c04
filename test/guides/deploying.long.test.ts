/** The settings in deploy/README.md. Its commands for Docker are run in test/faults/containers. */
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { expect } from 'vitest';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { freePorts } from '../lib/ports.ts';
import { WAIT, followGuide } from './reader.ts';
import { Terminal } from './terminal.ts';

followGuide('deploy/README.md', async (reader) => {
  const [inside, outside, kafkaInside, kafkaOutside] = await freePorts(4);
  for (const host of ['0.0.0.0', 'broker-1']) reader.replace(host, '127.0.0.1');
  reader.replace(9093, inside);
  reader.replace(9092, kafkaInside);
  // Nothing forwards a port here, so the broker listens on those that it advertises.
  for (const port of [19091, 19093]) reader.replace(port, outside);
  for (const port of [29091, 29092]) reader.replace(port, kafkaOutside);

  await reader.toTheEnd();
  const settings = [
    'cluster.id: shop\nnode.id: 1\nlog.dir: data\nlistener.http: none',
    `controller.quorum.voters: 1@127.0.0.1:${inside}`,
    ...['listener.grpc', 'dns.cache.ms', 'cluster.secret.file'].map((name) => reader.take(name)),
  ];
  reader.write('relevo.yaml', settings.join('\n'));
  const broker = new Terminal('relevo broker --config relevo.yaml', reader.home, reader.env);
  await expect.poll(() => broker.stdout + broker.stderr, WAIT).toContain('broker unfenced');

  for (const [host, grpc, port] of [
    ['127.0.0.1', inside, kafkaInside],
    ['localhost', outside, kafkaOutside],
  ]) {
    expect(await reader.own(`relevo cluster status -b 127.0.0.1:${grpc}`)).toContain(
      `${host}:${grpc}`,
    );
    const kafka = await KafkaConnection.open(`127.0.0.1:${port}`);
    const { brokers } = await kafka.call(MetadataApi, metadataRequest({}));
    kafka.close();
    expect(brokers).toMatchObject([{ host, port }]);
  }
  expect(broker.stdout + broker.stderr).not.toContain('set cluster.secret.file');
});
