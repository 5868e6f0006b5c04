/** Record batches: each field of the header, records, timestamps, producers, and the streams of each codec. */
import { gzipSync } from 'node:zlib';
import { compressionCodecIdOf } from '@relevo/record/compression';
import { CODEC_STREAMS } from '../../../../packages/runtime/test/codec-streams.ts';
import { answerText } from '../answer-text.ts';
import { HEADER, HEADER_BYTES, SOME_TIME, batch } from '../batch.ts';
import type { Header, RecordFields } from '../batch.ts';
import type { Scene } from '../scene.ts';
import { asked } from '../variations.ts';
import type { Case } from '../variations.ts';
import { fetchOf, newProducer, offsetAt, stored } from './records.ts';

type Settings = Readonly<Record<string, string>>;

const HOUR_MS = 3_600_000;
const GZIP = 1;
const DEFAULT_BYTES_MAX = 1_048_588;
const PLACE = [
  'name',
  'topicId',
  'index',
  'partitionIndex',
  'logStartOffset',
  'currentLeader',
  'nodeEndpoints',
];

async function produced(scene: Scene, records: Uint8Array, version = 12): Promise<string> {
  const response = await scene.ask('Produce', scene.produce(records), version);
  return answerText(scene, { api: 'Produce', version, without: PLACE }, response);
}

/** Sends the batches to a new topic, and reads it. */
const sending = (
  name: string,
  make: (scene: Scene) => readonly Uint8Array[] | Promise<readonly Uint8Array[]>,
  settings: Settings = {},
  after: (scene: Scene) => Promise<string> = stored,
): Case => ({
  api: 'Produce',
  name: `batches ${name}`,
  async run(scene) {
    await scene.ownTopic(settings);
    const texts: string[] = [];
    for (const each of await make(scene)) texts.push(await produced(scene, each));
    return [...texts, await after(scene)].join(' → ');
  },
});

/** Brokers check compressed batches with other code. */
const plainAndCompressed = (
  name: string,
  make: () => readonly [Header, (readonly RecordFields[])?],
  settings?: Settings,
  after?: (scene: Scene) => Promise<string>,
): Case[] => [
  sending(name, () => [batch(...make())], settings, after),
  sending(
    `${name}, gzip`,
    () => {
      const [header, records] = make();
      return [
        batch({ ...header, attributes: Number(header.attributes ?? 0) | GZIP }, records, gzipSync),
      ];
    },
    settings,
    after,
  ),
];

const ofHeader = Object.entries(HEADER).flatMap(([field, [, size]]) => {
  const max = 2n ** BigInt(8 * size - 1) - 1n;
  const values =
    field === 'attributes'
      ? [5, 7, 8, 16, 32, 48, 64, 128, -32_768]
      : [-max - 1n, -2, -1, 0, 1, 2, 4, max];
  return values.flatMap((value) =>
    plainAndCompressed(`header ${field}=${value}`, () => [{ [field]: value }]),
  );
});

const RECORDS: Readonly<Record<string, readonly RecordFields[]>> = {
  none: [],
  'null key and value': [{ key: null, value: null }],
  'empty key and value': [{ key: '', value: '' }],
  'headers, repeated and without values': [
    {
      headers: [
        ['a', '1'],
        ['a', null],
        ['', ''],
      ],
    },
  ],
  'a header with a null name': [{ headers: [[null, '1']] }],
  'a header name that is not UTF-8': [{ headers: [[Uint8Array.of(255), '1']] }],
  attributes: [{ attributes: 1 }],
  'offsets with a gap': [{}, { offsetDelta: 5 }],
  'offsets that repeat': [{}, { offsetDelta: 0 }],
  'offsets from 1': [{ offsetDelta: 1 }, { offsetDelta: 2 }],
  'a negative offset': [{ offsetDelta: -1 }],
};

const flipped = (bytes: Buffer, at: number): Buffer =>
  bytes.fill(bytes.readUInt8(at) ^ 1, at, at + 1);

