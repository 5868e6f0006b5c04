/** What the faults of the scenario `progress` work with. */
import type { KeyExclusionChecker } from '../../checkers/key-exclusion-checker.ts';
import type { ApplicationPartition, ProgressChecker } from '../../checkers/progress-checker.ts';
import type { Prng } from '../../world/prng.ts';
import type { ClusterFixture } from '../rig.ts';
import type { Applications } from './applications.ts';
import type { ApplicationProcess } from './service.ts';

/** A fault lasts for this long, which is more than the checker waits for a reason or for a recovery. */
export const FAULT_DURATION_MS = 13_000;

/** The three brokers, by their part in a run. */
export interface BrokerRoles {
  /** Leads the applications' partitions at the start. */
  readonly leader: number;
  readonly successor: number;
  readonly third: number;
}

export interface EpisodeContext extends ClusterFixture, BrokerRoles {
  readonly prng: Prng;
  readonly progress: ProgressChecker;
  readonly keys: KeyExclusionChecker;
  readonly applications: Applications;
  /** The size of the writer's buffer. */
  readonly bufferBytes: number;
}

/** Causes a fault, registers it with the checker, and resolves when it is healed. */
export type FaultEpisode = (setting: EpisodeContext) => Promise<void>;

export const partitionProgressOf =
  ({ host }: ApplicationProcess) =>
  ({ hosts }: ApplicationPartition): boolean =>
    hosts.includes(host);
