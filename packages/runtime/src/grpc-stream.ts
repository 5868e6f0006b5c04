/**
 * The common part of client and server streams: a write queue measured in bytes, reading one message at a
 * time (none while paused), and a single `onEnd` as the last event.
 *
 *   open --end()--> ending (queued messages are sent) --> half closed
 *   any --finish(error)--> finished: `onEnd` is called, then nothing more happens
 */
import { RpcError } from '@relevo/base/ports';
import type { Codec, MessageStream, StreamEvents } from '@relevo/base/ports';
import { Allowance } from './delivery-turn.ts';
import { Frame } from './grpc-frame.ts';
import { MESSAGE_BYTES_MAX, STREAM_QUEUE_BYTES, WRITE_AHEAD_BYTES } from './grpc-options.ts';

export const tooLarge = (length: number): RpcError =>
  new RpcError(
    'RESOURCE_EXHAUSTED',
    `cannot send a message of ${length} bytes: the limit is ${MESSAGE_BYTES_MAX}`,
  );

export abstract class GrpcStream<In, Out> implements MessageStream<Out> {
  readonly #encoder: Codec<Out>;
  readonly #decoder: Codec<In>;
  #events: StreamEvents<In> | undefined;
  /** Encoded messages that have not been passed to gRPC yet. */
  readonly #queue: Frame[] = [];
  #queueStart = 0;
  #queuedBytes = 0;
  /** Passed to gRPC but not written yet. */
  #writes = 0;
  #writingBytes = 0;
  #wantsDrain = false;
  #ending = false;
  #halfClosed = false;
  #reading = false;
  #paused = false;
  /** The allowance for this event-loop turn is used up. */
  #resting = false;
  readonly #allowance = new Allowance(() => {
    this.#resting = false;
    this.#deliver();
    this.#read();
  });
  #delivering = false;
  /** A received message that has not been delivered yet, for example because we are paused. */
  #held: Buffer | undefined;
  /** The peer has ended normally; reported after the held message has been delivered. */
  #peerEnded = false;
  #halfCloseTold = false;
  #endTold = false;
  #finished = false;

  constructor(encoder: Codec<Out>, decoder: Codec<In>) {
    this.#encoder = encoder;
    this.#decoder = decoder;
  }

  // ------------------------------------------------------------------ implemented by client and server

  /** Asks gRPC for one message. */
  protected abstract requestRead(): void;
  /** Passes a message to gRPC; `done` is called when it has been written. */
  protected abstract write(frame: Frame, done: () => void): void;
  /** Called after the last message. */
  protected abstract closeSending(): void;
  /** Ends the call on both sides. */
  protected abstract abort(error: RpcError): void;
  /** The error for a message that cannot be decoded. */
  protected abstract undecodable(error: unknown): RpcError;
  /** The peer has ended and all its messages have been delivered. May be called more than once. */
  protected abstract peerEnded(): void;
  /** Our own handler threw. */
  protected abstract handlerFailed(thrown: unknown): void;
  /** How many messages may be passed to gRPC before the first one has been written. */
  protected abstract writesAhead(): number;
  /** A received message is passed to the handler. */
  protected delivering(): void {}
  /** Called once, after the stream has finished. */
  protected abstract released(): void;

  // ---------------------------------------------------------------------------------- MessageStream

  send(message: Out): boolean {
    if (this.#finished || this.#ending) return false;
    const frame = Frame.encode(this.#encoder, message);
    if (frame.length > MESSAGE_BYTES_MAX) {
      this.cancel(tooLarge(frame.length));
      return false;
    }
    this.sendFrame(frame);
    if (this.queuedBytes() <= STREAM_QUEUE_BYTES) return true;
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
    this.abort(error);
    this.finish(error);
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    // Not synchronously, see README.md.
    process.nextTick(() => {
      this.#deliver();
      this.#read();
    });
  }

  // --------------------------------------------------------------------- used by client and server

  protected get finished(): boolean {
    return this.#finished;
  }

  /** Starts delivering messages. */
  protected attach(events: StreamEvents<In>): void {
    this.#events = events;
    this.#read();
  }

  protected sendFrame(frame: Frame): void {
    this.#queue.push(frame);
    this.#queuedBytes += frame.length;
    this.#flush();
  }

  protected onBytes(bytes: Buffer): void {
    this.#reading = false;
    if (this.#finished) return;
    this.#held = bytes;
    this.#deliver();
  }

  /** The peer has ended normally. */
  protected onPeerEnd(): void {
    this.#reading = false;
    this.#peerEnded = true;
    this.#deliver();
  }

  /** False: there is no onHalfClose handler, so call `tellEnd` instead. */
  protected tellHalfClose(): boolean {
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

  protected tellEnd(error: RpcError | undefined): void {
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
    this.#held = undefined;
    this.released();
    process.nextTick(() => this.tellEnd(error));
  }

  // ---------------------------------------------------------------------------------------- reading

  #read(): void {
    if (this.#reading || this.#paused || this.#resting || this.#finished || this.#peerEnded) return;
    this.#reading = true;
    this.requestRead();
  }

  /** A loop, because requestRead may provide the next message synchronously. */
  #deliver(): void {
    if (this.#delivering) return;
    this.#delivering = true;
    try {
      while (this.#held !== undefined && !this.#paused && !this.#resting) {
        const bytes = this.#held;
        this.#held = undefined;
        this.#resting = !this.#allowance.use(() => this.#deliverOne(bytes));
        this.#read();
      }
    } finally {
      this.#delivering = false;
    }
    if (!this.#peerEnded || this.#finished || this.#paused || this.#resting) return;
    if (this.#held === undefined) this.peerEnded();
  }

  #deliverOne(bytes: Buffer): void {
    this.delivering();
    let message: In;
    try {
      message = this.#decoder.decode(bytes);
    } catch (error) {
      this.cancel(this.undecodable(error));
      return;
    }
    try {
      this.#events?.onMessage(message);
    } catch (thrown) {
      this.handlerFailed(thrown);
    }
  }

  // ---------------------------------------------------------------------------------------- writing

  #flush(): void {
    while (
      this.#queueStart < this.#queue.length &&
      this.#writes < this.writesAhead() &&
      this.#writingBytes < WRITE_AHEAD_BYTES
    ) {
      const frame = this.#queue[this.#queueStart++];
      if (frame === undefined) break;
      this.#queuedBytes -= frame.length;
      this.#writingBytes += frame.length;
      this.#writes++;
      this.write(frame, () => this.#written(frame));
    }
    if (this.#queueStart === this.#queue.length) {
      this.#queue.length = 0;
      this.#queueStart = 0;
      // grpc-js sends the end after the message it is writing, but before any others that it holds.
      if (this.#ending && !this.#halfClosed && !this.#finished && this.#writes <= 1) {
        this.#halfClosed = true;
        this.closeSending();
      }
    } else if (this.#queueStart > QUEUE_SLACK) {
      this.#queue.splice(0, this.#queueStart);
      this.#queueStart = 0;
    }
  }

  #written(frame: Frame): void {
    frame.release();
    if (this.#finished) return;
    this.#writes--;
    this.#writingBytes -= frame.length;
    this.#flush();
    if (this.#wantsDrain && this.queuedBytes() <= STREAM_QUEUE_BYTES / 2) {
      this.#wantsDrain = false;
      this.#events?.onDrain?.();
    }
  }
}

/** How many sent entries may remain in the queue before they are removed. */
const QUEUE_SLACK = 1024;
