/** Finds out at which offsets partitions start. Each one starts as soon as its leader has answered. */
import type { ErrorCode } from '@relevo/base/errors';
import { toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';
import type { Isolation } from '../isolation.ts';
import { createListOffsetsSender, lookUpOffsets, offsetQueryOf } from '../offset-lookup.ts';
import type { OffsetLookupDeps, OffsetQuery } from '../offset-lookup.ts';
import { startPositionWireTimestamp } from './consumer-options.ts';
import type { StartPosition } from './consumer-options.ts';
import type { PartitionReader } from './partition-reader.ts';

export interface StartOffsetResolverEvents {
  /** The partition can be fetched from this offset on. */
  onFound(reader: PartitionReader, offset: number): void;
  /** Called when a leader answers the offset lookup with an error. The lookup is retried. */
  onRefused(reader: PartitionReader, code: ErrorCode, message: string): void;
  /** Called when the start offsets of these partitions cannot be looked up. */
  onFailed(readers: readonly PartitionReader[], error: RelevoError): void;
}

/** Whether a start position can resolve to the log end offset: `latest`, or a timestamp after the last record. */
export const mayResolveToLogEnd = (start: StartPosition | undefined): boolean =>
  start === 'latest' || (typeof start === 'object' && 'timestamp' in start);

export class StartOffsetResolver {
  readonly #deps: OffsetLookupDeps;
  readonly #isolation: Isolation;
  readonly #events: StartOffsetResolverEvents;
  #abort = new AbortController();

  constructor(deps: OffsetLookupDeps, isolation: Isolation, events: StartOffsetResolverEvents) {
    this.#deps = deps;
    this.#isolation = isolation;
    this.#events = events;
  }

  /** Resolves each partition's start position, such as `earliest` or a timestamp, to an offset. */
  resolve(readers: readonly PartitionReader[]): void {
    const open = new Map<OffsetQuery, PartitionReader>();
    for (const reader of readers) {
      const { start } = reader;
      if (start === undefined) continue;
      if (typeof start === 'object' && 'offset' in start) {
        reader.moveTo(start.offset, start.leaderEpoch);
      } else open.set(offsetQueryOf(reader, startPositionWireTimestamp(start)), reader);
    }
    if (open.size > 0) this.#lookUp(open);
  }

  /** Cancels the running offset lookups. New ones can still be started afterwards. */
  stop(): void {
    this.#abort.abort();
    this.#abort = new AbortController();
  }

  #lookUp(open: ReadonlyMap<OffsetQuery, PartitionReader>): void {
    const { signal } = this.#abort;
    /** Readers whose start time is after the last record. They start at the end of the log. */
    const late: PartitionReader[] = [];
    const options = {
      timeoutMs: Infinity,
      signal,
      ask: createListOffsetsSender(this.#isolation),
      onRefused: (query: OffsetQuery, code: ErrorCode, message: string): void => {
        const reader = open.get(query);
        if (reader?.start !== undefined && !signal.aborted) {
          this.#events.onRefused(reader, code, message);
        }
      },
    };
    lookUpOffsets(this.#deps, [...open.keys()], options, (query, found) => {
      const reader = open.get(query);
      if (reader?.start === undefined || signal.aborted) return;
      if (found.offset >= 0) {
        this.#events.onFound(reader, found.offset);
      } else {
        reader.start = 'latest';
        late.push(reader);
      }
    })
      .then(() => {
        if (late.length > 0 && !signal.aborted) this.resolve(late);
      })
      .catch((error: unknown) => {
        if (signal.aborted) return;
        const failure = toRelevoError('looking up the start offsets', error);
        const waiting = [...open.values()].filter(({ start }) => start !== undefined);
        this.#events.onFailed(waiting, failure);
      });
  }
}
