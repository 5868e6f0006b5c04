/**
 * Lets brokers notice that their disk was restored from an older copy. A broker gets a new
 * incarnation id whenever it boots, and the client sends the latest ids that it knows with every
 * call. A broker that has no record of the id has lost data, and rejects the call.
 */
import { incarnationOfDirectory, laterBrokerRunId, brokerRunId } from '@relevo/base/incarnation';
import type { BrokerMetadata } from '@relevo/rpc/gen/client/metadata';

/** The most brokers listed in the header `relevo-seen-starts`. Each takes 50 bytes, and proxies limit headers. */
const NAMED_MAX = 16;

export class SeenBrokerIncarnations {
  #brokers: readonly (BrokerMetadata & { readonly start: string })[] = [];

  /** The ids of the brokers' data directories.  */
  get directoryIds(): readonly string[] {
    return this.#brokers.map(({ start }) => start.slice(0, start.indexOf('/')));
  }

  /** Remembers each broker's incarnation id from a metadata update. A broker gets a new id whenever it restarts. */
  note(brokers: readonly BrokerMetadata[]): void {
    if (brokers.length === 0) return;
    const seen = new Map(this.#brokers.map(({ id, start }) => [id, start]));
    this.#brokers = brokers
      .map((broker) => ({
        ...broker,
        start: laterBrokerRunId(seen.get(broker.id) ?? '', broker.start ?? ''),
      }))
      .filter(({ start }) => start !== '');
  }

  /** Remembers the broker incarnation ids listed in a fetch response. A broker gets a new id whenever it restarts. */
  advance(starts: string): void {
    this.note(
      this.#brokers.map((broker) => {
        const [directoryId = ''] = broker.start.split('/');
        return {
          ...broker,
          start: brokerRunId(directoryId, incarnationOfDirectory(starts, directoryId)),
        };
      }),
    );
  }

  /** Builds the header with the brokers' incarnation ids. It lists several brokers, as a proxy may route to any. */
  headerFor(address: string): string {
    return this.#brokers
      .toSorted((a, b) => Number(b.address === address) - Number(a.address === address))
      .slice(0, NAMED_MAX)
      .map(({ start }) => start)
      .join(' ');
  }
}
