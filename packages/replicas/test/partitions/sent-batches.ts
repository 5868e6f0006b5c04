/** Batches as any producer may send them, with timestamps that `BatchBuilder` would never write. */
import { crc32c } from '@relevo/record/crc32c';
import { writeCrc } from '@relevo/record/batch-header';
import { compressionCodecIdOf } from '@relevo/record/compression';
import type { CompressionType } from '@relevo/record/compression';

export interface SentBatch {
  /** One record for each, with the key `k0`, `k1` … and the value `v0`, `v1` … */
  readonly timestamps: readonly (number | bigint)[];
  /** Default: the first timestamp. */
  readonly base?: number | bigint;
  /** Default: the latest timestamp. */
  readonly max?: number | bigint;
  /** Sets the bit that only brokers should set. */
  readonly isLogAppendTime?: boolean;
  readonly compression?: readonly [CompressionType, (records: Buffer) => Uint8Array];
  readonly producer?: { readonly id: number; readonly epoch: number; readonly sequence: number };
}

export function sentBatch(sent: SentBatch): Buffer {
  const timestamps = sent.timestamps.map(BigInt);
  const base = BigInt(sent.base ?? timestamps[0] ?? -1);
  const records = Buffer.concat(timestamps.map((time, index) => recordOf(index, time - base)));
  const [type, compress] = sent.compression ?? ['none', (): Buffer => records];
  const batch = Buffer.concat([Buffer.alloc(61), compress(records)]);
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt32BE(-1, 12);
  batch.writeInt8(2, 16);
  batch.writeInt16BE(compressionCodecIdOf(type) | (sent.isLogAppendTime === true ? 8 : 0), 21);
  batch.writeInt32BE(timestamps.length - 1, 23);
  batch.writeBigInt64BE(base, 27);
  batch.writeBigInt64BE(BigInt(sent.max ?? timestamps.reduce((a, b) => (a > b ? a : b))), 35);
  batch.writeBigInt64BE(BigInt(sent.producer?.id ?? -1), 43);
  batch.writeInt16BE(sent.producer?.epoch ?? -1, 51);
  batch.writeInt32BE(sent.producer?.sequence ?? -1, 53);
  batch.writeInt32BE(timestamps.length, 57);
  writeCrc(batch, 0, batch.length, crc32c);
  return batch;
}

function recordOf(index: number, delta: bigint): Buffer {
  const field = (text: string): number[] => [...zigzag(BigInt(text.length)), ...Buffer.from(text)];
  const fields = [...field(`k${index}`), ...field(`v${index}`), 0];
  const body = [0, ...zigzag(delta), ...zigzag(BigInt(index)), ...fields];
  return Buffer.from([...zigzag(BigInt(body.length)), ...body]);
}

function zigzag(value: bigint): number[] {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, (value << 1n) ^ (value >> 63n));
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return [...bytes, Number(rest)];
}
