/**
 * Converts keys and values to bytes and back. The serializers determine the types of a producer or consumer.
 * By default producers accept strings and bytes, and consumers return Buffers.
 */
import { Buffer } from 'node:buffer';
import { RelevoError } from '@relevo/client-connection/errors';
import { bigintAsJsonNumber, readJson, writeJson } from './json.ts';

export interface Serializer<In, Out = In> {
  /** Strings are written as UTF-8. Null stays null; as a value it is a tombstone. */
  serialize(data: In): Uint8Array | string | null;
  /** `bytes` is a view into the batch's memory: copy what you keep for long. */
  deserialize(bytes: Buffer | null): Out;
}

/** Accepts strings and bytes, returns bytes. The default. */
export const bytes: Serializer<Uint8Array | string | null | undefined, Buffer | null> = {
  serialize: (data) => data ?? null,
  deserialize: (data) => data,
};

/** UTF-8 strings. */
export const string: Serializer<string | null | undefined, string | null> = {
  serialize: (data) => data ?? null,
  deserialize: (data) => data?.toString('utf8') ?? null,
};

/**
 * Any JSON value. What JSON or JavaScript would change, such as NaN, a Map or the id 9007199254740993,
 * fails with SERIALIZATION_FAILED. The type is not checked when reading.
 */
export const json = <Value>(): Serializer<Value | null | undefined, Value | null> => jsonOf(false);

/** Like `json`, but an integer beyond ±(2⁵³ - 1) is read as a `bigint`, and a `bigint` is written as a number. */
export const bigintJson = <Value>(): Serializer<Value | null | undefined, Value | null> =>
  jsonOf(true);

function jsonOf<Value>(bigints: boolean): Serializer<Value | null | undefined, Value | null> {
  const convert = bigints ? bigintAsJsonNumber : undefined;
  return {
    serialize: (data) => (data === null || data === undefined ? null : writeJson(data, convert)),
    // The caller's type parameter says what was written; it cannot be checked here.
    deserialize: (data) => data && (readJson(data, bigints) as Value),
  };
}

const INT32_MIN = -(2 ** 31);
const INT32_MAX = 2 ** 31 - 1;

/** A 32-bit integer, big-endian, as Kafka's IntegerSerializer writes it. */
export const int32: Serializer<number | null | undefined, number | null> = {
  serialize: (data) => {
    if (data === null || data === undefined) return null;
    if (!Number.isInteger(data) || data < INT32_MIN || data > INT32_MAX) {
      throw new RelevoError('SERIALIZATION_FAILED', `${data} is not a 32-bit integer`);
    }
    const buffer = Buffer.allocUnsafe(4);
    buffer.writeInt32BE(data);
    return buffer;
  },
  deserialize: (data) => (data === null ? null : sized(data, 4, 'a 32-bit integer').readInt32BE()),
};

/** A 64-bit integer, big-endian, as Kafka's LongSerializer writes it. */
export const int64: Serializer<bigint | number | null | undefined, bigint | null> = {
  serialize: (data) => {
    if (data === null || data === undefined) return null;
    if (typeof data === 'number' && !Number.isSafeInteger(data)) {
      throw new RelevoError('SERIALIZATION_FAILED', `${data} is not a safe integer; use a bigint`);
    }
    const buffer = Buffer.allocUnsafe(8);
    const value = BigInt(data);
    if (BigInt.asIntN(64, value) !== value) {
      throw new RelevoError('SERIALIZATION_FAILED', `${data} does not fit into 64 bits`);
    }
    buffer.writeBigInt64BE(value);
    return buffer;
  },
  deserialize: (data) =>
    data === null ? null : sized(data, 8, 'a 64-bit integer').readBigInt64BE(),
};

/** A 64-bit floating-point number, as Kafka's DoubleSerializer writes it. */
export const double: Serializer<number | null | undefined, number | null> = {
  serialize: (data) => {
    if (data === null || data === undefined) return null;
    const buffer = Buffer.allocUnsafe(8);
    buffer.writeDoubleBE(data);
    return buffer;
  },
  deserialize: (data) => (data === null ? null : sized(data, 8, 'a double').readDoubleBE()),
};

function sized(data: Buffer, length: number, what: string): Buffer {
  if (data.length !== length) {
    throw new RelevoError(
      'SERIALIZATION_FAILED',
      `${what} needs ${length} bytes, but there are ${data.length}`,
    );
  }
  return data;
}
