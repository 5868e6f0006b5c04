import { Buffer } from 'node:buffer';
import type { SharedEncodedPublishPacket } from './encode.ts';

/** The packets for one write to a socket. They are copied into one buffer, except for large payloads. */
export class MqttSocketWriteBatch {
  bytes = 0;
  /** How many of this write's bytes belong to PUBLISH packets. */
  deliveredBytes = 0;
  readonly #parts: Uint8Array[] = [];
  #run: Uint8Array[] = [];
  #runBytes = 0;
  #ids: { readonly at: number; readonly packetId: number }[] = [];

  add(packet: Uint8Array): void {
    this.#run.push(packet);
    this.#runBytes += packet.length;
    this.bytes += packet.length;
  }

  addPublish({ head, idAt, tail }: SharedEncodedPublishPacket, packetId: number): void {
    if (packetId !== 0) this.#ids.push({ at: this.#runBytes + idAt, packetId });
    this.add(head);
    this.deliveredBytes += head.length + tail.length;
    if (tail.length === 0) return;
    this.#joinRun();
    this.#parts.push(tail);
    this.bytes += tail.length;
  }

  finish(): readonly Uint8Array[] {
    if (this.#runBytes > 0) this.#joinRun();
    return this.#parts;
  }

  #joinRun(): void {
    const joined = Buffer.concat(this.#run, this.#runBytes);
    for (const { at, packetId } of this.#ids) joined.writeUInt16BE(packetId, at);
    this.#parts.push(joined);
    this.#run = [];
    this.#runBytes = 0;
    this.#ids = [];
  }
}
