/**
 * The framing of messages on a connection. Each frame is an int32 with its size, then a header,
 * then the message. Headers have versions too, which depend on the message.
 */
import { allocateUnsafe } from '@relevo/base/allocation';
import { utf8Encode } from '@relevo/base/bytes';
import type { ByteArrayPool } from '@relevo/base/ports';
import { KAFKA_MESSAGE_ITEMS_MAX } from './client-limits.ts';
import { MalformedMessage } from './versioned.ts';
import { Decoder } from './wire.ts';
import type { MessageCodec } from './wire.ts';

const SIZE_BYTES = 4;
const CORRELATION_BYTES = 4;
const NO_BYTES = new Uint8Array(0);

export interface RequestHeader {
  readonly apiKey: number;
  readonly version: number;
  /** The client's number of the request; the response repeats it. */
  readonly correlationId: number;
  readonly clientId: string | null;
  /** Where the message starts. */
  readonly bodyAt: number;
}

/** The API of a request whose frame may not be complete. Undefined: its first two bytes have not arrived. */
export const kafkaApiKeyOfFrame = ([high, low]: Uint8Array): number | undefined =>
  high === undefined || low === undefined ? undefined : ((high << 24) >> 16) | low;

/**
 * Decodes a request's header, or throws a MalformedMessage. `flexibleFrom` must return the first
 * version of an API whose header has tagged fields, or Infinity for an unknown API.
 */
export function readRequestHeader(
  frame: Uint8Array,
  flexibleFrom: (apiKey: number) => number,
): RequestHeader {
  // The client id has the classic encoding in all versions.
  const decoder = new Decoder(frame, false, 0, KAFKA_MESSAGE_ITEMS_MAX);
  const apiKey = decoder.int16();
  const version = decoder.int16();
  const correlationId = decoder.int32();
  const clientId = decoder.nullableString();
  if (version >= flexibleFrom(apiKey)) decoder.skipTagged();
  return { apiKey, version, correlationId, clientId, bodyAt: decoder.position };
}

/**
 * Encodes a response with its size and header, as a list of buffers so that record batches are not
 * copied. With `hasPlainHeader`, the header never has tagged fields, as ApiVersions requires.
 */
export function responseFrame<Response>(
  codec: MessageCodec<Response>,
  message: Response,
  version: number,
  correlationId: number,
  hasPlainHeader = false,
): readonly Uint8Array[] {
  const hasTags = version >= codec.flexibleFrom && !hasPlainHeader;
  const headerBytes = SIZE_BYTES + CORRELATION_BYTES + (hasTags ? 1 : 0);
  const parts = codec.encodeParts(headerBytes, message, version);
  const head = parts[0] ?? NO_BYTES;
  const size = parts.reduce((sum, part) => sum + part.length, -SIZE_BYTES);
  const view = new DataView(head.buffer, head.byteOffset, headerBytes);
  view.setInt32(0, size);
  view.setInt32(SIZE_BYTES, correlationId);
  if (hasTags) view.setUint8(headerBytes - 1, 0);
  return parts;
}

/** The frame of a request, for clients. */
export function requestFrame<Request>(
  codec: MessageCodec<Request>,
  message: Request,
  header: Omit<RequestHeader, 'bodyAt'>,
): Uint8Array {
  const { apiKey, version, correlationId, clientId } = header;
  const name = utf8Encode(clientId ?? '');
  const hasTags = version >= codec.flexibleFrom;
  const headerBytes = SIZE_BYTES + 2 + 2 + CORRELATION_BYTES + 2 + name.length + (hasTags ? 1 : 0);
  const body = codec.encode(message, version);
  const frame = new Uint8Array(headerBytes + body.length);
  const view = new DataView(frame.buffer);
  view.setInt32(0, frame.length - SIZE_BYTES);
  view.setInt16(4, apiKey);
  view.setInt16(6, version);
  view.setInt32(8, correlationId);
  view.setInt16(12, clientId === null ? -1 : name.length);
  frame.set(name, 14);
  frame.set(body, headerBytes);
  return frame;
}

/** The first buffer size for a partial frame. It grows as data arrives, so a large announced size costs nothing. */
const FIRST_BYTES = 64 * 1024;

const NEW_MEMORY: ByteArrayPool = { acquire: allocateUnsafe, release: () => undefined };

