/** Lends each call a connection of its own, which is logged in and known to lead to the right cluster. */
import { Semaphore } from '@relevo/base/semaphore';
import { MetadataApi } from '@relevo/kafka/gen/apis';
import { metadataRequest } from '@relevo/kafka/gen/metadata-request';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import { Connection, Disconnected } from './connection.ts';
import type { SourcePorts } from './connection.ts';
import { logIn } from './login.ts';
import { SourceError } from './source.ts';

const CALLS_PER_ADDRESS_MAX = 8;

export type Work<Result> = (connection: Connection) => Promise<Result>;

export class ConnectionPool {
  readonly #settings: MirrorSource;
  readonly #deps: SourcePorts;
  readonly #connections = new Map<Connection, 'idle' | 'busy'>();
  readonly #queues = new Map<string, { readonly slots: Semaphore; failure?: unknown }>();
  #clusterId: string | undefined;
  #isClosed = false;

  constructor(settings: MirrorSource, deps: SourcePorts, clusterId: string | undefined) {
    this.#settings = settings;
    this.#deps = deps;
    this.#clusterId = clusterId;
  }

  use<Result>(address: string, work: Work<Result>): Promise<Result> {
    const queue = this.#queues.get(address) ?? { slots: new Semaphore(CALLS_PER_ADDRESS_MAX) };
    this.#queues.set(address, queue);
    const before = queue.failure;
    return queue.slots.run(async () => {
      // Waiting calls share a failure, so that their timeouts do not add up.
      if (queue.failure !== before) throw queue.failure;
      return this.#run(address, work, this.#takeIdle(address)).catch((error: unknown) => {
        throw (queue.failure = error);
      });
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections.keys()) this.#drop(connection);
  }

  #takeIdle(address: string): Connection | undefined {
    for (const [connection, state] of this.#connections) {
      if (state === 'busy') continue;
      if (!connection.isUsable) this.#drop(connection);
      else if (connection.address === address) return connection;
    }
    return undefined;
  }

  async #run<Result>(address: string, work: Work<Result>, idle?: Connection): Promise<Result> {
    if (this.#isClosed) throw new SourceError(`the source at ${address} is no longer in use`);
    const connection = idle ?? new Connection(address, this.#deps);
    this.#connections.set(connection, 'busy');
    try {
      if (idle === undefined) await this.#open(connection);
      const result = await work(connection);
      this.#connections.set(connection, 'idle');
      return result;
    } catch (error) {
      this.#drop(connection);
      // The broker may have closed an idle connection while the request was on its way.
      if (idle !== undefined && error instanceof Disconnected) return this.#run(address, work);
      throw error;
    }
  }

  async #open(connection: Connection): Promise<void> {
    const { isRedacted, tls, mechanism } = this.#settings;
    if (isRedacted) {
      const advice = 'give them with `relevo mirror alter NAME --from … --command-config FILE`';
      throw connection.error(
        `needs credentials, and the mirror was restored without them; ${advice}`,
      );
    }
    await connection.open(tls);
    if (mechanism !== '') await logIn(connection, this.#settings, this.#deps);
    const options = mechanism ? {} : { advice: 'check whether it needs SASL (security.protocol)' };
    const answer = await connection.call(
      MetadataApi,
      () => metadataRequest({ topics: [] }),
      options,
    );
    const id = answer.clusterId ?? '';
    if (id !== (this.#clusterId ??= id))
      throw connection.error(
        `is in the cluster ${id}, not in ${this.#clusterId}; check the address`,
      );
  }

  #drop(connection: Connection): void {
    this.#connections.delete(connection);
    connection.close();
  }
}
