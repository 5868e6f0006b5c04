/**
 * The base class of client and server gRPC streams. It limits the send queue by bytes, and stops
 * reading from the network while received messages are still waiting for the handler.
 *
 *   open --end()--> ending (queued messages are sent) --> half closed
 *   any --finish(error)--> finished: `onEnd` is called, then nothing more happens
 */
import type { Readable } from 'node:stream';
import { RpcError } from '@relevo/base/ports';
import type { RpcMessageCodec, RpcStreamSender, StreamEvents } from '@relevo/base/ports';
import { RpcStreamEventLoopBudget } from './stream-time-budget.ts';
import { PooledGrpcFrame } from './grpc-frame.ts';
import { http2StreamOf, replaceGrpcCallDecoder } from './grpc-internals.ts';
import {
  GRPC_MESSAGE_BYTES_MAX,
  GRPC_STREAM_QUEUE_BYTES,
  GRPC_STREAM_WRITE_BUFFER_BYTES,
} from './grpc-options.ts';
import { GrpcMessageReader } from './grpc-reader.ts';

export const grpcMessageTooLargeError = (length: number): RpcError =>
  new RpcError(
    'RESOURCE_EXHAUSTED',
    `cannot send a message of ${length} bytes: the limit is ${GRPC_MESSAGE_BYTES_MAX}`,
  );

export abstract class GrpcStream<In, Out> implements RpcStreamSender<Out> {
  readonly #encoder: RpcMessageCodec<Out>;
  readonly #decoder: RpcMessageCodec<In>;
  #events: StreamEvents<In> | undefined;
  /** Encoded messages that have not been passed to gRPC yet. */
  readonly #queue: (PooledGrpcFrame | undefined)[] = [];
  #queueStart = 0;
  #queuedBytes = 0;
  /** The number of writes that were passed to gRPC and have not completed. */
  #writes = 0;
  #writingBytes = 0;
  #isFlushDue = false;
  #wantsDrain = false;
  #ending = false;
  #halfClosed = false;
  #reading = false;
  #paused = false;
  /** True while message delivery is suspended because the stream has used up its event-loop time. */
  #isDeliverySuspended = false;
  readonly #allowance = new RpcStreamEventLoopBudget(() => this.wake());
  #delivering = false;
  /** Received messages that have not been delivered yet, for example because we are paused. */
  #undelivered: Buffer[] = [];
  #source: Readable | undefined;
  /** Whether the peer has finished sending. The handler is told only after it has received all buffered messages. */
  #peerEnded = false;
  #halfCloseTold = false;
  #endTold = false;
  #finished = false;

  constructor(encoder: RpcMessageCodec<Out>, decoder: RpcMessageCodec<In>) {
    this.#encoder = encoder;
    this.#decoder = decoder;
  }

  // ------------------------------------------------------------------ implemented by client and server

  /** Asks gRPC to go on reading. */
  protected abstract requestRead(): void;
  /** Passes messages with their headers to gRPC; `done` is called when they have been written. */
  protected abstract write(messages: Buffer, done: () => void): void;
  /** Closes the sending direction of the stream. Called after the last outgoing message. */
  protected abstract closeSending(): void;
  /** Ends the call on both sides. */
  protected abstract abort(error: RpcError): void;
  /** The error for a message that cannot be decoded. */
  protected abstract decodeError(error: unknown): RpcError;
  /** The peer has ended and all its messages have been delivered. May be called more than once. */
  protected abstract peerEnded(): void;
  /** Called when one of the stream's event handlers, such as `onMessage`, has thrown. */
  protected abstract handlerFailed(thrown: unknown): void;
  /** Whether the connection is up. Until then only one message may be written: grpc-js buffers no more. */
  protected abstract isConnected(): boolean;
  /** Called just before a received message is passed to the handler. */
  protected beforeDelivery(): void {}
  /** Delivers a message, subject to the limit on event-loop time. Returns false if delivery must pause. */
  protected deliverInTurn(deliver: () => void): boolean {
    return this.#allowance.use(deliver);
  }
  /** A hook that is called when the queue of outgoing messages grows or shrinks. */
  protected queueChanged(): void {}
  protected queueBytesMax(): number {
    return GRPC_STREAM_QUEUE_BYTES;
  }
  /** Called once, after the stream has finished. */
  protected abstract onFinished(): void;

  // ---------------------------------------------------------------------------------- RpcStreamSender

