/** A broker takes the streams that Kafka 4.3 takes, and stores them so that every client can read them. */
import { Relevo } from '@relevo/client';
import { FetchApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { openRecordCursor } from '@relevo/record/records';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { createIoPorts } from '@relevo/runtime/ports';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { sentBatch } from '../../../packages/replicas/test/partitions/sent-batches.ts';
import { CODEC_STREAMS } from '../../../packages/runtime/test/codec-streams.ts';
import type { CodecStream } from '../../../packages/runtime/test/codec-streams.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { consumeRaw, produceRaw } from '../../lib/raw-records.ts';
import { until } from '../../lib/wait.ts';

const REFUSED_BY_KAFKA: Readonly<Record<string, readonly string[]>> = {
  gzip: [
    'zeros between members',
    'a wrong checksum',
    'a wrong size',
    'no trailer',
    'zlib’s format',
    'no bytes',
  ],
  snappy: ['raw with trailing bytes', 'xerial with trailing bytes', 'xerial cut short', 'no bytes'],
  lz4: [
    'an empty stored block in the middle',
    'linked blocks',
    'one linked block',
    'an unknown block size',
    'a wrong header checksum',
    'a wrong block checksum',
    'a dictionary',
    'a reserved flag',
    'version 2',
    'two frames',
    'a skippable first frame',
    'no end mark',
    'no content checksum after all',
    'no bytes',
  ],
  zstd: [
    'a wrong content size',
    'a content size of 1 TiB',
    'a window of 256 MiB',
    'a window of 2 GiB',
    'a dictionary',
    'a reserved flag',
    'a wrong checksum',
    'no checksum after all',
    'no last block',
    'trailing bytes',
    'no bytes',
  ],
};
/** Java does not check these, but the data may be damaged. */
const ALSO_REFUSED = [
  'gzip: a reserved flag',
  'lz4: a wrong content checksum',
  'lz4: a wrong content size',
];

let cluster: TestCluster;
let relevo: Relevo;
let kafka: string;

const batchOf = ({ type, of }: CodecStream): Buffer =>
  sentBatch({ timestamps: [1000, 1002, 1001], compression: [type, of] });

beforeAll(async () => {
  cluster = await startCluster({ brokers: 1 });
  kafka = cluster.kafkaBootstrap[0] ?? '';
  relevo = await Relevo.connect({ brokers: [...cluster.bootstrap] });
  for (const topic of ['streams', 'huge']) {
    await relevo.admin.createTopic({ topic, partitions: 1, config: { 'retention.ms': '-1' } });
    const first = sentBatch({ timestamps: [0] });
    await until(
      'it has a leader',
      async () => (await produceRaw(kafka, { topic }, first)) === 'NONE',
    );
  }
});

afterAll(async () => {
  await relevo.close();
  await cluster.stop();
});

async function storedAt(fetchOffset: number): Promise<Uint8Array> {
  const connection = await KafkaConnection.open(kafka);
  const partitions = [fetchPartition({ fetchOffset, partitionMaxBytes: 1 })];
  const request = fetchRequest({ topics: [fetchTopic({ topic: 'streams', partitions })] });
  const { responses } = await connection.call(FetchApi, request, 12);
  connection.close();
  return responses[0]?.partitions[0]?.records ?? new Uint8Array(0);
}

let offset = 1;

test.each(CODEC_STREAMS)('$type: $name', async (stream) => {
  const { type, name } = stream;
  const code = await produceRaw(kafka, { topic: 'streams' }, batchOf(stream));
  const at = offset;
  if (code === 'NONE') offset += 3;
  if (
    REFUSED_BY_KAFKA[type]?.includes(name) === true ||
    ALSO_REFUSED.includes(`${type}: ${name}`)
  ) {
    expect(code).toMatch(
      name.includes('linked') ? 'INVALID_RECORD' : /CORRUPT_MESSAGE|INVALID_RECORD/,
    );
    return;
  }
  expect(code).toBe('NONE');
  const onProblem = (problem: string): never => expect.unreachable(problem);
  const cursor = await openRecordCursor(await storedAt(at), 0, compressionCodecs, 1000, {
    onProblem,
  });
  const found: string[] = [];
  while (cursor.next())
    found.push(`${cursor.timestamp} ${Buffer.from(cursor.value ?? []).toString()}`);
  expect(found).toEqual(['1000 v0', '1002 v1', '1001 v2']);
});

test('linked LZ4 blocks that are already stored can be read', async () => {
  const linked = CODEC_STREAMS.filter(({ name }) => name.includes('linked')).map(batchOf);
  const cursors = await Promise.all(
    linked.map((batch) => openRecordCursor(batch, 0, compressionCodecs, 1000)),
  );
  expect(cursors.map((cursor) => cursor.next() && cursor.timestamp)).toEqual([1000, 1000]);
});

test('a batch that is decoded in several parts gives each record once', async () => {
  const builder = new BatchBuilder();
  for (let index = 1; index <= 200; index++)
    builder.append(null, Buffer.alloc(100_000, index), NO_HEADERS, 0);
  const records = await compressionCodecs.compress('zstd', builder.records());
  const batch = builder.build({ compressed: { type: 'zstd', records } }, crc32c);
  expect(await produceRaw(kafka, { topic: 'huge' }, batch)).toBe('NONE');
  const found: number[] = [];
  const { transport } = createIoPorts({ logger: { level: 'silent' } });
  await consumeRaw(transport, { address: cluster.bootstrap[0] ?? '', topic: 'huge' }, ({ value }) =>
    found.push(value?.at(-1) ?? -1),
  );
  expect(found.slice(1)).toEqual(Array.from({ length: 200 }, (_, index) => index + 1));
});
