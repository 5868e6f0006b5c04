/**
 * A broker gets a new incarnation id at each start. The client sends the latest ids that it has
 * seen with every call. A broker restored from an older disk copy does not recognise that id, so it
 * knows that it has lost data which the client may have read, and rejects the call.
 */
import { incarnationAmong, laterStart, startOf } from '@relevo/base/incarnation';
import type { BrokerMetadata } from '@relevo/rpc/gen/client/metadata';

/** The most brokers listed in the header `relevo-seen-starts`. Each takes 50 bytes, and proxies limit headers. */
const NAMED_MAX = 16;

export class SeenStarts {
  #brokers: readonly (BrokerMetadata & { readonly start: string })[] = [];

  /** The ids of the brokers' data directories. Brokers of earlier versions do not tell theirs. */
  get directoryIds(): readonly string[] {
    return this.#brokers.map(({ start }) => start.slice(0, start.indexOf('/')));
  }

  /** Stores each broker's incarnation id, which changes at every start, from a metadata update. */
  note(brokers: readonly BrokerMetadata[]): void {
    if (brokers.length === 0) return;
    const seen = new Map(this.#brokers.map(({ id, start }) => [id, start]));
    this.#brokers = brokers
      .map((broker) => ({
        ...broker,
        start: laterStart(seen.get(broker.id) ?? '', broker.start ?? ''),
      }))
      .filter(({ start }) => start !== '');
  }

  /** Updates the brokers' incarnation ids, which change at every start, from a fetch response. */
  advance(starts: string): void {
    this.note(
      this.#brokers.map((broker) => {
        const [directoryId = ''] = broker.start.split('/');
        return { ...broker, start: startOf(directoryId, incarnationAmong(starts, directoryId)) };
      }),
    );
  }

  /** Builds the request header with the brokers' incarnation ids. It has several, as a proxy may pick any broker. */
  headerFor(address: string): string {
    return this.#brokers
      .toSorted((a, b) => Number(b.address === address) - Number(a.address === address))
      .slice(0, NAMED_MAX)
      .map(({ start }) => start)
      .join(' ');
  }
}
