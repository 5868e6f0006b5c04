/** Record batches in which any field can be wrong. They are written here, so they do not depend on the code under test. */
import { crc32c } from '@relevo/runtime/crc32c';

export const HEADER_BYTES = 61;
/** The time of the first record, unless a case says otherwise. */
export const SOME_TIME = 1_700_000_000_000;

/** Position and size. */
export const HEADER = {
  baseOffset: [0, 8],
  length: [8, 4],
  leaderEpoch: [12, 4],
  magic: [16, 1],
  attributes: [21, 2],
  lastOffsetDelta: [23, 4],
  baseTimestamp: [27, 8],
  maxTimestamp: [35, 8],
  producerId: [43, 8],
  producerEpoch: [51, 2],
  baseSequence: [53, 4],
  count: [57, 4],
} as const;
export type Header = Partial<Record<keyof typeof HEADER, number | bigint>>;

export interface RecordFields {
  readonly key?: string | null;
  readonly value?: string | null;
  readonly headers?: readonly (readonly [string | Uint8Array | null, string | null])[];
  readonly timestamp?: number | bigint;
  readonly offsetDelta?: number;
  readonly attributes?: number;
}

const THREE: readonly RecordFields[] = [0, 1, 2].map((n) => ({ timestamp: SOME_TIME + 10 * n }));

/** `encode` compresses or damages the records. */
export function batch(
  header: Header = {},
  records: readonly RecordFields[] = THREE,
  encode: (records: Buffer) => Uint8Array = (plain) => plain,
): Buffer {
  const times = records.map(({ timestamp = SOME_TIME }) => BigInt(timestamp));
  const [baseTimestamp = -1n] = times;
  const body = encode(
    Buffer.concat(records.map((each, n) => record(each, n, (times[n] ?? 0n) - baseTimestamp))),
  );
  const bytes = Buffer.concat([Buffer.alloc(HEADER_BYTES), body]);
  const fields: Header = {
    length: bytes.length - 12,
    leaderEpoch: -1,
    magic: 2,
    lastOffsetDelta: records.length - 1,
    count: records.length,
    baseTimestamp,
    maxTimestamp: times.reduce((a, b) => (a > b ? a : b), baseTimestamp),
    producerId: -1,
    producerEpoch: -1,
    baseSequence: -1,
    ...header,
  };
  for (const [name, [at, size]] of Object.entries(HEADER)) {
    const value = fields[name as keyof Header] ?? 0;
    if (size === 8) bytes.writeBigInt64BE(BigInt(value), at);
    else bytes.writeIntBE(Number(value), at, size);
  }
  bytes.writeUInt32BE(crcOf(bytes), 17);
  return bytes;
}

export const crcOf = (bytes: Buffer): number => crc32c(bytes.subarray(21)) >>> 0;

function record(fields: RecordFields, index: number, timestampDelta: bigint): Buffer {
  const {
    key = 'key',
    value = 'value',
    headers = [],
    offsetDelta = index,
    attributes = 0,
  } = fields;
  const body = Buffer.concat([
    ...[
      Buffer.of(attributes),
      varint(timestampDelta),
      varint(offsetDelta),
      sized(key),
      sized(value),
    ],
    ...[varint(headers.length), ...headers.flat().map(sized)],
  ]);
  return sized(body);
}

function sized(content: string | Uint8Array | null): Buffer {
  if (content === null) return varint(-1);
  const bytes = Buffer.from(content);
  return Buffer.concat([varint(bytes.length), bytes]);
}

function varint(value: number | bigint): Buffer {
  const signed = BigInt.asIntN(64, BigInt(value));
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, (signed << 1n) ^ (signed >> 63n));
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return Buffer.of(...bytes, Number(rest));
}
