/**
 * One side of a stream. Messages are encoded when sent and decoded when delivered, so no object is
 * shared. A window limits the bytes in flight; it opens again as the receiver takes messages.
 * Messages that do not fit wait here, and `queuedBytes` counts them.
 *
 *   open --end()--> ending (queue not empty) --> ended
 *   open | ending | ended --finish(error)--> finished: `onEnd` was called, nothing more happens
 */
import { RpcError } from '@relevo/base/ports';
import type { RpcMessageCodec, RpcStreamSender, StreamEvents } from '@relevo/base/ports';
import { currentSimulationObserver } from './observer.ts';
import type { ConnectionEnd, SimulatedNetworkPacket } from './simulated-connection.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import type { SimulatedEventOwner } from './scheduler.ts';

type Arrival =
  | { readonly kind: 'message'; readonly body: Uint8Array }
  | { readonly kind: 'last'; readonly error: RpcError | undefined };

export interface SimulatedStreamOptions<In, Out> {
  readonly network: SimulatedNetwork;
  readonly owner: SimulatedEventOwner;
  readonly id: number;
  readonly label: string;
  readonly encoder: RpcMessageCodec<Out>;
  readonly decoder: RpcMessageCodec<In>;
  /** The packets that `end` and `cancel` send. */
  readonly endPacket: () => SimulatedNetworkPacket;
  readonly cancelPacket: (error: RpcError) => SimulatedNetworkPacket;
  /** Called once when the stream needs no more packets. */
  readonly released: () => void;
  /** How the stream ends when a message cannot be decoded. */
  readonly undecodable: (error: unknown) => RpcError;
  /** Converts an exception from `onMessage` to the error that ends the stream. It may rethrow unexpected ones. */
  readonly handlerFailed: (thrown: unknown) => RpcError;
  /** True on the server's side, where `end()` finishes the whole call. A client's `end()` only stops sending. */
  readonly endFinishes: boolean;
}

export class SimulatedStream<In, Out> implements RpcStreamSender<Out> {
  readonly #options: SimulatedStreamOptions<In, Out>;
  events: StreamEvents<In> | undefined;
  #end: ConnectionEnd | undefined;
  #outbox: Uint8Array[] = [];
  #outboxBytes = 0;
  /** Sent, but not taken by the receiver yet. */
  #unackedBytes = 0;
  #wantsDrain = false;
  #ending = false;
  #endSent = false;
  #inbox: Arrival[] = [];
  #paused = false;
  #draining = false;
  /** The bytes that this side has consumed, but not yet returned to the sender's flow-control window. */
  #creditBytes = 0;
  /** The peer has sent its last message, and it was delivered. */
  #peerEnded = false;
  #lastSeen = false;
  #finished = false;

  constructor(options: SimulatedStreamOptions<In, Out>) {
    this.#options = options;
  }

  get finished(): boolean {
    return this.#finished;
  }

  /** Sends the waiting messages over the new connection. */
  attach(end: ConnectionEnd): void {
    this.#end = end;
    this.#flush();
  }

  // ------------------------------------------------------------------------- RpcStreamSender

