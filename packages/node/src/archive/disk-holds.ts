/** Lists the reasons why deleted records may stay on the brokers' disks for longer than `erasure.deadline.ms`. */
import type { ClusterImage } from '@relevo/controller/image';
import type { BrokerUploads } from '@relevo/rpc/gen/cluster/archive';

/** Lists why brokers may keep deleted records beyond `erasure.deadline.ms`. `answers` has their status reports. */
export function diskErasureBlockers(
  image: ClusterImage,
  deadlineMs: number,
  answers: ReadonlyMap<number, BrokerUploads>,
): string[] {
  if (deadlineMs < 0) return [];
  const lagging = laggingReplicas(image);
  const holdsOf = (id: number): readonly string[] => {
    const answer = answers.get(id);
    if (answer === undefined)
      return ['it is down or does not answer: start it, or remove it and wipe its disk'];
    if (answer.erasureDeadlineMs !== deadlineMs)
      return ['it has another erasure.deadline.ms: set the same on all nodes'];
    if (!lagging.has(id)) return answer.erasureHolds;
    const why = `${lagging.get(id)} is out of sync or has no leader, and may miss deletions: see "relevo doctor"`;
    return [...answer.erasureHolds, why];
  };
  return [...image.brokers.keys()].flatMap((id) =>
    holdsOf(id).map((hold) => `erasure: broker ${id}: ${hold}`),
  );
}

/** Finds the brokers with a replica that is out of sync or leaderless, and names one such partition for each. */
function laggingReplicas(image: ClusterImage): Map<number, string> {
  const found = new Map<number, string>();
  for (const { name, partitions } of image.topicsById.values())
    for (const [number, { replicas, leader, isr }] of partitions.entries())
      for (const id of replicas)
        if (leader < 0 || !isr.includes(id)) found.set(id, `${name}-${number}`);
  return found;
}
