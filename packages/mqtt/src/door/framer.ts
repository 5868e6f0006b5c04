/**
 * Splits a byte stream into MQTT packets. It uses memory only for bytes that have arrived, and
 * linear time however the stream is fragmented.
 */
import { Buffer } from 'node:buffer';
import type { ProtocolMatcher } from '@relevo/base/ports';
import { malformedPacketError } from './field-reader.ts';
import { MqttRefusalError } from './reasons.ts';
import { MQTT_PACKET_FIRST_BYTE } from './wire.ts';

const EMPTY = Buffer.alloc(0);
const LENGTH_BYTES_MAX = 4;

/**
 * Recognizes an MQTT connection by the first byte of CONNECT. A Kafka connection does not start
 * with that byte, which would announce a first request of 256 MiB.
 */
export const startsWithMqttConnect: ProtocolMatcher = ([first]) =>
  first === MQTT_PACKET_FIRST_BYTE.connect;

export class PacketFramer {
  /** The received bytes. Those before `#start` belong to earlier packets, and never change. */
  #buffer: Buffer = EMPTY;
  #start = 0;
  #end = 0;

  get bytes(): number {
    return this.#end - this.#start;
  }

  /** The first byte (type and flags) of the next packet, or undefined if nothing is buffered. */
  get firstByte(): number | undefined {
    return this.bytes === 0 ? undefined : this.#buffer[this.#start];
  }

  /** Appends received bytes. `piece` may be kept without a copy, so do not reuse it. */
  push(piece: Uint8Array): void {
    const { bytes } = this;
    if (bytes === 0) {
      this.#use(Buffer.from(piece.buffer, piece.byteOffset, piece.length), piece.length);
      return;
    }
    if (this.#end + piece.length > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(2 * bytes + piece.length);
      this.#use(larger, this.#buffer.copy(larger, 0, this.#start, this.#end));
    }
    this.#buffer.set(piece, this.#end);
    this.#end += piece.length;
  }

  /** A whole packet, if there is one. Throws a Refusal as soon as a header announces more than `bytesMax`. */
  next(bytesMax: number): Buffer | undefined {
    const size = this.#size();
    if (size === undefined) return undefined;
    if (size > bytesMax)
      throw new MqttRefusalError(
        'packetTooLarge',
        `a packet has ${size} bytes, and the limit is ${bytesMax}`,
      );
    if (size > this.bytes) return undefined;
    const packet = this.#buffer.subarray(this.#start, this.#start + size);
    this.#start += size;
    if (this.bytes === 0) this.clear();
    // Copy a small remainder, so that it does not keep the buffer of a large packet alive.
    else if (this.#start > Buffer.poolSize + 4 * this.bytes)
      this.#use(Buffer.from(this.#buffer.subarray(this.#start, this.#end)), this.bytes);
    return packet;
  }

  clear(): void {
    this.#use(EMPTY, 0);
  }

  #use(buffer: Buffer, end: number): void {
    this.#buffer = buffer;
    this.#start = 0;
    this.#end = end;
  }

  #size(): number | undefined {
    for (let length = 0, count = 1; count <= LENGTH_BYTES_MAX; count++) {
      if (count >= this.bytes) return undefined;
      const byte = this.#buffer.readUInt8(this.#start + count);
      length |= (byte & 0x7f) << (7 * (count - 1));
      if (byte < 0x80) return 1 + count + length;
    }
    throw malformedPacketError('its length has more than four bytes');
  }
}
