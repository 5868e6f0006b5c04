/**
 * Monitors name every topic or partition of a cluster in one request. Such a request is handled in
 * parts, each in a turn of its own, so that it stays within the limits of the services, and other
 * clients and the broker's heartbeats go on meanwhile.
 */
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import type { Caller } from '@relevo/services/core/caller';
import { apiNameOf } from './door-metrics.ts';

/** How many topics and partitions a part has. They take a few milliseconds. */
const PART_SIZE_MAX = 2_000;

export interface SlicedWorkDeps {
  readonly threadBudget: Pick<EventLoopTimeBudget, 'waitForTurn'>;
}

export interface TimeSlicedRequestWork<Entry, Result> {
  /** The API and the caller whose time is used. */
  readonly key: number;
  readonly caller: Caller;
  /** What an entry costs, in partitions. It is never divided: clients expect each topic once. */
  readonly sizeOf: (entry: Entry) => number;
  readonly handle: (part: readonly Entry[]) => Promise<readonly Result[]> | readonly Result[];
}

/** Returns the results of all parts, in order. Entries that fit into one part are handled at once. */
export async function processInSlices<Entry, Result>(
  { threadBudget }: SlicedWorkDeps,
  entries: readonly Entry[],
  { key, caller, sizeOf, handle }: TimeSlicedRequestWork<Entry, Result>,
): Promise<readonly Result[]> {
  const parts = partsOf(entries, sizeOf);
  if (parts.length <= 1) return handle(entries);
  const results: (readonly Result[])[] = [];
  for (const part of parts) {
    await threadBudget.waitForTurn(caller, `Kafka ${apiNameOf(key)}`);
    results.push(await handle(part));
  }
  return results.flat();
}

function partsOf<Entry>(entries: readonly Entry[], sizeOf: (entry: Entry) => number): Entry[][] {
  const parts: Entry[][] = [];
  let room = 0;
  for (const entry of entries) {
    const size = sizeOf(entry);
    if (size > room) {
      parts.push([]);
      room = PART_SIZE_MAX;
    }
    parts.at(-1)?.push(entry);
    room -= size;
  }
  return parts;
}
