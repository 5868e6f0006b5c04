/**
 * BSON as relaxed Extended JSON, except that 64-bit integers keep `$numberLong` and doubles keep a fraction. It reads the
 * bytes, because the driver's objects reorder fields named like numbers, split `$ref` at a dot, and lose distant dates.
 *
 *     document = size:int32 (type:byte name:cstring value)* 0
 */
import type { Buffer } from 'node:buffer';
import type { MongoDriver } from './connection.ts';

const YEAR_10000_MS = 253_402_300_800_000n;

export class BsonReader {
  readonly #mongodb: MongoDriver;
  readonly #bytes: Buffer;
  #at = 0;

  constructor(mongodb: MongoDriver, bytes: Buffer) {
    this.#mongodb = mongodb;
    this.#bytes = bytes;
  }

  /** Reads one BSON document, and returns it as JSON text, along with the JSON text of its `_id`. */
  document(isArray = false): { json: string; id: string } {
    const items: string[] = [];
    let id = 'null';
    this.#skip(4);
    for (let type; (type = this.#bytes.readUInt8(this.#skip(1))) !== 0;) {
      const name = this.#cstring();
      const value = this.#value(type);
      if (name === '"_id"') id = value;
      items.push(isArray ? value : `${name}:${value}`);
    }
    return { json: isArray ? `[${items.join()}]` : `{${items.join()}}`, id };
  }

  #value(type: number): string {
    const bytes = this.#bytes;
    switch (type) {
      case 0x01:
        return doubleToJson(bytes.readDoubleLE(this.#skip(8)));
      case 0x02:
        return this.#string();
      case 0x03:
        return this.document().json;
      case 0x04:
        return this.document(true).json;
      case 0x05:
        return this.#binary();
      case 0x06:
        return '{"$undefined":true}';
      case 0x07:
        return `{"$oid":"${this.#take(12).toString('hex')}"}`;
      case 0x08:
        return String(bytes[this.#skip(1)] !== 0);
      case 0x09:
        return dateOf(bytes.readBigInt64LE(this.#skip(8)));
      case 0x0a:
        return 'null';
      case 0x0b:
        return `{"$regularExpression":{"pattern":${this.#cstring()},"options":${this.#cstring()}}}`;
      case 0x0c:
        return `{"$dbPointer":{"$ref":${this.#string()},"$id":${this.#value(0x07)}}}`;
      case 0x0d:
        return `{"$code":${this.#string()}}`;
      case 0x0e:
        return `{"$symbol":${this.#string()}}`;
      case 0x0f:
        this.#skip(4);
        return `{"$code":${this.#string()},"$scope":${this.document().json}}`;
      case 0x10:
        return String(bytes.readInt32LE(this.#skip(4)));
      case 0x11: {
        const at = this.#skip(8);
        return `{"$timestamp":{"t":${bytes.readUInt32LE(at + 4)},"i":${bytes.readUInt32LE(at)}}}`;
      }
      case 0x12:
        return `{"$numberLong":"${bytes.readBigInt64LE(this.#skip(8))}"}`;
      case 0x13:
        return `{"$numberDecimal":"${new this.#mongodb.Decimal128(this.#take(16)).toString()}"}`;
      case 0x7f:
        return '{"$maxKey":1}';
      case 0xff:
        return '{"$minKey":1}';
      default:
        throw new Error(`a document has the unknown BSON type ${type}`);
    }
  }

  #binary(): string {
    const length = this.#bytes.readInt32LE(this.#skip(4));
    const subType = this.#take(1).toString('hex');
    // The deprecated binary subtype 2 repeats the length in its first four bytes.
    const base64 = this.#take(length).toString('base64', subType === '02' ? 4 : 0);
    return `{"$binary":{"base64":"${base64}","subType":"${subType}"}}`;
  }

  #string(): string {
    return this.#quoted(this.#bytes.readInt32LE(this.#skip(4)));
  }

  #cstring(): string {
    return this.#quoted(this.#bytes.indexOf(0, this.#at) + 1 - this.#at);
  }

  /** Reads a string and returns it as JSON. `length` includes the terminating zero. */
  #quoted(length: number): string {
    return JSON.stringify(this.#bytes.toString('utf8', this.#skip(length), this.#at - 1));
  }

  #take(length: number): Buffer {
    return this.#bytes.subarray(this.#skip(length), this.#at);
  }

  #skip(length: number): number {
    this.#at += length;
    return this.#at - length;
  }
}

export function doubleToJson(value: number): string {
  if (!Number.isFinite(value)) return `{"$numberDouble":"${value}"}`;
  if (Object.is(value, -0)) return '-0.0';
  return String(value).replace(/^-?\d+$/, '$&.0');
}

const dateOf = (ms: bigint): string =>
  ms >= 0n && ms < YEAR_10000_MS
    ? `{"$date":"${new Date(Number(ms)).toISOString()}"}`
    : `{"$date":{"$numberLong":"${ms}"}}`;
