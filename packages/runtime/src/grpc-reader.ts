/**
 * Splits the bytes of a gRPC call into messages. It replaces the decoder of grpc-js, which copies
 * each message and pauses the stream while the message passes through several promises.
 */
import { GRPC_FRAME_HEADER_BYTES } from './grpc-frame.ts';
import { noteReceived } from './received-bytes.ts';
import { freeSpentReads } from './spent-reads.ts';

const NONE: readonly Buffer[] = [];

export class GrpcMessageReader {
  /** The full size of the partly received message, or 0 if there is none. */
  messageBytes = 0;
  readonly #bytesMax: number;
  readonly #onMessage: (message: Buffer) => void;
  /** The chunks of an incomplete message, with its header. They are parsed once they reach `#neededBytes`. */
  #pieces: Buffer[] = [];
  #piecesBytes = 0;
  #neededBytes = 0;
  /** True once a compressed message has arrived. From then on grpc-js decodes all messages, to keep their order. */
  #isHandedOver = false;

  constructor(bytesMax: number, onMessage: (message: Buffer) => void) {
    this.#bytesMax = bytesMax;
    this.#onMessage = onMessage;
  }

  /** How much of the arriving message is missing. */
  get missingBytes(): number {
    return this.messageBytes === 0 ? 0 : this.#neededBytes - this.#piecesBytes;
  }

  /**
   * Splits received bytes into messages, and passes them to `onMessage`. A compressed message and
   * all later ones are returned instead, for grpc-js to decode. Throws if a message is too large.
   */
  write(data: Buffer): readonly Buffer[] {
    noteReceived(data.length);
    let bytes = data;
    if (this.#piecesBytes > 0) {
      this.#pieces.push(data);
      this.#piecesBytes += data.length;
      if (this.#piecesBytes < this.#neededBytes) return NONE;
      bytes = Buffer.concat(this.#pieces, this.#piecesBytes);
      freeSpentReads(this.#pieces);
      this.#pieces = [];
    }
    let handedOver: Buffer[] | undefined;
    let at = 0;
    for (;;) {
      const size = bytes.length - at < GRPC_FRAME_HEADER_BYTES ? 0 : bytes.readUInt32BE(at + 1);
      if (size > this.#bytesMax)
        throw new Error(`Received message larger than max (${size} vs ${this.#bytesMax})`);
      this.messageBytes = size;
      this.#neededBytes = GRPC_FRAME_HEADER_BYTES + size;
      const end = at + this.#neededBytes;
      if (end > bytes.length) break;
      this.#isHandedOver ||= bytes[at] !== 0;
      if (this.#isHandedOver) (handedOver ??= []).push(bytes.subarray(at, end));
      else this.#onMessage(bytes.subarray(at + GRPC_FRAME_HEADER_BYTES, end));
      at = end;
    }
    this.#piecesBytes = bytes.length - at;
    if (at < bytes.length) this.#pieces.push(bytes.subarray(at));
    return handedOver ?? NONE;
  }
}
