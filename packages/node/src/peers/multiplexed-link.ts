/**
 * Sends requests to other brokers over one stream per broker, and matches the responses to them.
 * Requests arrive in order, but may be answered in any order. If a stream ends, its pending
 * requests fail with NoAnswer and are not retried. The next request opens a new stream.
 */
import type { BrokerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, StreamEvents, TimerHandle, Timers } from '@relevo/base/ports';
import { NoAnswerError } from './inter-broker-connections.ts';

/** Limit for the unanswered requests to each other broker. */
const WAITING_MAX = 100_000;
/** Limit for the bytes queued for each other broker, which it has not read yet. */
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;
/**
 * If a request to a broker times out, and no other response has arrived meanwhile, the stream is
 * closed as dead. That applies only to requests whose timeout is at least this long.
 */
const SILENCE_MS = 1_000;

export interface MultiplexedLinkOptions<Request, Response> {
  readonly idOf: (response: Response) => number;
  /**
   * Builds the message that tells the other broker that nobody waits for request `id` any more. By
   * default none is sent.
   */
  readonly cancellation?: (id: number) => Request;
  /**
   * Set this if the senders limit their own bytes in flight. Requests then no longer fail when too
   * many bytes are queued, as happens while the receiving broker pauses the stream. Default: false.
   */
  readonly hasBackPressure?: boolean;
  /** Called when the other broker sends a message that is not a response to any request (its id is 0). */
  readonly onNotice?: () => void;
  readonly onEnd?: (broker: BrokerId, reason: string, unanswered: number) => void;
}

export type MultiplexedLinkSender<Request> = Pick<
  RpcStreamSender<Request>,
  'queuedBytes' | 'cancel'
> & {
  readonly send: (request: Request) => void;
};
type Opener<Request, Response> = (
  broker: BrokerId,
  events: StreamEvents<Response>,
) => MultiplexedLinkSender<Request>;

interface Waiting<Response> {
  readonly done: (response: Response | NoAnswerError) => void;
  readonly timer: TimerHandle | undefined;
}

interface Line<Request, Response> {
  readonly stream: MultiplexedLinkSender<Request>;
  readonly waiting: Map<number, Waiting<Response>>;
  received: number;
}

export class MultiplexedLink<Request, Response> {
  readonly #timers: Timers;
  readonly #open: Opener<Request, Response>;
  readonly #options: MultiplexedLinkOptions<Request, Response>;
  readonly #streams = new Map<BrokerId, Line<Request, Response>>();
  #lastId = 0;

  constructor(
    timers: Timers,
    open: Opener<Request, Response>,
    options: MultiplexedLinkOptions<Request, Response>,
  ) {
    this.#timers = timers;
    this.#open = open;
    this.#options = options;
  }

  /** Sends a request to a broker, and resolves with its response. Rejects with NoAnswer. */
  call(broker: BrokerId, request: (id: number) => Request, deadlineMs: number): Promise<Response> {
    return new Promise((resolve, reject) => {
      const done = (response: Response | NoAnswerError): void =>
        response instanceof NoAnswerError ? reject(response) : resolve(response);
      this.send(broker, request, done, deadlineMs);
    });
  }

  /**
   * Sends a request to a broker. `done` is called once, asynchronously, unless the returned
   * function cancels the request first.
   */
  send(
    broker: BrokerId,
    request: (id: number) => Request,
    done: (response: Response | NoAnswerError) => void,
    deadlineMs?: number,
  ): () => void {
    const line = this.#streams.get(broker) ?? this.#openStream(broker);
    const { stream, waiting, received } = line;
    const { cancellation, hasBackPressure = false } = this.#options;
    if (
      waiting.size >= WAITING_MAX ||
      (!hasBackPressure && stream.queuedBytes() > QUEUED_BYTES_MAX)
    ) {
      const error = new NoAnswerError(broker, `${waiting.size} calls wait for it`);
      const timer = this.#timers.after(0, () => done(error));
      return () => timer.cancel();
    }
    // Ids fit into an int32, and are never 0.
    do this.#lastId = (this.#lastId % (2 ** 31 - 1)) + 1;
    while (waiting.has(this.#lastId));
    const id = this.#lastId;
    stream.send(request(id));
    const cancel = (): void => {
      timer?.cancel();
      if (waiting.delete(id) && cancellation !== undefined) stream.send(cancellation(id));
    };
    const timer =
      deadlineMs === undefined
        ? undefined
        : this.#timers.after(deadlineMs, () => {
            const reason = `waited for ${deadlineMs} ms`;
            cancel();
            const isDead = line.received === received && deadlineMs >= SILENCE_MS;
            if (isDead) this.#drop(broker, line, reason);
            done(new NoAnswerError(broker, reason));
          });
    waiting.set(id, { done, timer });
    return cancel;
  }

  close(reason: string): void {
    for (const [broker, line] of [...this.#streams]) this.#drop(broker, line, reason);
  }

  #openStream(broker: BrokerId): Line<Request, Response> {
    const waiting = new Map<number, Waiting<Response>>();
    const stream = this.#open(broker, {
      onMessage: (response) => {
        line.received += 1;
        const id = this.#options.idOf(response);
        if (id === 0) this.#options.onNotice?.();
        const asked = waiting.get(id);
        waiting.delete(id);
        asked?.timer?.cancel();
        asked?.done(response);
      },
      onEnd: (error) => this.#drop(broker, line, error?.message ?? 'it has ended the stream'),
    });
    const line: Line<Request, Response> = { stream, waiting, received: 0 };
    this.#streams.set(broker, line);
    return line;
  }

  #drop(broker: BrokerId, line: Line<Request, Response>, reason: string): void {
    if (this.#streams.get(broker) !== line) return;
    this.#streams.delete(broker);
    line.stream.cancel(new RpcError('CANCELLED', reason));
    this.#options.onEnd?.(broker, reason, line.waiting.size);
    // Iterate over the live map and not a copy: a `done` callback may cancel other requests, which
    // must then be skipped.
    for (const [id, { done, timer }] of line.waiting) {
      line.waiting.delete(id);
      timer?.cancel();
      done(new NoAnswerError(broker, reason));
    }
  }
}