/** Cuts the bytes of a connection into frames. */
export class FrameReader {
  /** The largest frame that is accepted. It may be changed between frames. */
  bytesMax: number;
  readonly #onFrame: (frame: Uint8Array, isOwn: boolean) => void;
  readonly #hasRoom: (bytes: number, start: Uint8Array) => boolean;
  readonly #memory: ByteArrayPool;
  /** The next frame's 4-byte length prefix, accumulated as its bytes arrive. */
  #size = 0;
  #sizeBytes = 0;
  /** The start of a frame that does not arrive in one piece. */
  #frame: Uint8Array | undefined;
  #filled = 0;
  /** The received chunks that wait because `hasRoom` refused more memory. */
  #waiting: Uint8Array[] | undefined;

  /**
   * `onFrame` is called with each complete frame, without its length prefix. A frame that arrives
   * in several chunks is collected in a buffer. Before that buffer grows, `hasRoom` is called with
   * the extra size and the frame's first bytes, and can return false to pause reading.
   */
  constructor(
    bytesMax: number,
    onFrame: (frame: Uint8Array, isOwn: boolean) => void,
    hasRoom: (bytes: number, start: Uint8Array) => boolean = () => true,
    memory: ByteArrayPool = NEW_MEMORY,
  ) {
    this.bytesMax = bytesMax;
    this.#onFrame = onFrame;
    this.#hasRoom = hasRoom;
    this.#memory = memory;
  }

  /** Bytes that have arrived of a frame that is not complete. */
  get collectedBytes(): number {
    return this.#filled;
  }

  /** Whether reading is paused for lack of memory. While it is, call `resume` to retry, and do not call `push`. */
  get isWaiting(): boolean {
    return this.#waiting !== undefined;
  }

  /** Throws a MalformedMessage if a frame is too large. */
  push(bytes: Uint8Array): void {
    if (this.#waiting !== undefined) {
      this.#waiting.push(bytes);
      return;
    }
    let at = 0;
    while (at < bytes.length) {
      if (this.#sizeBytes < SIZE_BYTES) {
        this.#size = (this.#size << 8) | (bytes[at++] ?? 0);
        if (++this.#sizeBytes < SIZE_BYTES) continue;
        if (this.#size < 0 || this.#size > this.bytesMax) {
          const message = `a request of ${this.#size >>> 0} bytes: at most ${this.bytesMax} are allowed`;
          throw new MalformedMessage(message);
        }
      }
      if (this.#frame === undefined && bytes.length - at >= this.#size) {
        const frame = bytes.subarray(at, at + this.#size);
        at += this.#size;
        this.#complete(frame, false);
        continue;
      }
      if (at === bytes.length) return;
      if (this.#filled === (this.#frame?.length ?? 0) && !this.#grow(bytes.subarray(at))) {
        this.#waiting = [bytes.subarray(at)];
        return;
      }
      at += this.#fill(bytes.subarray(at));
    }
  }

  /** Retries the chunks that were waiting for memory. Throws like `push`. */
  resume(): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    for (const bytes of waiting ?? []) this.push(bytes);
  }

  /** Enlarges the frame's buffer for the incoming bytes `next`. Returns false if `hasRoom` refuses. */
  #grow(next: Uint8Array): boolean {
    const before = this.#frame;
    const length = Math.min(this.#size, before === undefined ? FIRST_BYTES : 2 * before.length);
    if (!this.#hasRoom(length - (before?.length ?? 0), before ?? next)) return false;
    this.#frame = this.#memory.acquire(length);
    if (before !== undefined) {
      this.#frame.set(before);
      this.#memory.release(before);
    }
    return true;
  }

  #fill(bytes: Uint8Array): number {
    const frame = this.#frame ?? NO_BYTES;
    const taken = Math.min(bytes.length, frame.length - this.#filled);
    frame.set(bytes.subarray(0, taken), this.#filled);
    this.#filled += taken;
    if (this.#filled === this.#size) this.#complete(frame, true);
    return taken;
  }

  #complete(frame: Uint8Array, isOwn: boolean): void {
    this.#frame = undefined;
    this.#filled = 0;
    this.#size = 0;
    this.#sizeBytes = 0;
    this.#onFrame(frame, isOwn);
  }
}
