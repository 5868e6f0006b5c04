import { isUtf8, type Buffer } from 'node:buffer';
import { MqttRefusalError } from './reasons.ts';
import { MQTT_DISALLOWED_CHARACTERS, MQTT_PROPERTIES, MQTT_USER_PROPERTY_ID } from './wire.ts';
import type { MqttPacketProperties, MqttPropertyName } from './wire.ts';

/** Limit for user properties in one packet. Each takes far more memory than its encoded bytes. */
const ITEMS_MAX = 1000;

export const malformedPacketError = (what: string): MqttRefusalError =>
  new MqttRefusalError('malformedPacket', `malformed packet: ${what}`);

/** Reads the fields of one packet. All methods throw a Refusal for invalid input. */
export class MqttFieldReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(packet: Buffer) {
    this.#bytes = packet;
  }

  get hasMore(): boolean {
    return this.#at < this.#bytes.length;
  }

  uint8(): number {
    return this.#bytes.readUInt8(this.#advance(1));
  }

  uint16(): number {
    return this.#bytes.readUInt16BE(this.#advance(2));
  }

  uint32(): number {
    return this.#bytes.readUInt32BE(this.#advance(4));
  }

  flag(): boolean {
    const value = this.uint8();
    if (value > 1)
      throw new MqttRefusalError('protocolError', `a property must be 0 or 1, not ${value}`);
    return value === 1;
  }

  varint(): number {
    for (let value = 0, shift = 0; shift < 28; shift += 7) {
      const byte = this.uint8();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw malformedPacketError('a number has more than four bytes');
  }

  /**
   * Reads a binary field as a copy: a will is kept for long, and must not keep the whole receive
   * buffer alive.
   */
  binary(): Uint8Array {
    return new Uint8Array(this.#bytes.subarray(this.#advance(this.uint16()), this.#at));
  }

  text(): string {
    const start = this.#advance(this.uint16());
    const text = this.#bytes.toString('utf8', start, this.#at);
    if (text.includes('\ufffd') && !isUtf8(this.#bytes.subarray(start, this.#at)))
      throw malformedPacketError('a text is not UTF-8');
    if (text.includes('\0')) throw malformedPacketError('a text has U+0000');
    return text;
  }

  /** Reads a string that other clients may get, refusing control characters and non-characters. */
  plainText(): string {
    const text = this.text();
    if (text.search(MQTT_DISALLOWED_CHARACTERS) >= 0)
      throw malformedPacketError('a text has a control character or a non-character');
    return text;
  }

  /** Reads the rest of the packet, as a view without copying. */
  remainingBytes(): Uint8Array {
    return this.#bytes.subarray(this.#advance(this.#bytes.length - this.#at));
  }

  /** Reads an MQTT 5 property block. Only user properties and those in `allowed` are accepted. */
  properties(allowed: readonly MqttPropertyName[]): MqttPacketProperties {
    const end = this.varint() + this.#at;
    const found: Record<string, unknown> = {};
    const pairs: [string, string][] = [];
    while (this.#at < end) {
      const id = this.uint8();
      if (id === MQTT_USER_PROPERTY_ID) {
        if (pairs.push([this.plainText(), this.plainText()]) > ITEMS_MAX)
          throw new MqttRefusalError(
            'quotaExceeded',
            `a packet may have ${ITEMS_MAX} user properties`,
          );
        found['userProperties'] = pairs;
        continue;
      }
      const name = allowed.find((one) => MQTT_PROPERTIES[one][0] === id);
      if (name === undefined) throw malformedPacketError(`property ${id} is not allowed here`);
      if (name in found)
        throw new MqttRefusalError('protocolError', `property ${id} is there twice`);
      found[name] = this[MQTT_PROPERTIES[name][1]]();
    }
    if (this.#at > end) throw malformedPacketError('the properties are longer than announced');
    return found;
  }

  /** Consumes `length` bytes, and returns the position at which they start. */
  #advance(length: number): number {
    this.#at += length;
    if (this.#at > this.#bytes.length) throw malformedPacketError('it ends within a field');
    return this.#at - length;
  }
}
