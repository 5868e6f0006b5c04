/** Idle replicas close their files. This checks that damage done meanwhile is noticed at reopening (invariant L7). */
import type { PartitionIo } from '@relevo/replicas/partition-io';
import { PartitionManager } from '@relevo/replicas/partition-manager';
import type { Partition } from '@relevo/replicas/partition';
import type { LogLine, SimulationWorld } from '../world/simulation-world.ts';

const LOOK_MS = 50;
const NOTICES = /^a log is damaged|^a replica is offline|^a damaged replica stays/;

interface Brokers {
  readonly world: SimulationWorld;
  readonly ids: readonly number[];
  hostOf(id: number): string;
  serves(id: number): boolean;
  parts(id: number): { readonly partitions: PartitionIo } | undefined;
}

/** Returns the replicas that have an open log on this broker. Empty if the broker is not running. */
export function openReplicasOnBroker(cluster: Brokers, id: number): Partition[] {
  const partitions = cluster.serves(id) ? cluster.parts(id)?.partitions : undefined;
  if (!(partitions instanceof PartitionManager)) return [];
  return [...partitions.replicas.values()].filter(({ isOpen }) => isOpen);
}

export const isIdleWithClosedFiles = ({ isAwake, log }: Partition): boolean =>
  !isAwake && log.needsCheck;

/** Counts for the coverage report how often replicas go idle, wake up, and close or recheck their files. */
export async function countIdleReplicaEvents(cluster: Brokers): Promise<never> {
  const { world } = cluster;
  const [quiet, closed] = [new WeakSet<Partition>(), new WeakSet<Partition>()];
  const hasChanged = (set: WeakSet<Partition>, one: Partition, isIn: boolean): boolean => {
    const wasIn = set.delete(one);
    if (isIn) set.add(one);
    return wasIn !== isIn;
  };
  for (;;) {
    for (const one of cluster.ids.flatMap((id) => openReplicasOnBroker(cluster, id))) {
      if (hasChanged(quiet, one, !one.isAwake))
        world.count(one.isAwake ? 'quiet: woke' : 'quiet: fell quiet');
      if (hasChanged(closed, one, one.log.needsCheck))
        world.count(one.log.needsCheck ? 'quiet: closed its files' : 'quiet: checked its files');
    }
    await world.sleep(4 * LOOK_MS);
  }
}

/**
 * Call it after damaging the closed files of an idle replica. Fails the run if the replica leads,
 * follows or appends before it has reported the damage. Resolves when it has reported it, or when
 * its broker has stopped, or the records were deleted.
 */
export async function expectDamageDetected(
  cluster: Brokers,
  id: number,
  replica: Partition,
): Promise<void> {
  const { world } = cluster;
  const { name, leader, follower, logEndOffset, localLogStartOffset } = replica;
  const misstep = (): string | undefined => {
    if (replica.logEndOffset > logEndOffset) return 'appends to';
    if (replica.leader !== undefined && replica.leader !== leader) return 'leads';
    const follows =
      replica.follower !== follower && replica.follower?.replica.isSubscribed === true;
    return follows ? 'subscribes to' : undefined;
  };
  const look = (): void => {
    const isThere = openReplicasOnBroker(cluster, id).includes(replica);
    if (!isThere || replica.localLogStartOffset > localLogStartOffset)
      world.logListeners.delete(listener);
    else if (misstep() !== undefined)
      world.fail(new Error(`L7: broker ${id} ${misstep()} ${name}, unaware of its damaged files`));
  };
  const listener = ({ process, event, fields: { partition } }: LogLine): void => {
    if (process !== cluster.hostOf(id) || partition !== name || !NOTICES.test(event)) return;
    look();
    world.count('quiet: noticed its damage');
    world.logListeners.delete(listener);
  };
  world.logListeners.add(listener);
  for (; world.logListeners.has(listener); await world.sleep(LOOK_MS)) look();
}
