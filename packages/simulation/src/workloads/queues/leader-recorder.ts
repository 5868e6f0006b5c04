/**
 * Records the calls from a broker's protocol handlers to its share partitions, for this workload's
 * queue only. Workers alone cannot tell when a lock began or ended, because messages are late and
 * the SDK fetches ahead.
 */
import { partitionName } from '@relevo/base/ids';
import type { AcknowledgeRequest } from '@relevo/node/peers/calls/queues';
import { findTopicOfPartition } from '@relevo/queues/shares/partition-leaders';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import type { BrokerParts } from '@relevo/server/node-types';
import type { Acknowledgement, WorkerDecision, QueueLeaderEvent } from './queue-history.ts';
import { QUEUE_NAME, formatJobPosition, offsetsIn } from './queue-context.ts';
import type { QueueWorkloadContext } from './queue-context.ts';
import { ackOutcomeOfCode } from './work.ts';

export function recordQueueLeaderEvents(
  { world, history, topics }: QueueWorkloadContext,
  { shares, partitions, image }: BrokerParts,
): void {
  const acquire = shares.acquire.bind(shares);
  const acknowledge = shares.acknowledge.bind(shares);
  const claim = shares.claim.bind(shares);
  const releaseAll = shares.releaseAll.bind(shares);
  const factsOf = (holder: string, at: PartitionAddress) => ({
    holder,
    atMs: world.nowMs,
    leaderEpoch: partitions.led(at)?.leaderEpoch ?? -1,
  });
  /** The leader epoch of each job's last delivery. The job's acknowledgement is recorded under that same epoch. */
  const deliveryEpochs = new Map<string, number>();
  const topicOf = (at: PartitionAddress): string =>
    findTopicOfPartition(image(), at)?.name ?? at.topicId;
  const record = (event: QueueLeaderEvent): void => {
    history.atLeaders.push(event);
    if (event.action === 'deliver') deliveryEpochs.set(event.job, event.leaderEpoch);
    const what = event.action === 'leave' ? event.partition : event.job;
    world.note(event.action, event.holder, `${what}, leader epoch ${event.leaderEpoch}`);
  };

  shares.acquire = (request, done) =>
    acquire(request, (outcome) => {
      if (request.group !== QUEUE_NAME) return done(outcome);
      for (const { at, ranges } of outcome.partitions.filter((part) => part.kind === 'acquired')) {
        for (const range of ranges) {
          const facts = { ...factsOf(request.member, at), attempt: range.deliveryCount };
          for (const offset of offsetsIn(range))
            record({
              ...facts,
              action: 'deliver',
              job: formatJobPosition(at.partition, offset, topicOf(at)),
            });
        }
      }
      done(outcome);
    });

  shares.claim = (request, done) =>
    claim(request, (outcome) => {
      const { group, member, at, jobs } = request;
      if (group !== QUEUE_NAME || 'code' in outcome) return done(outcome);
      for (const each of jobs) {
        const job = formatJobPosition(at.partition, each.offset, topicOf(at));
        world.count(`claim: ${outcome.get(each) ?? 'granted'}`);
        if (!outcome.has(each))
          record({
            ...factsOf(member, at),
            action: 'deliver',
            job,
            attempt: each.attempt,
            isClaim: true,
          });
      }
      done(outcome);
    });

  shares.acknowledge = (request, done) => {
    if (request.group !== QUEUE_NAME) return acknowledge(request, done);
    const { member, at, acknowledgements } = request;
    const open: Pick<Acknowledgement, 'outcome' | 'answeredMs'> = {
      outcome: 'unknown',
      answeredMs: Infinity,
    };
    const events = acknowledgements.flatMap((range) =>
      offsetsIn(range).map((offset) => {
        const job = formatJobPosition(at.partition, offset, topicOf(at));
        const facts = factsOf(member, at);
        const leaderEpoch = deliveryEpochs.get(job) ?? facts.leaderEpoch;
        return { ...facts, ...decisionOf(range), ...open, job, leaderEpoch };
      }),
    );
    events.forEach(record);
    acknowledge(request, (refusal) => {
      for (const event of events) {
        event.outcome = ackOutcomeOfCode(refusal?.code ?? 'NONE');
        event.answeredMs = world.nowMs;
      }
      done(refusal);
    });
  };

  shares.releaseAll = (member, some) => {
    if (member.group !== QUEUE_NAME) return releaseAll(member, some);
    const all = topics
      .flatMap((name) => image().topicsByName.get(name) ?? [])
      .flatMap((topic) =>
        topic.partitions.map((_, partition) => ({ topicId: topic.id, partition })),
      );
    for (const at of some ?? all)
      record({
        ...factsOf(member.member, at),
        action: 'leave',
        partition: partitionName(topicOf(at), at.partition),
      });
    releaseAll(member, some);
  };
}

function decisionOf(range: AcknowledgeRequest['acknowledgements'][number]): WorkerDecision {
  if (range.type === 'gap')
    throw new Error('a job was acknowledged as a gap, but the topic has none');
  if (range.type === 'release' || range.type === 'postpone')
    return { action: range.type, delayMs: range.delayMs };
  return { action: range.type === 'progress' ? 'renew' : range.type };
}
