/**
 * An in-memory stream for a broker's calls to itself. It behaves like a network stream: messages
 * arrive asynchronously and in order, and a paused receiver causes back-pressure. Messages are not
 * copied.
 */
import type { RpcStreamSender, RpcError, StreamEvents, Timers } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';

/**
 * `send` returns false when this many messages are queued. The limit is low because their sizes are
 * unknown, and may be large.
 */
const QUEUED_MAX = 4;

/**
 * Opens a stream to `serve` within this process. An error thrown by `serve` or its message handler
 * ends the stream.
 */
export function openLocalStream<Request, Response>(
  timers: Timers,
  client: StreamEvents<Response>,
  serve: (stream: RpcStreamSender<Response>) => StreamEvents<Request>,
): RpcStreamSender<Request> {
  let server: StreamEvents<Request> | undefined;
  let hasEnded = false;
  const guarded = (run: () => void): void => {
    try {
      run();
    } catch (error) {
      end(rpcErrorOf(error));
    }
  };
  const requests = new Pipe<Request>(
    timers,
    (message) => guarded(() => server?.onMessage(message)),
    () => client.onDrain?.(),
  );
  const responses = new Pipe<Response>(
    timers,
    (message) => client.onMessage(message),
    () => server?.onDrain?.(),
  );
  const endClient = (error: RpcError | undefined): void => {
    // Close the response queue first, so that cancelling the stream later does not end it twice.
    responses.abort(() => undefined);
    client.onEnd(error);
  };
  /** Ends the stream on both sides. The client first gets what the server has already sent. */
  const end = (error?: RpcError): void => {
    if (hasEnded) return;
    hasEnded = true;
    requests.abort(() => server?.onEnd(error));
    responses.end(() => endClient(error));
  };
  const stream = endOf(responses, requests, () => end(), end);
  timers.soon(() => guarded(() => (server = serve(stream))));
  return endOf(
    requests,
    responses,
    () => requests.end(() => (server?.onHalfClose === undefined ? end() : server.onHalfClose())),
    (error) => {
      responses.abort(() => endClient(error));
      end(error);
    },
  );
}

const endOf = <Out, In>(
  outgoing: Pipe<Out>,
  incoming: Pipe<In>,
  end: () => void,
  cancel: (error: RpcError) => void,
): RpcStreamSender<Out> => ({
  send: (message) => outgoing.send(message),
  queuedBytes: () => 0,
  end,
  cancel,
  pause: () => incoming.setPaused(true),
  resume: () => incoming.setPaused(false),
});

/** The message queue for one direction of a local stream. */
class Pipe<Message> {
  readonly #timers: Timers;
  readonly #onMessage: (message: Message) => void;
  readonly #onDrain: () => void;
  #queue: Message[] = [];
  /** The callback that reports the end of the stream, once all queued messages are delivered. */
  #last: (() => void) | undefined;
  #state: 'open' | 'ended' | 'aborted' = 'open';
  #isPaused = false;
  #isFull = false;
  #isDue = false;

  constructor(timers: Timers, onMessage: (message: Message) => void, onDrain: () => void) {
    this.#timers = timers;
    this.#onMessage = onMessage;
    this.#onDrain = onDrain;
  }

  send(message: Message): boolean {
    if (this.#state !== 'open') return false;
    if (this.#queue.push(message) >= QUEUED_MAX) this.#isFull = true;
    this.#deliverSoon();
    return !this.#isFull;
  }

  end(last: () => void): void {
    if (this.#state !== 'open') return;
    this.#state = 'ended';
    this.#last = last;
    this.#deliverSoon();
  }

  /** Ends the pipe at once: drops the undelivered messages, and then calls `last`. */
  abort(last: () => void): void {
    if (this.#state === 'aborted') return;
    this.#state = 'aborted';
    this.#queue = [];
    this.#last = last;
    this.#deliverSoon();
  }

  setPaused(isPaused: boolean): void {
    if (this.#isPaused && !isPaused) this.#deliverSoon();
    this.#isPaused = isPaused;
  }

  #deliverSoon(): void {
    if (!this.#isDue) this.#timers.soon(this.#deliver);
    this.#isDue = true;
  }

  readonly #deliver = (): void => {
    this.#isDue = false;
    while (!this.#isPaused) {
      const message = this.#queue.shift();
      if (message === undefined) break;
      this.#onMessage(message);
    }
    if (this.#queue.length > 0) return;
    const [last, wasFull] = [this.#last, this.#isFull];
    this.#last = undefined;
    this.#isFull = false;
    if (this.#state !== 'open') last?.();
    else if (wasFull) this.#onDrain();
  };
}
