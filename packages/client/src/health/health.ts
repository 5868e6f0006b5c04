/** What `Relevo.health` reports. */
import type { StallCause } from '@relevo/base/stall-causes';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';

export interface HealthOptions {
  /** A handler without `timeoutMs` that hangs for this long makes `isLive` false. From 30,000 to Infinity. Default: 600,000. */
  readonly hangingMs?: number;
}

export interface Health {
  /** False if restarting the process would help. A cluster outage or a failing record leaves it true. */
  readonly isLive: boolean;
  /** Whether the client is live, connected and not closing, has joined its groups, and is not `unavailable`, `refused` or `superseded`. */
  readonly isReady: boolean;
  /** Why the client is not live or not ready, for people. */
  readonly reasons: readonly string[];
  /** Consumers, workers, processors and stream applications. */
  readonly readers: readonly PartHealth[];
  /** One entry for each topic with unacknowledged records, not for each producer: producers share their buffers. */
  readonly writers: readonly PartHealth[];
}

export interface PartHealth {
  /** A human-readable name, for example `a worker of queue "mail"`. */
  readonly name: string;
  /** `stalled` means that at least some work makes no progress, and `problems` says why. */
  readonly state: 'starting' | 'idle' | 'working' | 'paused' | 'stalled' | 'failed';
  /** How long the reader has been at its oldest unfinished record or call, to about 2 s. Missing if there is none. */
  readonly oldestUnfinishedMs?: number;
  /** The main problem comes first. */
  readonly problems: readonly HealthProblem[];
}

export interface HealthProblem {
  readonly cause: StallCause;
  /** A human-readable description of the problem. It never quotes a key or a value. */
  readonly message: string;
  /** How long the problem has lasted, if that is known. */
  readonly forMs?: number;
  /** The call that holds things up, for example `handler` or `onAssigned`. */
  readonly call?: string;
  readonly topic?: string;
  readonly partition?: number;
  readonly offset?: number;
}

/** The raw health of a consumer, worker or producer, before short-lived problems are filtered out. */
export interface RawClientHealth extends Omit<PartHealth, 'name'> {
  /** The records that the reader has taken but not finished, and that its `lag()` leaves out. */
  readonly inProgress?: readonly PartitionRecordCount[];
}

export type PartitionRecordCount = TopicPartition & { readonly records: number };
