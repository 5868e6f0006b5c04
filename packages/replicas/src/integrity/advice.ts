/** The log lines that tell an operator what has happened to a replica, and what to do. */
import type { BrokerId, Offset } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type {
  ReplicaFailure,
  RoleStillNeededOfDamagedReplica,
  PartitionMetadataAndCatchUp,
  ElrLogComparisonWaitEvent,
} from '@relevo/replication/replica-completeness-state-machine';

/** The most partitions that one log line names. */
const NAMES_MAX = 10;

/** What to do about a replica on this broker whose log cannot be used. */
export function offlineReplicaAdvice(
  name: string,
  known: PartitionMetadataAndCatchUp['placement'] | undefined,
  localId: BrokerId,
  cause: ReplicaFailure['cause'],
): string {
  const isWhole = (id: BrokerId): boolean => id !== localId && known?.offline.includes(id) !== true;
  const others = [...(known?.isr ?? []), ...(known?.elr ?? [])].filter(isWhole);
  if (others.length > 0) {
    const ids = [...new Set(others)];
    const who = ids.length === 1 ? `broker ${ids[0]} has` : `brokers ${ids.join(', ')} have`;
    return cause === 'other'
      ? `${who} all acknowledged records: repair the disk and restart this broker`
      : `${who} all acknowledged records, and this replica is copied again automatically: check the disk`;
  }
  if (cause === 'damage') {
    return (
      'no other replica is known to have all acknowledged records: if the reason says what to do, do that. ' +
      'Otherwise stop this broker and restore the files, or keep only the records before the damage: ' +
      `\`relevo log accept-loss DATA ${name}\`` +
      ((known?.replicas.length ?? 1) > 1
        ? '. Or let another replica lead without these records (unclean.leader.election.enable)'
        : '')
    );
  }
  return (
    'no other replica is known to have all acknowledged records: repair the disk and restart this broker; ' +
    `if it then reports a failed write, \`relevo log accept-loss DATA ${name}\` accepts the remaining records`
  );
}

export function logDamagedReplicaInUse(
  logger: Logger,
  partition: string,
  reason: string,
  need: RoleStillNeededOfDamagedReplica,
): void {
  logger.error('a damaged replica stays in use: no other replica can replace it', {
    partition,
    reason,
    do:
      need === 'leads'
        ? 'no other replica is known to have all acknowledged records: this one keeps leading, and reads of ' +
          'damaged records fail. It is copied again when another replica is in sync: start the brokers of the other replicas, ' +
          'and check the disk'
        : 'too few other replicas are in sync (min.insync.replicas): this one keeps following, and is copied ' +
          'again when more are in sync: start the brokers of the other replicas, and check the disk',
  });
}

export function logFollowerNeedsDamagedRecords(
  logger: Logger,
  partition: string,
  follower: BrokerId,
  from: Offset,
): void {
  logger.error('a follower needs records that are damaged here', {
    partition,
    follower,
    from,
    do:
      'no other in-sync replica has them: start a broker that has them, or restore the files here; ' +
      'otherwise the follower can only catch up after retention has deleted them',
  });
}

const WAIT_WARNINGS: Readonly<Record<ElrLogComparisonWaitEvent, { event: string; do: string }>> = {
  extended: {
    event:
      'refusing writes: a follower has more records than this leader, and an eligible leader is away',
    do:
      'start the missing broker. If it is gone for good, set unclean.leader.election.enable on the topic: the follower ' +
      'then drops those records, which may have been acknowledged',
  },
  over: {
    event: 'leading without a comparison with the replicas that are away',
    do: 'start the other brokers: if the disk of this one has lost records, only they still have them',
  },
};

/** Warns that the new leaders of these partitions had to wait for offline replicas that may have more records. */
export function warnElectionWaitedForOfflineReplicas(
  logger: Logger,
  news: ElrLogComparisonWaitEvent,
  names: readonly string[],
): void {
  if (names.length === 0) return;
  const { event, do: advice } = WAIT_WARNINGS[news];
  logger.warn(event, { count: names.length, names: names.slice(0, NAMES_MAX), do: advice });
}