  send(message: Out): boolean {
    if (this.#finished || this.#ending) return false;
    // A copy, because the sender may reuse its buffer and the receiver may keep views.
    const body = this.#options.encoder.encode(message).slice();
    const limit = this.#options.network.messageBytesMax;
    if (body.length > limit) {
      const what = `a message of ${body.length} bytes; the limit is ${limit}`;
      this.cancel(new RpcError('RESOURCE_EXHAUSTED', what));
      return false;
    }
    this.#outbox.push(body);
    this.#outboxBytes += body.length;
    this.#flush();
    if (this.#outboxBytes <= this.#options.network.bufferBytesMax) return true;
    this.#wantsDrain = true;
    return false;
  }

  queuedBytes(): number {
    return this.#outboxBytes;
  }

  end(): void {
    if (this.#finished || this.#ending) return;
    this.#ending = true;
    this.#flush();
  }

  cancel(error: RpcError): void {
    if (this.#finished) return;
    this.#outbox = [];
    this.#outboxBytes = 0;
    this.#end?.send(this.#options.cancelPacket(error));
    this.finish(error);
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    this.#drainInbox();
  }

  // ----------------------------------------------------------------- from the connection

  onMessage(body: Uint8Array): void {
    this.#arrive({ kind: 'message', body });
  }

  /** The peer's final status, after all its messages. */
  onLast(error: RpcError | undefined): void {
    if (error === undefined) this.#arrive({ kind: 'last', error });
    else this.finish(error);
  }

  onCredit(bytes: number): void {
    this.#unackedBytes = Math.max(0, this.#unackedBytes - bytes);
    this.#flush();
  }

  /** Ends this side of the stream without telling the peer. `onEnd` is called asynchronously. */
  finish(error: RpcError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#inbox = [];
    this.#outbox = [];
    this.#outboxBytes = 0;
    this.#options.released();
    if (this.#lastSeen) return;
    this.#lastSeen = true;
    this.#soon('stream-end', () => this.events?.onEnd(error));
  }

  // ------------------------------------------------------------------------------- inside

  #soon(kind: string, run: () => void): void {
    const { network, label, owner } = this.#options;
    network.scheduler.soon({ kind, target: label, owner }, run);
  }

  #flush(): void {
    const end = this.#end;
    if (end === undefined || this.#finished) return;
    const { network, id } = this.#options;
    let sent = 0;
    while (sent < this.#outbox.length && this.#unackedBytes < network.windowBytes) {
      const body = this.#outbox[sent++];
      if (body === undefined) break;
      this.#unackedBytes += body.length;
      this.#outboxBytes -= body.length;
      end.send({ kind: 'message', stream: id, body });
    }
    if (sent > 0) this.#outbox.splice(0, sent);
    if (this.#wantsDrain && this.#outboxBytes <= network.bufferBytesMax / 2) {
      this.#wantsDrain = false;
      this.#soon('drain', () => {
        if (!this.#finished) this.events?.onDrain?.();
      });
    }
    if (this.#ending && !this.#endSent && this.#outbox.length === 0) {
      this.#endSent = true;
      end.send(this.#options.endPacket());
      if (this.#options.endFinishes) this.finish(undefined);
    }
  }

  #arrive(arrival: Arrival): void {
    if (this.#finished || this.#lastSeen || this.#peerEnded) return;
    this.#inbox.push(arrival);
    if (!this.#paused && !this.#draining) this.#deliver();
  }

  #drainInbox(): void {
    if (this.#draining || this.#inbox.length === 0) return;
    this.#draining = true;
    this.#soon('deliver', () => {
      this.#draining = false;
      if (this.#paused || this.#finished) return;
      this.#deliver();
      this.#drainInbox();
    });
  }

  #deliver(): void {
    const arrival = this.#inbox.shift();
    if (arrival === undefined) return;
    if (arrival.kind === 'message') return this.#deliverMessage(arrival.body);
    if (this.#options.endFinishes) {
      // The client has finished sending. The call stays open until the server has ended its
      // response.
      this.#peerEnded = true;
      if (this.events?.onHalfClose !== undefined) return this.events.onHalfClose();
      this.#lastSeen = true;
      this.events?.onEnd(undefined);
      this.end();
    } else {
      this.#lastSeen = true;
      this.finish(undefined);
      this.events?.onEnd(undefined);
    }
  }

  #deliverMessage(body: Uint8Array): void {
    let message: In;
    try {
      message = this.#options.decoder.decode(body);
      currentSimulationObserver()?.received(message);
    } catch (error) {
      this.cancel(this.#options.undecodable(error));
      return;
    }
    this.#creditBytes += body.length;
    if (this.#creditBytes * 4 >= this.#options.network.windowBytes) {
      const bytes = this.#creditBytes;
      this.#creditBytes = 0;
      this.#end?.send({ kind: 'credit', stream: this.#options.id, bytes });
    }
    try {
      this.events?.onMessage(message);
    } catch (thrown) {
      this.cancel(this.#options.handlerFailed(thrown));
    }
  }
}
