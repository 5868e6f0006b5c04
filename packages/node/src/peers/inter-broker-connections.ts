/**
 * Manages the connections to other brokers, which are opened on first use. A connection is closed
 * when its broker is fenced or changes its address, since requests on it could otherwise hang.
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type {
  RpcChannel,
  RpcStreamSender,
  Method,
  InjectableIoPorts,
  StreamEvents,
} from '@relevo/base/ports';
import type { FeatureLevels } from '@relevo/controller/cluster/features';
import type { BrokerImage } from '@relevo/controller/image';
import { openLocalStream } from './local-stream.ts';

/** The most concurrent streams and calls on one connection to a broker. Further ones open another connection. */
const USERS_MAX = 100;

/**
 * Another broker did not answer a call. The call may still be carried out, even after later calls.
 */
export class NoAnswerError extends ApiError {
  constructor(broker: BrokerId, reason: string) {
    const message = `broker ${broker} does not answer (${reason}): try again shortly`;
    super('COORDINATOR_NOT_AVAILABLE', message);
  }
}

/**
 * What the connections to other brokers need. `transport` authenticates as a member of the cluster.
 */
export interface InterBrokerConnectionsDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'transport'
> {
  readonly image: () => {
    readonly features: FeatureLevels;
    readonly brokers: ReadonlyMap<BrokerId, Pick<BrokerImage, 'peerAddress' | 'fenced'>>;
  };
}

interface Connection {
  readonly broker: BrokerId;
  readonly channel: RpcChannel;
  readonly isShared: boolean;
  readonly streams: Set<RpcStreamSender<never>>;
  calls: number;
}

export class InterBrokerConnections {
  readonly #deps: InterBrokerConnectionsDeps;
  readonly #all = new Set<Connection>();
  #isStopped = false;

  constructor(deps: InterBrokerConnectionsDeps) {
    this.#deps = deps;
  }

  /**
   * Opens a stream to a broker, like `RpcChannel.open`. Never throws: failures end the stream. For a
   * stream with much traffic, set `isShared` to false, which gives it its own connection.
   */
  open<Request, Response>(
    broker: BrokerId,
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
    isShared = true,
  ): RpcStreamSender<Request> {
    const connection = this.#connection(broker, isShared);
    if (connection instanceof NoAnswerError) {
      return openLocalStream(this.#deps.timers, events, () => {
        throw connection;
      });
    }
    const stream = connection.channel.open(method, {
      onMessage: (message) => events.onMessage(message),
      onDrain: () => events.onDrain?.(),
      onEnd: (error) => {
        connection.streams.delete(stream);
        if (error !== undefined || !isShared) this.#closeIfUnused(connection);
        events.onEnd(error);
      },
    });
    connection.streams.add(stream);
    return stream;
  }

  /** Makes a unary call to a broker. Rejects with that broker's ApiError, or with NoAnswer. */
  async call<Request, Response>(
    broker: BrokerId,
    method: Method<Request, Response, 'unary'>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    const connection = this.#connection(broker, true);
    if (connection instanceof NoAnswerError) throw connection;
    let isLost = false;
    connection.calls += 1;
    try {
      return await connection.channel.call(method, request, { deadlineMs });
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      if (error.code !== undefined) throw new ApiError(error.code, error.message);
      isLost = true;
      throw new NoAnswerError(broker, error.message);
    } finally {
      connection.calls -= 1;
      if (isLost) this.#closeIfUnused(connection);
    }
  }

  imageChanged(): void {
    const { brokers } = this.#deps.image();
    for (const connection of [...this.#all]) {
      const broker = brokers.get(connection.broker);
      const isUp = broker?.fenced === false && broker.peerAddress === connection.channel.address;
      if (!isUp) this.#close(connection, 'it is fenced');
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const connection of this.#all) this.#close(connection, 'this broker is stopping');
  }

  #connection(broker: BrokerId, isShared: boolean): Connection | NoAnswerError {
    if (this.#isStopped) return new NoAnswerError(broker, 'this broker is stopping');
    const address = this.#deps.image().brokers.get(broker)?.peerAddress;
    if (address === undefined)
      return new NoAnswerError(broker, 'its address is not known here yet');
    for (const open of isShared ? this.#all : []) {
      const hasRoom = open.isShared && open.streams.size + open.calls < USERS_MAX;
      if (open.broker === broker && hasRoom) return open;
    }
    const channel = this.#deps.transport.dial(address);
    const connection: Connection = {
      broker,
      channel,
      isShared,
      streams: new Set(),
      calls: 0,
    };
    this.#all.add(connection);
    return connection;
  }

  /**
   * Closes a connection that has no streams or calls left. This is done after a failure, because
   * the connection may be dead without having been closed.
   */
  #closeIfUnused(connection: Connection): void {
    if (connection.streams.size + connection.calls === 0) this.#close(connection, '');
  }

  #close(connection: Connection, reason: string): void {
    if (!this.#all.delete(connection)) return;
    for (const stream of connection.streams) stream.cancel(new RpcError('UNAVAILABLE', reason));
    connection.channel.close();
  }
}
