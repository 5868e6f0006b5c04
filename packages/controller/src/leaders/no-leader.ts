import { joinAsProseList } from '@relevo/base/list-text';
import { hasNeverHadLeader } from '../image.ts';
import type { PartitionImage } from '../image.ts';

/** Explains why a partition has no leader, and what to do. */
export function whyNoLeader(known: PartitionImage): string {
  if (hasNeverHadLeader(known)) return 'it is new and will get its first leader shortly';
  const { isr, elr, offline, replicas } = known;
  const whole = [...isr, ...elr];
  const damaged = whole.filter((id) => offline.includes(id));
  const away = whole.filter((id) => !damaged.includes(id));
  if (away.length > 0) {
    const [only, ...others] = away;
    return others.length === 0
      ? `broker ${only} has all acknowledged records, but it is not serving: start it, or wait until it is ready`
      : `brokers ${joinAsProseList(away, 'and')} each have all acknowledged records, but none of them is serving: ` +
          'start one of them, or wait until one is ready';
  }
  if (damaged.length > 0) {
    const why = `the log on broker ${joinAsProseList(damaged, 'and')} cannot be used, and no other replica is known to have all acknowledged records`;
    return `${why}: see the log of that broker for the reason and what to do`;
  }
  return `no replica (${replicas.join(', ')}) is known to have all acknowledged records: only an unclean leader election can help (unclean.leader.election.enable)`;
}
