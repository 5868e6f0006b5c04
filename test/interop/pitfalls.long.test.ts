/** Situations in which tools have tripped over other brokers and HTTP gateways. Each test names its report. */
import { once } from 'node:events';
import { statfsSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Relevo } from '@relevo/client';
import {
  CreateTopicsApi,
  DescribeConfigsApi,
  DescribeLogDirsApi,
  ListOffsetsApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  creatableTopic,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import {
  describeConfigsRequest,
  describeConfigsResource,
} from '@relevo/kafka-protocol/gen/describe-configs-request';
import { describeLogDirsRequest } from '@relevo/kafka-protocol/gen/describe-log-dirs-request';
import {
  listOffsetsPartition,
  listOffsetsRequest,
} from '@relevo/kafka-protocol/gen/list-offsets-request';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { API, clientOf, readAll } from '../lib/http.ts';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { fromNpm, required } from './install.ts';

const WAIT = { timeout: 10_000 };
const ORIGIN = 'https://shop.example';

const [installedAt] = required('event-stream-tools', {
  ...fromNpm('', 'compression@1.8.2', 'event-source-polyfill@1.0.31'),
  command: (folder) => [folder],
});
const load = createRequire(join(installedAt, 'index.js'));
let cluster: TestCluster, relevo: Relevo, kafka: KafkaConnection, api: ReturnType<typeof clientOf>;
let count = 0;

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 1,
    onePort: true,
    settings: {
      ...LONG_TIMEOUTS,
      ...API,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
      'http.allowed.origins': ORIGIN,
    },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  kafka = await KafkaConnection.open(cluster.kafka);
  api = clientOf(cluster);
});

afterAll(async () => {
  kafka?.close();
  await relevo?.close();
  await cluster?.destroy();
});

async function newTopic(config: Record<string, string> = {}): Promise<string> {
  const name = `logs-${++count}`;
  const configs = Object.entries(config).map(([key, value]) => ({ name: key, value }));
  const topics = [creatableTopic({ name, numPartitions: 1, replicationFactor: 1, configs })];
  const answer = await kafka.call(CreateTopicsApi, createTopicsRequest({ topics }));
  expect(answer.topics).toMatchObject([{ errorCode: 0 }]);
  return name;
}

describe("Kafka's tools", () => {
  const [TOPIC, BROKER] = [2, 4];
  const SET_FOR_TOPIC = 1;

  async function settingsOf(resourceType: number, resourceName: string) {
    const resources = [describeConfigsResource({ resourceType, resourceName })];
    const { results } = await kafka.call(DescribeConfigsApi, describeConfigsRequest({ resources }));
    return results[0].configs;
  }

  /** One batch whose timestamps are not in order. `at` asks ListOffsets for an offset and its time. */
  async function unordered() {
    const topic = await newTopic({ 'retention.ms': '-1' });
    const records = [10, 40, 20, 50, 30].map((timestamp) => ({ value: 'v', timestamp }));
    await api.ok(`POST /v1/topics/${topic}/records`, { records });
    const at = async (timestamp: number): Promise<number[]> => {
      const partitions = [listOffsetsPartition({ timestamp })];
      const asked = listOffsetsRequest({ replicaId: -1, topics: [{ name: topic, partitions }] });
      const [found] = (await kafka.call(ListOffsetsApi, asked)).topics[0].partitions;
      expect(found.errorCode).toBe(0);
      return [found.offset, found.timestamp];
    };
    return { topic, at };
  }

  // https://github.com/redpanda-data/redpanda/issues/7717
  test("a topic shows exactly the settings that it was given, so Terraform's plan stays empty", async () => {
    const given = {
      'cleanup.policy': 'delete',
      'max.compaction.lag.ms': '9223372036854775807',
      'min.cleanable.dirty.ratio': '0.5',
      'retention.bytes': '-1',
      'segment.ms': '604800000',
    };
    for (const config of [{}, given, { 'cleanup.policy': 'delete,compact' }]) {
      const own = (await settingsOf(TOPIC, await newTopic(config))).filter(
        ({ configSource }) => configSource === SET_FOR_TOPIC,
      );
      expect(Object.fromEntries(own.map(({ name, value }) => [name, value]))).toEqual(config);
    }
  });

  // https://github.com/redpanda-data/redpanda/issues/11346
  test.each(['message.max.bytes', 'num.partitions', 'default.replication.factor'])(
    "a broker tells its %s under Kafka's name",
    async (wanted) => {
      const found = (await settingsOf(BROKER, '1')).find(({ name }) => name === wanted);
      expect(Number(found?.value)).toBeGreaterThan(0);
    },
  );

  // https://github.com/redpanda-data/redpanda/issues/18279
  test('a console can show how full a disk is', async () => {
    const asked = describeLogDirsRequest({ topics: null });
    const [{ totalBytes, usableBytes }] = (await kafka.call(DescribeLogDirsApi, asked)).results;
    const { blocks, bsize } = statfsSync(cluster.directory);
    expect(usableBytes).toBeGreaterThan(0);
    expect(totalBytes).toBeGreaterThan(usableBytes);
    expect(totalBytes).toBeLessThanOrEqual(blocks * bsize);
  });

  // https://github.com/redpanda-data/redpanda/issues/6604
  test('a time finds its record inside a batch', async () => {
    const { at } = await unordered();
    expect([await at(10), await at(11), await at(41)]).toEqual([
      [0, 10],
      [1, 40],
      [3, 50],
    ]);
  });

  // https://github.com/redpanda-data/redpanda/issues/17829
  test('a monitor finds the record with the latest timestamp', async () => {
    const MAX_TIMESTAMP = -3;
    expect(await (await unordered()).at(MAX_TIMESTAMP)).toEqual([3, 50]);
  });

  // https://github.com/redpanda-data/redpanda/issues/4308
  test('a time finds no record that was deleted, and no offset without a time', async () => {
    const { topic, at } = await unordered();
    await api.ok(`DELETE /v1/topics/${topic}/records`);
    expect(await at(10)).toEqual([-1, -1]);
  });
});

