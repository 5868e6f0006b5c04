import type { RpcMessageCodec } from '@relevo/base/ports';
import { asBuffer } from './as-buffer.ts';
import { sharedBufferPool } from './memory.ts';

/** gRPC puts a flag for compression and the length in front of each message. */
export const GRPC_FRAME_HEADER_BYTES = 5;

/** An encoded gRPC message with its 5-byte header, in a buffer that goes back to a pool after sending. */
export class PooledGrpcFrame {
  /** The size of the message, without gRPC's header. */
  readonly length: number;
  readonly #bytes: Buffer;

  private constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.length = bytes.length - GRPC_FRAME_HEADER_BYTES;
  }

  static encode<Message>(codec: RpcMessageCodec<Message>, message: Message): PooledGrpcFrame {
    let bytes: Buffer | undefined;
    const encoded = codec.encode(message, (length) => {
      bytes = asBuffer(sharedBufferPool.acquire(GRPC_FRAME_HEADER_BYTES + length));
      return bytes.subarray(GRPC_FRAME_HEADER_BYTES);
    });
    if (bytes === undefined) {
      // The codec returned existing bytes instead of asking for a buffer, so copy them.
      bytes = asBuffer(sharedBufferPool.acquire(GRPC_FRAME_HEADER_BYTES + encoded.length));
      bytes.set(encoded, GRPC_FRAME_HEADER_BYTES);
    }
    return new PooledGrpcFrame(bytes);
  }

  /** The message with gRPC's header in front, which gives its length and marks it as uncompressed. */
  get withHeader(): Buffer {
    this.#bytes.writeUInt8(0, 0);
    this.#bytes.writeUInt32BE(this.length, 1);
    return this.#bytes;
  }

  /** Returns the frame's buffer to the pool. Call it only after the message was sent. */
  release(): void {
    sharedBufferPool.release(this.#bytes);
  }
}
