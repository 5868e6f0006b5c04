/** Random input: the records of all topics, in the order in which they are written. */
import { partitionForKey } from '@relevo/client/internal';
import type { Prng } from '@relevo/simulation/prng';

export interface Item {
  readonly n: number;
  /** Its clock was wrong. No backlog can tell its exact place, so steps that depend on the order pass it by. */
  readonly isAhead?: boolean;
}

export interface Row {
  readonly key: string;
  readonly value: Item;
  readonly timestamp: number;
  /** Under the plain rule: the highest timestamp of its input partition up to it. Results of windows and joins have none. */
  readonly highestMs?: number;
  readonly wallMs?: number;
}

export interface Written extends Row {
  readonly topic: string;
  readonly wallMs: number;
}

export const START_MS = Date.UTC(2030, 0);
export const GRACE_MS = 10_000;
export const KEYS = 7;
const RECORDS = 240;
/** The length that the manual promises. */
const RUN_MAX = 16;

export const below = (random: Prng, count: number): number => Math.floor(random.float() * count);

export function randomHistory(
  random: Prng,
  topics: readonly string[],
  { partitions, hasDisorder }: { readonly partitions: number; readonly hasDisorder: boolean },
): Written[] {
  const history: Written[] = [];
  const gapMaxMs = random.pick([300, 3_000, 10_000]);
  /** For each partition: how many right timestamps must come before its next run. */
  const owed = new Map<string, number>();
  let wallMs = START_MS;
  const write = (topic: string, key: string, errorMs: number): void => {
    wallMs += 1 + below(random, errorMs > 0 ? 10 : gapMaxMs);
    const value = { n: below(random, 1_000), ...(errorMs > 0 && { isAhead: true }) };
    history.push({ topic, key, value, wallMs, timestamp: wallMs + errorMs });
  };
  while (history.length < RECORDS) {
    const topic = random.pick(['in', ...topics]);
    const key = `k${below(random, KEYS)}`;
    const partition = `${topic}-${partitionForKey(key, partitions)}`;
    if ((owed.get(partition) ?? 0) <= 0 && random.chance(0.04)) {
      // Being a little ahead is a kind of disorder.
      const errorsMs = [...(hasDisorder ? [3_000, 15_000, 90_000] : []), 3_000_000, 86_400_000];
      const errorMs = random.pick(errorsMs);
      for (let left = random.pick([1, 2, 5, RUN_MAX]); left > 0; left--) write(topic, key, errorMs);
      owed.set(partition, RUN_MAX + 1);
    }
    write(topic, key, hasDisorder && random.chance(0.5) ? -below(random, GRACE_MS + 1) : 0);
    owed.set(partition, (owed.get(partition) ?? 0) - 1);
  }
  // If wrong timestamps outnumber the right ones after them, a backlog cannot tell which are which.
  for (const { topic, key } of history.filter(({ value }) => value.isAhead)) {
    const partition = `${topic}-${partitionForKey(key, partitions)}`;
    for (let left = owed.get(partition) ?? 0; left > 0; left--) write(topic, key, 0);
    owed.delete(partition);
  }
  return history;
}

/** Most clocks are right, but records are up to 5 minutes on their way. Many lie exactly on the edge of a window. */
export function lateHistory(
  random: Prng,
  topics: readonly string[],
  partitions: number,
): Written[] {
  const highest = new Map<string, number>();
  const gapMaxMs = random.pick([1_000, 3_000]);
  let wallMs = START_MS;
  return Array.from({ length: RECORDS }, () => {
    const [topic, key] = [random.pick(['in', 'in', ...topics]), `k${below(random, KEYS)}`];
    const partition = `${topic}-${partitionForKey(key, partitions)}`;
    wallMs += 1 + below(random, gapMaxMs);
    const sentMs = wallMs - below(random, random.pick([-2_000, 0, 30_000, 150_000, 300_000]));
    const timestamp = sentMs - (sentMs % random.pick([1, 1_000]));
    const highestMs = Math.max(timestamp, highest.get(partition) ?? 0);
    highest.set(partition, highestMs);
    return { topic, key, value: { n: below(random, 1_000) }, wallMs, timestamp, highestMs };
  });
}
