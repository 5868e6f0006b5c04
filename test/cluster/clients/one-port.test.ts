/** Brokers that serve gRPC, HTTP and Kafka clients, and each other, on one port (`listener.any`). */
import { once } from 'node:events';
import { connect } from 'node:http2';
import { Relevo } from '@relevo/client';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { detectNonGrpcProtocol } from '@relevo/runtime/other-protocol';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';

let cluster: TestCluster;
beforeAll(async () => {
  const settings = { ...LONG_TIMEOUTS, 'http.api': true };
  cluster = await TestCluster.start({ onePort: true, settings });
});
afterAll(() => cluster.destroy());

test('all clients use the same address of a broker', async () => {
  const { address, httpAddress, kafkaAddress } = cluster.broker(2);
  expect([httpAddress, kafkaAddress]).toEqual([address, address]);
  const relevo = await Relevo.connect({ bootstrap: [address], logger: console });
  await relevo.admin.createTopic({ topic: 'orders', partitions: 3 });
  const receipt = await relevo.producer().send({ topic: 'orders', value: 'x'.repeat(500_000) });
  expect(receipt.syncedOn).toHaveLength(3);
  const kafka = await KafkaConnection.open(address);
  const { brokers, topics } = await kafka.call(MetadataApi, metadataRequest({ topics: null }));
  const told = brokers.map(({ host, port }) => `${host}:${port}`);
  expect(new Set(told)).toEqual(new Set(cluster.bootstrap));
  expect(topics.map(({ name }) => name)).toContain('orders');
  const metrics = await (await fetch(`http://${address}/metrics`)).text();
  expect(metrics).toContain('relevo_kafka_connections 1');
  const page = await (await fetch(`http://${address}/`)).text();
  const script = await fetch(
    new URL(String(/src="([^"]+\.js)"/.exec(page)?.[1]), `http://${address}/`),
  );
  expect([script.status, script.headers.get('content-type')]).toEqual([
    200,
    expect.stringContaining('javascript'),
  ]);
  kafka.close();
  await relevo.close();
});

test('a load balancer tells where the client has reached the broker', async () => {
  const { address } = cluster.broker(1);
  const kafka = await KafkaConnection.open(address);
  kafka.socket.write('PROXY TCP4 198.51.100.7 203.0.113.5 51234 443\r\n');
  const { brokers } = await kafka.call(MetadataApi, metadataRequest({ topics: [] }));
  const told = brokers.find(({ nodeId }) => nodeId === 1);
  expect(told).toMatchObject({ host: '203.0.113.5', port: 443 });
  kafka.close();
});

test('it stops and starts like others', async () => {
  const broker = cluster.broker(3);
  expect(await broker.stop()).toBe(0);
  broker.start();
  await cluster.ready();
});

test('the SDK does not take it for a Kafka or HTTP port', async () => {
  expect(await detectNonGrpcProtocol(cluster.broker(1).address, undefined)).toBeUndefined();
});

test.each([
  ['2@test-cluster', '2@test-cluster'],
  ['1@test-cluster', undefined],
  ['2@another', undefined],
])('broker 2 answers a call that expects %s, and confirms %s', async (expected, confirmed) => {
  const session = connect(`http://${cluster.broker(2).address}`);
  onTestFinished(() => session.destroy());
  const call = session.request({
    ':method': 'POST',
    ':path': MetadataService.getMetadata.path,
    'content-type': 'application/grpc',
    'relevo-node': expected,
  });
  call.end(Buffer.alloc(5)).resume();
  const [[headers], [trailers]] = await Promise.all([
    once(call, 'response'),
    once(call, 'trailers'),
  ]);
  expect([headers['relevo-node'], trailers['grpc-status']]).toEqual([confirmed, '0']);
});