describe('HTTP', () => {
  const write = (topic: string, value: string) =>
    api.ok(`POST /v1/topics/${topic}/records`, { records: [{ value }] });

  /** A proxy in front of the broker, as in the development servers of web applications. */
  async function startProxy(middleware = (_, __, next: () => void) => next()) {
    const server = createServer((asked, response) =>
      middleware(asked, response, () => {
        const url = `http://${cluster.broker(1).httpAddress}${asked.url}`;
        const passed = request(url, { headers: asked.headers }, (answer) =>
          answer.pipe(response.writeHead(Number(answer.statusCode), answer.headers)),
        );
        passed.on('error', () => response.destroy()).end();
        response.once('close', () => passed.destroy());
      }),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => server.close().closeAllConnections());
    return server;
  }

  /** Collects the values that the polyfill of EventSource gets through a proxy. */
  function follow(proxy: ReturnType<typeof createServer>, topic: string): unknown[] {
    const { EventSourcePolyfill } = load('event-source-polyfill');
    const { port } = proxy.address() as AddressInfo;
    const url = `http://127.0.0.1:${port}/v1/topics/${topic}/events?from=earliest`;
    const source = new EventSourcePolyfill(url);
    onTestFinished(() => source.close());
    const values: unknown[] = [];
    source.addEventListener('message', ({ data }) => values.push(JSON.parse(data).value));
    return values;
  }

  // https://github.com/nestjs/nest/issues/5762
  test("events pass Express's compression at once", async () => {
    const topic = await newTopic();
    const values = follow(await startProxy(load('compression')()), topic);
    await write(topic, 'first');
    await expect.poll(() => values, WAIT).toEqual(['first']);
  });

  // https://github.com/Yaffle/EventSource/pull/162
  test('the polyfill of EventSource resumes, although it sends its last id in the URL', async () => {
    const topic = await newTopic();
    const proxy = await startProxy();
    const values = follow(proxy, topic);
    await write(topic, 'first');
    await expect.poll(() => values, WAIT).toEqual(['first']);
    proxy.closeAllConnections();
    await write(topic, 'second');
    await expect.poll(() => values, WAIT).toEqual(['first', 'second']);
  });

  // https://github.com/dunglas/mercure/issues/535
  test('a page of another origin may send the headers of a reconnect', async () => {
    const wanted = ['authorization', 'cache-control', 'last-event-id'];
    const { status, headers } = await api.send('OPTIONS /v1/topics/logs/events', undefined, {
      origin: ORIGIN,
      'access-control-request-method': 'GET',
      'access-control-request-headers': wanted.join(),
    });
    expect([status, headers['access-control-allow-origin']]).toEqual([204, ORIGIN]);
    expect(headers['access-control-allow-headers']?.split(', ')).toEqual(
      expect.arrayContaining(wanted),
    );
  });

  // https://github.com/expressjs/express/issues/5678
  test("Java's HttpClient is answered, although it offers an upgrade to HTTP/2", async () => {
    const topic = await newTopic();
    const offer = {
      connection: 'Upgrade, HTTP2-Settings',
      upgrade: 'h2c',
      'http2-settings': 'AAEAAEAAAAIAAAABAAMAAABkAAQBAAAAAAUAAEAA',
    };
    await api.ok(`POST /v1/topics/${topic}/records`, { records: [{ value: 'a' }] }, offer);
    expect(await readAll(api, topic)).toMatchObject([{ value: 'a' }]);
  });

  // https://github.com/confluentinc/kafka-rest/issues/829
  test('a compressed body in chunks is read, with a charset in its type', async () => {
    const topic = await newTopic();
    await api.ok(`POST /v1/topics/${topic}/records`, gzipSync('{"value":"Zoë"}\r\n{"value":2}'), {
      'content-type': 'application/x-ndjson; charset=UTF-8',
      'content-encoding': 'gzip',
      'transfer-encoding': 'chunked',
    });
    expect(await readAll(api, topic)).toMatchObject([{ value: 'Zoë' }, { value: 2 }]);
  });

  // https://github.com/OpenCTI-Platform/opencti/issues/17648
  test("an idle connection is promised for longer than a load balancer's 60 seconds", async () => {
    const { headers } = await api.send('GET /v1/topics', undefined, { connection: 'keep-alive' });
    const seconds = Number(/timeout=(\d+)/.exec(String(headers['keep-alive']))?.[1]);
    expect(seconds).toBeGreaterThan(60);
  });
});
