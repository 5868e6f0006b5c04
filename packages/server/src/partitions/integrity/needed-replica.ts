/**
 * Decides whether a replica whose log cannot be repaired (`repairs.ts`) must stay in use because no
 * other replica can replace it. Otherwise it leaves at once and is copied again.
 *
 *     leads, another is in the ISR or ELR     leaves: the other one has the damaged records
 *     leads, nobody else has all records      keeps leading; reads of damaged records fail
 *     follows, enough others in sync          leaves
 *     follows, too few others (min.insync)    keeps following: new records are intact here
 *     not in the in-sync set                  leaves
 *
 * It leaves as soon as it is not needed any more. Damaged records are never served, and keeping the
 * replica loses no acknowledged records: the other copies are the same with or without it.
 */
import type { BrokerId } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import type { ClusterImage } from '@relevo/controller/image';
import { minInSync, topicSettings } from '@relevo/controller/topic-config';
import type { TopicSettings } from '@relevo/controller/topic-config';
import { partitionImage } from '../../metadata/partition-image.ts';
import type { Partition } from '../partition.ts';

export type Need = 'leads' | 'follows' | 'none';

export function needOf(
  image: ClusterImage,
  { topicId, number }: Pick<Partition, 'topicId' | 'number'>,
  localId: BrokerId,
  topicDefaults: TopicSettings,
): Need {
  const topic = image.topicsById.get(topicId);
  const known = partitionImage(image, topicId, number);
  if (topic === undefined || known === undefined || isMutated('damaged-replica-leaves')) {
    return 'none';
  }
  const { isr, elr, offline, leader, replicas } = known;
  if (!isr.includes(localId) || offline.includes(localId)) return 'none';
  if (isMutated('damaged-replica-stays')) return leader === localId ? 'leads' : 'follows';
  const isFit = (id: BrokerId): boolean => {
    const broker = image.brokers.get(id);
    const serves = broker?.fenced === false && !broker.shuttingDown;
    return id !== localId && serves && !offline.includes(id);
  };
  const others = isr.filter(isFit).length;
  if (leader === localId) return others === 0 && !elr.some(isFit) ? 'leads' : 'none';
  const minIsr = minInSync(topicSettings(topic.config, topicDefaults), replicas.length);
  // If the others can never be enough, it would wait forever.
  return others < minIsr && replicas.length > minIsr ? 'follows' : 'none';
}

/** What to do about a damaged replica that stays in use. */
export const adviceOfNeed = (need: Exclude<Need, 'none'>): string =>
  need === 'leads'
    ? 'no other replica is known to have all acknowledged records: this one keeps leading, and reads of ' +
      'damaged records fail. It is copied again when another replica is in sync: start the brokers of the other replicas, ' +
      'and check the disk'
    : 'too few other replicas are in sync (min.insync.replicas): this one keeps following, and is copied ' +
      'again when more are in sync: start the brokers of the other replicas, and check the disk';
