import type { BrokerId } from '@relevo/base/ids';
import type { PartitionImage } from '@relevo/controller/image';
import type { Partition } from '../partition.ts';

/**
 * What to do about a replica on this broker whose log cannot be used. `isDamaged`: durable bytes
 * are damaged or missing. `needsCopy`: it is copied again if another replica has all records.
 */
export function adviceFor(
  name: string,
  known: PartitionImage | undefined,
  localId: BrokerId,
  { isDamaged, needsCopy }: Pick<Partition, 'needsCopy' | 'isDamaged'>,
): string {
  const isWhole = (id: BrokerId): boolean => id !== localId && known?.offline.includes(id) !== true;
  const others = [...(known?.isr ?? []), ...(known?.elr ?? [])].filter(isWhole);
  if (others.length > 0) {
    const ids = [...new Set(others)];
    const who = ids.length === 1 ? `broker ${ids[0]} has` : `brokers ${ids.join(', ')} have`;
    return needsCopy
      ? `${who} all acknowledged records, and this replica is copied again automatically: check the disk`
      : `${who} all acknowledged records: repair the disk and restart this broker`;
  }
  if (isDamaged) {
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