const BYTES: Readonly<Record<string, () => Uint8Array>> = {
  none: () => new Uint8Array(0),
  'a wrong CRC': () => flipped(batch(), 17),
  'only 5': () => batch().subarray(0, 5),
  'only 20': () => batch().subarray(0, 20),
  'only the header': () => batch().subarray(0, HEADER_BYTES),
  'all but the last': () => batch().subarray(0, -1),
  'one more after the batch': () => Buffer.concat([batch(), Buffer.of(0)]),
  'one more after the records': () =>
    batch({}, undefined, (plain) => Buffer.concat([plain, Buffer.of(0)])),
  'a cut record': () => batch({}, undefined, (plain) => plain.subarray(0, -1)),
  'two batches': () => Buffer.concat([batch(), batch()]),
};

const at = (...times: readonly (number | bigint)[]): RecordFields[] =>
  times.map((timestamp) => ({ timestamp }));
const inHours = (hours: number): number => Date.now() + hours * HOUR_MS;

const TIMES: Readonly<Record<string, () => readonly [Header, (readonly RecordFields[])?]>> = {
  'in order': () => [{}],
  'out of order': () => [{}, at(SOME_TIME + 9, SOME_TIME + 20, SOME_TIME)],
  'maximum -1': () => [{ maxTimestamp: -1 }, at(inHours(0))],
  'maximum too low': () => [{ maxTimestamp: SOME_TIME + 10 }],
  'maximum too high': () => [{ maxTimestamp: SOME_TIME + 99 }],
  'maximum in the future': () => [{ maxTimestamp: inHours(5) }, at(inHours(0))],
  '-1': () => [{}, at(-1)],
  '-1 and now': () => [{}, at(-1, inHours(0))],
  '0': () => [{}, at(0)],
  '1960': () => [{}, at(Date.UTC(1960, 0))],
  'now and 1960': () => [{}, at(inHours(0), Date.UTC(1960, 0))],
  'now and 5 hours ago': () => [{}, at(inHours(0), inHours(-5))],
  'in 5 hours': () => [{}, at(inHours(5))],
  'now and in 5 hours': () => [{}, at(inHours(0), inHours(5))],
  nanoseconds: () => [{}, at(BigInt(SOME_TIME) * 1_000_000n)],
  'the largest': () => [{}, at(2n ** 63n - 1n)],
  'the smallest': () => [{}, at(-(2n ** 63n))],
  'marked as log append time': () => [{ attributes: 8 }],
};

const TIME_RULES: Readonly<Record<string, Settings>> = {
  'by default': {},
  'with log append time': { 'message.timestamp.type': 'LogAppendTime' },
  'with a limit for the past': { 'message.timestamp.before.max.ms': String(HOUR_MS) },
  'without a limit for the future': { 'message.timestamp.after.max.ms': '9223372036854775807' },
};

async function storedAndLatest(scene: Scene): Promise<string> {
  const latest = await asked(scene, 'ListOffsets', offsetAt(scene, -3), {
    without: [...PLACE, 'leaderEpoch'],
  });
  return `${await stored(scene)} → ${latest}`;
}

/** Epoch and sequence of each batch; a batch has three records. */
const SEQUENCES: Readonly<Record<string, readonly (readonly [number, number])[]>> = {
  'in order': [
    [0, 0],
    [0, 3],
  ],
  repeated: [
    [0, 0],
    [0, 3],
    [0, 0],
  ],
  'repeated after five others': [0, 3, 6, 9, 12, 15, 0].map((sequence) => [0, sequence]),
  overlapping: [
    [0, 0],
    [0, 1],
  ],
  'a gap': [
    [0, 0],
    [0, 4],
  ],
  'an unknown producer in the middle': [
    [0, 7],
    [0, 10],
  ],
  'a negative sequence': [[0, -1]],
  'a negative epoch': [[-1, 0]],
  'a new epoch': [
    [0, 0],
    [1, 0],
  ],
  'a new epoch in the middle': [
    [0, 0],
    [1, 3],
  ],
  'an old epoch': [
    [1, 0],
    [0, 3],
  ],
  'the largest epoch': [[32_767, 0]],
};

