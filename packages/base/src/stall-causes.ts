/**
 * Why work does not move: the closed list that clients, brokers and tools share. A cause comes
 * before those that it can bring about, so the first one that applies is the one to report.
 */
export const STALL_CAUSES = [
  // An error has ended the reader.
  'stopped',
  // It could not start, because its definition does not fit the cluster or its stored state.
  'refused',
  // Another version of the application has taken over.
  'superseded',
  // It waits for the cluster: a leader, a coordinator, or enough in-sync replicas.
  'unavailable',
  'missing-topic',
  // It waits for a system outside the cluster, such as the database of a connector.
  'external',
  // A send waits for room in the producers' buffer.
  'buffer-full',
  // A call of the application's code has not returned.
  'hanging',
  // A record fails again and again.
  'failing',
  // Other keys cannot get further ahead of one unfinished record.
  'holding',
  // A key's first job is postponed, and so many follow it that other keys wait too.
  'postponed',
  // An open transaction hides the records after it.
  'transaction',
  // Records are fetched, but the application does not ask for them.
  'unread',
] as const;

export type StallCause = (typeof STALL_CAUSES)[number];

/** Compares for a sort that puts the main problem first: by the order of `STALL_CAUSES`, then the oldest. */
export const compareStallCauses = (
  a: { readonly cause: StallCause; readonly forMs?: number },
  b: { readonly cause: StallCause; readonly forMs?: number },
): number =>
  STALL_CAUSES.indexOf(a.cause) - STALL_CAUSES.indexOf(b.cause) || (b.forMs ?? 0) - (a.forMs ?? 0);
