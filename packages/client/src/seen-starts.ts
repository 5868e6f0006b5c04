/**
 * The latest start of each broker that the client has seen. Every call names them, so that a broker
 * that was restored from an older copy can refuse it before a stale position is read or committed.
 */
import { incarnationAmong, laterStart, startOf } from '@relevo/base/incarnation';
import type { BrokerMetadata } from '@relevo/rpc/gen/client/metadata';

/** The most broker starts in one request header. Each takes 50 bytes, and proxies limit the size of headers. */
const NAMED_MAX = 16;

export class SeenStarts {
  #brokers: readonly (BrokerMetadata & { readonly start: string })[] = [];

  /** The ids of the brokers' data directories. Brokers of earlier versions do not tell theirs. */
  get directoryIds(): readonly string[] {
    return this.#brokers.map(({ start }) => start.slice(0, start.indexOf('/')));
  }

  /** Records the latest start of each broker from a metadata update. An empty list means that none has changed. */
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

  /** Records the broker starts that a fetch response reports. */
  advance(starts: string): void {
    this.note(
      this.#brokers.map((broker) => {
        const [directoryId = ''] = broker.start.split('/');
        return { ...broker, start: startOf(directoryId, incarnationAmong(starts, directoryId)) };
      }),
    );
  }

  /** Builds the header that lists the seen broker starts. It names several, as an address may lead to any broker. */
  headerFor(address: string): string {
    return this.#brokers
      .toSorted((a, b) => Number(b.address === address) - Number(a.address === address))
      .slice(0, NAMED_MAX)
      .map(({ start }) => start)
      .join(' ');
  }
}