const ofSize = (size: number): Buffer => {
  const withValue = (length: number): Buffer => batch({}, [{ value: 'x'.repeat(length) }]);
  return withValue(size - 100 - (withValue(size - 100).length - size));
};

const zstdBatch = (): Buffer =>
  batch(
    { attributes: compressionCodecIdOf('zstd') },
    undefined,
    CODEC_STREAMS.find(({ type }) => type === 'zstd')?.of,
  );

export const BATCH_CASES: readonly Case[] = [
  ...ofHeader,
  ...Object.entries(RECORDS).flatMap(([name, records]) =>
    plainAndCompressed(`records: ${name}`, () => [{}, records]),
  ),
  ...plainAndCompressed('records: no key in a compacted topic', () => [{}, [{}, { key: null }]], {
    'cleanup.policy': 'compact',
  }),
  ...Object.entries(BYTES).map(([name, make]) => sending(`bytes: ${name}`, () => [make()])),
  ...Object.entries(TIME_RULES).flatMap(([rule, settings]) =>
    Object.entries(TIMES).flatMap(([name, make]) =>
      plainAndCompressed(`times ${rule}: ${name}`, make, settings, storedAndLatest),
    ),
  ),
  ...Object.entries(SEQUENCES).map(([name, steps]) =>
    sending(`sequences: ${name}`, async (scene) => {
      await newProducer(scene);
      const { producerId } = scene;
      return steps.map(([producerEpoch, baseSequence]) =>
        batch({ producerId, producerEpoch, baseSequence }),
      );
    }),
  ),
  ...[0, 1].flatMap((more) => [
    sending(`size: the default limit + ${more}`, () => [ofSize(DEFAULT_BYTES_MAX + more)]),
    sending(`size: a limit of 500 + ${more}`, () => [ofSize(500 + more)], {
      'max.message.bytes': '500',
    }),
    sending(`size: the segment + ${more}`, () => [ofSize(2 ** 20 + more)], {
      'segment.bytes': String(2 ** 20),
    }),
    sending(`size: 32 MiB + ${more}`, () => [ofSize(2 ** 25 + more)], {
      'max.message.bytes': String(2 ** 26),
    }),
  ]),
  sending('settings: min.insync.replicas above the replicas', () => [batch()], {
    'min.insync.replicas': '3',
  }),
  ...[106, 107, 108, 109].flatMap((bytes) => {
    const settings = { 'max.decompressed.message.bytes': String(bytes) };
    const records = [
      { key: null, value: 'x' },
      { key: null, value: 'x'.repeat(100) },
    ];
    return [
      sending(`settings: records of up to ${bytes} bytes`, () => [batch({}, records)], settings),
      sending(
        `settings: records of up to ${bytes} bytes, gzip`,
        () => [batch({ attributes: GZIP }, records, gzipSync)],
        settings,
      ),
    ];
  }),
  sending('settings: compression.type', () => [batch()], { 'compression.type': 'gzip' }),
  ...['', 'compact', 'delete,compact'].map((policy) =>
    sending(
      `settings: deleting records with cleanup.policy=${policy}`.trim(),
      () => [batch()],
      { 'cleanup.policy': policy },
      (scene) =>
        asked(scene, 'DeleteRecords', {
          topics: [{ name: scene.topic, partitions: [{ offset: 1 }] }],
          timeoutMs: 30_000,
        }),
    ),
  ),
  ...CODEC_STREAMS.map(({ type, name, of }) =>
    sending(`${type}: ${name}`, () => [
      batch({ attributes: compressionCodecIdOf(type) }, undefined, of),
    ]),
  ),
  sending(
    'zstd: for old clients',
    () => [zstdBatch()],
    {},
    async (scene) => {
      const fetched = answerText(
        scene,
        { api: 'Fetch', version: 9 },
        await scene.ask('Fetch', fetchOf(scene), 9),
      );
      return `${await produced(scene, zstdBatch(), 6)} → ${fetched}`;
    },
  ),
];
