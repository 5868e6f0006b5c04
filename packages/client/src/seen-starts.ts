/**
 * The latest start of each broker that the client has seen. Every call names them, so that a broker
 * that was restored from an older copy can refuse it before a stale position is read or committed.
 */
import { incarnationAmong, laterStart, startOf } from '@relevo/base/incarnation';
import type { BrokerMetadata } from '@relevo/rpc/gen/client/metadata';

/** A start takes 50 bytes, and proxies limit the size of headers. */
const NAMED_MAX = 16;

export class SeenStarts {
  #brokers: readonly (BrokerMetadata & { readonly start: string })[] = [];

  /** The ids of the brokers' data directories. Brokers of earlier versions do not tell theirs. */
  get directoryIds(): readonly string[] {
    return this.#brokers.map(({ start }) => start.slice(0, start.indexOf('/')));
  }

  /** Call it with each list of brokers. An empty one means that none has changed. */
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

  /** Call it with the starts that come with records. */
  advance(starts: string): void {
    this.note(
      this.#brokers.map((broker) => {
        const [directoryId = ''] = broker.start.split('/');
        return { ...broker, start: startOf(directoryId, incarnationAmong(starts, directoryId)) };
      }),
    );
  }

  /** The header for a call. It also names other brokers, because an address may lead to any. */
  headerFor(address: string): string {
    return this.#brokers
      .toSorted((a, b) => Number(b.address === address) - Number(a.address === address))
      .slice(0, NAMED_MAX)
      .map(({ start }) => start)
      .join(' ');
  }
}
