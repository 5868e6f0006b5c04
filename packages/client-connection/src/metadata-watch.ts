/** The stream of metadata from one broker, which sends at least one message per 500 ms. */
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, TimerHandle } from '@relevo/base/ports';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import type { MetadataUpdate } from '@relevo/rpc/gen/client/metadata';
import type { ClientPorts } from './client-ports.ts';
import type { BrokerConnectionPool } from './broker-connection-pool.ts';

/** The metadata stream counts as dead after this long without a message. Brokers send one every 500 ms. */
const SILENCE_MS = 1_000;
/** An extra wait after `SILENCE_MS`, so that pending messages are read first if this process was blocked. */
const SECOND_LOOK_MS = 50;

interface WatchEvents {
  onUpdate(update: MetadataUpdate): void;
  /** Called if the broker's first metadata message is overdue. The stream stays open, as the network may be slow. */
  onLate(reason: string): void;
  /** Called once, as the last event. */
  onEnd(reason: string, error?: RpcError): void;
}

export class MetadataWatch {
  readonly address: string;
  /** The version of the latest metadata received from this broker. */
  version = 0;
  readonly #ports: ClientPorts;
  readonly #connections: BrokerConnectionPool;
  readonly #events: WatchEvents;
  readonly #stream: RpcStreamSender<never>;
  #timer: TimerHandle | undefined;
  #lastHeardMs: number;
  #isAnswered = false;
  #ended = false;

  constructor(
    ports: ClientPorts,
    connections: BrokerConnectionPool,
    address: string,
    events: WatchEvents,
  ) {
    this.address = address;
    this.#ports = ports;
    this.#connections = connections;
    this.#events = events;
    this.#lastHeardMs = ports.clock.monotonicMs();
    this.#stream = connections.channel(address).subscribe(
      MetadataService.watchMetadata,
      { topics: [] },
      {
        onMessage: (update) => this.#onMessage(update),
        onEnd: (error) => this.#finish(error?.message ?? 'the broker ended the stream', error),
      },
    );
  }

  /** Starts the timer that detects a silent broker. Call it after opening, and to give a late broker more time. */
  expectMessage(withinMs: number = SILENCE_MS): void {
    const { timers } = this.#ports;
    this.#timer?.cancel();
    this.#timer = timers.after(withinMs, () => {
      const leftMs = SILENCE_MS - this.#silentMs();
      const heardMs = this.#lastHeardMs;
      if (leftMs > 0) this.expectMessage(leftMs);
      else this.#timer = timers.after(SECOND_LOOK_MS, () => this.#checkSilence(heardMs));
    });
  }

  cancel(reason = 'closed'): void {
    if (this.#ended) return;
    this.#stream.cancel(new RpcError('CANCELLED', reason));
    this.#finish(reason);
  }

  #silentMs(): number {
    return this.#ports.clock.monotonicMs() - this.#lastHeardMs;
  }

  #onMessage(update: MetadataUpdate): void {
    if (this.#ended) return;
    if (!this.#isAnswered) {
      this.#isAnswered = true;
      this.#connections.connected(this.address, this.#silentMs());
      this.expectMessage();
    }
    this.#lastHeardMs = this.#ports.clock.monotonicMs();
    this.version = update.version;
    this.#events.onUpdate(update);
  }

  /** `heardMs` is the time of the last message before the first look. A later one counts however long this look was delayed. */
  #checkSilence(heardMs: number): void {
    const silentMs = this.#silentMs();
    if (this.#lastHeardMs > heardMs) this.expectMessage(Math.max(0, SILENCE_MS - silentMs));
    else if (this.#isAnswered) this.cancel(`no message for ${SILENCE_MS} ms`);
    else if (silentMs < this.#connections.connectMs) this.#events.onLate('no answer');
    else this.cancel('no answer');
  }

  #finish(reason: string, error?: RpcError): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#timer?.cancel();
    this.#connections.lost(this.address);
    this.#events.onEnd(reason, error);
  }
}