  send(message: Out): boolean {
    if (this.#finished || this.#ending) return false;
    const frame = PooledGrpcFrame.encode(this.#encoder, message);
    if (frame.length > GRPC_MESSAGE_BYTES_MAX) {
      this.cancel(grpcMessageTooLargeError(frame.length));
      return false;
    }
    this.sendFrame(frame);
    this.queueChanged();
    if (this.queuedBytes() <= this.queueBytesMax()) return true;
    this.#wantsDrain = true;
    return false;
  }

  queuedBytes(): number {
    return this.#queuedBytes + this.#writingBytes;
  }

  end(): void {
    if (this.#finished || this.#ending) return;
    this.#ending = true;
    this.#flush();
  }

  cancel(error: RpcError): void {
    if (this.#finished) return;
    if (this.#isFlushDue) this.#flush();
    this.abort(error);
    this.finish(error);
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    // Deliver in the next tick, so that no handler runs before `resume` has returned.
    process.nextTick(() => this.#deliver());
  }

  // --------------------------------------------------------------------- used by client and server

  get finished(): boolean {
    return this.#finished;
  }

  /** Starts delivering messages. */
  protected attach(events: StreamEvents<In>): void {
    this.#events = events;
    this.#deliver();
  }

  protected wake(): void {
    this.#isDeliverySuspended = false;
    this.#deliver();
  }

  /** Reads a call's messages with our own decoder instead of grpc-js's. Call it before any data arrives. */
  protected readFrom(call: object, bytesMax: number): GrpcMessageReader {
    const reader = new GrpcMessageReader(bytesMax, (message) => {
      if (!this.#finished) this.#undelivered.push(message);
    });
    replaceGrpcCallDecoder(call, reader);
    this.#source = http2StreamOf(call);
    this.#source.on('data', () => this.#deliver());
    return reader;
  }

  protected sendFrame(frame: PooledGrpcFrame): void {
    this.#queue.push(frame);
    this.#queuedBytes += frame.length;
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    process.nextTick(this.#flush);
  }

  protected onBytes(bytes: Buffer): void {
    this.#reading = false;
    if (this.#finished) return;
    this.#undelivered.push(bytes);
    this.#deliver();
  }

  /** Handles the peer closing its side of the stream without an error. */
  protected onPeerEnd(): void {
    this.#reading = false;
    this.#peerEnded = true;
    this.#deliver();
  }

  /** Tells the `onHalfClose` handler that the peer has finished sending. Returns false if there is no handler. */
  protected emitHalfClose(): boolean {
    const events = this.#events;
    if (events?.onHalfClose === undefined) return false;
    if (this.#halfCloseTold) return true;
    this.#halfCloseTold = true;
    try {
      events.onHalfClose();
    } catch (thrown) {
      this.handlerFailed(thrown);
    }
    return true;
  }

  protected emitEnd(error: RpcError | undefined): void {
    if (this.#endTold) return;
    this.#endTold = true;
    this.#events?.onEnd(error);
  }

  /** Ends the stream and drops undelivered messages. */
  protected finish(error: RpcError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#queue.length = 0;
    this.#queueStart = 0;
    this.#queuedBytes = 0;
    this.#writingBytes = 0;
    this.#undelivered = [];
    this.onFinished();
    process.nextTick(() => this.emitEnd(error));
  }

  // ---------------------------------------------------------------------------------------- reading

  /** Delivers received messages. It loops, because `requestRead` may provide the next one synchronously. */
  #deliver(): void {
    if (this.#delivering) return;
    this.#delivering = true;
    try {
      while (!this.#paused && !this.#isDeliverySuspended && !this.#finished) {
        if (this.#undelivered.length > 0)
          this.#isDeliverySuspended = !this.deliverInTurn(this.#deliverOne);
        else if (this.#reading || this.#peerEnded) break;
        else {
          this.#reading = true;
          this.requestRead();
        }
      }
    } finally {
      this.#delivering = false;
    }
    if (this.#finished) return;
    if (this.#undelivered.length > 0) {
      this.#reading = false;
      this.#source?.pause();
    } else if (this.#peerEnded && !this.#paused && !this.#isDeliverySuspended) this.peerEnded();
  }

  readonly #deliverOne = (): void => {
    const bytes = this.#undelivered.shift();
    if (bytes === undefined) return;
    this.beforeDelivery();
    let message: In;
    try {
      message = this.#decoder.decode(bytes);
    } catch (error) {
      this.cancel(this.decodeError(error));
      return;
    }
    try {
      this.#events?.onMessage(message);
    } catch (thrown) {
      this.handlerFailed(thrown);
    }
  };

  // ---------------------------------------------------------------------------------------- writing

  readonly #flush = (): void => {
    this.#isFlushDue = false;
    const isConnected = this.isConnected();
    while (isConnected ? this.#writingBytes < GRPC_STREAM_WRITE_BUFFER_BYTES : this.#writes === 0) {
      const first = this.#queue[this.#queueStart];
      if (first === undefined) break;
      // Clear the slot, so that the message can be garbage-collected once it is sent.
      this.#queue[this.#queueStart] = undefined;
      const joined = [first.withHeader];
      let bytes = first.length;
      for (let next; (next = this.#queue[++this.#queueStart]) !== undefined;) {
        if (!isConnected || bytes + next.length > JOINED_BYTES_MAX) break;
        joined.push(next.withHeader);
        bytes += next.length;
      }
      this.#queuedBytes -= bytes;
      this.#writingBytes += bytes;
      this.#writes++;
      const messages = joined.length === 1 ? first.withHeader : Buffer.concat(joined);
      this.write(messages, () => this.#written(first, bytes));
    }
    if (this.#queueStart === this.#queue.length) {
      this.#queue.length = 0;
      this.#queueStart = 0;
      if (this.#ending && !this.#halfClosed && !this.#finished) {
        this.#halfClosed = true;
        this.closeSending();
      }
    } else if (this.#queueStart > QUEUE_SLACK) {
      this.#queue.splice(0, this.#queueStart);
      this.#queueStart = 0;
    }
  };

  #written(first: PooledGrpcFrame, bytes: number): void {
    first.release();
    if (this.#finished) return;
    this.#writes--;
    this.#writingBytes -= bytes;
    this.queueChanged();
    this.#flush();
    if (this.#wantsDrain && this.queuedBytes() <= this.queueBytesMax() / 2) {
      this.#wantsDrain = false;
      this.#events?.onDrain?.();
    }
  }
}

/** Small messages are joined into one write up to this size. They are too small to use the buffer pool. */
const JOINED_BYTES_MAX = 16 * 1024;
/** The send queue's array is compacted once it starts with more than this many slots of already sent messages. */
const QUEUE_SLACK = 1024;
