/** What the faults of the scenario `progress` work with. */
import type { KeyMutualExclusionChecker } from '../../checkers/key-exclusion-checker.ts';
import type {
  SimulatedAppPartition,
  ClientProgressChecker,
} from '../../checkers/progress-checker.ts';
import type { Prng } from '../../world/prng.ts';
import type { SimulatedClusterFixture } from '../rig.ts';
import type { LivenessTestClientApps } from './applications.ts';
import type { ApplicationProcess } from './service.ts';

/** A fault lasts for this long, which is more than the checker waits for a reason or for a recovery. */
export const FAULT_DURATION_MS = 13_000;

/** The three brokers, by their part in a run. */
export interface FaultEpisodeBrokers {
  /** Leads the applications' partitions at the start. */
  readonly leader: number;
  readonly successor: number;
  readonly third: number;
}

export interface FaultEpisodeContext extends SimulatedClusterFixture, FaultEpisodeBrokers {
  readonly prng: Prng;
  readonly progress: ClientProgressChecker;
  readonly keys: KeyMutualExclusionChecker;
  readonly applications: LivenessTestClientApps;
  /** The size of the writer's buffer. */
  readonly bufferBytes: number;
}

/** Causes a fault, registers it with the checker, and resolves when it is healed. */
export type FaultEpisode = (setting: FaultEpisodeContext) => Promise<void>;

export const isConsumedByAppProcess =
  ({ host }: ApplicationProcess) =>
  ({ hosts }: SimulatedAppPartition): boolean =>
    hosts.includes(host);
