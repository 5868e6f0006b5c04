/** What the faults of the scenario `progress` work with. */
import type { KeyHolders } from '../../checkers/key-holders.ts';
import type { LanePlace, ProgressChecker } from '../../checkers/progress-checker.ts';
import type { Prng } from '../../world/prng.ts';
import type { Rig } from '../rig.ts';
import type { Applications } from './applications.ts';
import type { Service } from './service.ts';

/** A fault lasts for this long, which is more than the checker waits for a reason or for a recovery. */
export const LASTS_MS = 13_000;

/** The three brokers, by their part in a run. */
export interface Roles {
  /** Leads the applications' partitions at the start. */
  readonly leader: number;
  readonly successor: number;
  readonly third: number;
}

export interface Setting extends Rig, Roles {
  readonly prng: Prng;
  readonly progress: ProgressChecker;
  readonly keys: KeyHolders;
  readonly applications: Applications;
  /** The size of the writer's buffer. */
  readonly bufferBytes: number;
}

/** Causes a fault, registers it with the checker, and resolves when it is healed. */
export type Episode = (setting: Setting) => Promise<void>;

export const lanesOf =
  ({ host }: Service) =>
  ({ hosts }: LanePlace): boolean =>
    hosts.includes(host);
