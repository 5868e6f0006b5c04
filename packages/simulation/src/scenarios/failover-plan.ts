/**
 * What a run does, drawn from its seed before it begins. Each run draws its own fault rates (swarm
 * testing), so runs differ in which faults are frequent.
 */
import type { NodeOutageKind } from '../faults/outages.ts';
import type { ClientLoadPlan } from '../workloads/topic-plan.ts';
import type { Prng } from '../world/prng.ts';
import type { NetworkLinkProfile } from '../world/simulated-connection.ts';
import type { DiskLatency } from '../world/simulated-disk.ts';

export type FaultKind =
  | NodeOutageKind
  /** The host is cut off in one direction. */
  | 'oneWay'
  /** All brokers lose power at once. */
  | 'powerCutAll'
  /**
   * All brokers lose power, or are killed, at once, and some replicas of each partition come back
   * damaged.
   */
  | 'damagedRestart'
  /** Like `damagedRestart`, but all brokers except the last stop cleanly, one after the other. */
  | 'stoppedRestart';

/** What a fault waits for. These are the moments at which a cluster is most vulnerable. */
export type FaultTrigger =
  | 'time'
  /** A replica has just joined the in-sync set. */
  | 'isrGrown'
  /** A leader has just been elected. */
  | 'elected'
  /** A follower has just truncated its log to follow a leader. */
  | 'truncated';

export interface PlannedFailoverFault {
  readonly kind: FaultKind;
  readonly trigger: FaultTrigger;
  /** Delay of the fault after its trigger, or after the start of the round. */
  readonly afterMs: number;
  /** How long the fault lasts. */
  readonly lastsMs: number;
}

export interface FailoverScenarioPlan extends Omit<ClientLoadPlan, 'oldestMs' | 'follows'> {
  readonly profile: NetworkLinkProfile;
  readonly lanes: number;
  readonly windowBytes: number;
  readonly diskLatency: DiskLatency;
  readonly clockDrift: number;
  readonly partitions: number;
  /** The faults of a round overlap. Between two rounds the cluster must become healthy. */
  readonly rounds: readonly (readonly PlannedFailoverFault[])[];
}

const FAULT_KINDS: readonly FaultKind[] = [
  ...(['kill', 'powerCut', 'powerCut', 'silentPowerCut'] as const),
  ...(['pause', 'isolate', 'oneWay', 'powerCutAll'] as const),
];

export function drawFailoverScenarioPlan(prng: Prng): FailoverScenarioPlan {
  const wild = prng.chance(0.5);
  const rounds = Array.from({ length: prng.integer(1, 3) }, (_, round) =>
    Array.from({ length: prng.pick([1, 1, 2, 3]) }, (_, index) => drawFault(prng, round, index)),
  );
  return {
    profile: {
      minMs: 0.02,
      meanMs: prng.pick([0.05, 0.2, 1, 3]),
      tailChance: wild ? prng.pick([0, 0.001, 0.01]) : 0,
      tailMs: prng.pick([5, 50, 200]),
      breakChance: wild ? prng.pick([0, 0, 0.0001, 0.0005]) : 0,
      bytesPerMs: prng.pick([5_000, 100_000, 1_000_000]),
    },
    lanes: prng.pick([1, 1, 4]),
    windowBytes: prng.pick([2 ** 16, 2 ** 20, 2 ** 23]),
    diskLatency: {
      sync: { meanMs: prng.pick([0.1, 0.5, 3]), tailChance: 0.002, tailMs: prng.pick([5, 100]) },
      read: { meanMs: 0.05, tailChance: 0.001, tailMs: 20 },
    },
    clockDrift: prng.pick([0, 1e-4, 1e-3]),
    partitions: prng.integer(1, 6),
    producers: prng.integer(1, 2),
    lingerMs: prng.pick([0, 1, 5]),
    sendEveryMs: prng.pick([5, 10, 20]),
    valueBytesMax: prng.pick([20, 200, 5_000]),
    deliveryTimeoutMs: prng.pick([120_000, 120_000, 3_000]),
    rounds,
  };
}

/**
 * Picks a random fault; a run's first is always a power cut. The first fault of each round starts
 * after a delay. The others may instead wait for an event such as a leader election.
 */
function drawFault(prng: Prng, round: number, index: number): PlannedFailoverFault {
  const trigger =
    index === 0 ? 'time' : prng.pick<FaultTrigger>(['time', 'isrGrown', 'elected', 'truncated']);
  return {
    kind: round + index === 0 ? 'powerCut' : prng.pick(FAULT_KINDS),
    trigger,
    afterMs: trigger === 'time' ? prng.between(200, 1_500) : prng.pick([0, prng.exponential(5)]),
    lastsMs: prng.pick([100, 500, 2_000, 4_000]) * prng.between(0.5, 1.5),
  };
}

/** Formats a fault, as in `powerCut for 812 ms, 3 ms after elected`. */
export const describeFault = ({ kind, trigger, afterMs, lastsMs }: PlannedFailoverFault): string =>
  `${kind} for ${Math.round(lastsMs)} ms, ${Math.round(afterMs)} ms after ${trigger}`;
