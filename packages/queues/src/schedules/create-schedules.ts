/** Builds the service for schedules, their coordinator, and the writer of their ticks. */
import { brokerId, uuid } from '@relevo/base/ids';
import { userRecreationEpoch } from '@relevo/controller/parts/deleted-users';
import { checkTopicStateAllows, topicStateError } from '@relevo/controller/topics/topic-state';
import type { ScheduleCoordinatorCallTypes } from '@relevo/coordination/schedules/schedule-calls';
import { ScheduleShard } from '@relevo/coordination/schedules/schedule-shard';
import type { ScheduleShardDeps } from '@relevo/coordination/schedules/schedule-shard';
import type { NextTickTimeFunction } from '@relevo/coordination/schedules/stored-schedule';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { CoordinatorRouterDeps } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import { scheduleCoordinatorCalls } from '@relevo/node/coordinators/schedule-peers';
import { defineLocalCoordinatorCall } from '@relevo/node/peers/calls/local-shard-call';
import { deadLetterPrincipalMayWrite } from '@relevo/services/core/owners';
import { ScheduleService } from './schedules.ts';
import type { ScheduleServiceDeps } from './schedules.ts';
import { ScheduleTickWriter } from './tick-writer.ts';
import type { ScheduleTickWriterDeps } from './tick-writer.ts';
import { nextScheduledTime } from './timing.ts';

type Deps = CoordinatorRouterDeps &
  Omit<ScheduleServiceDeps & ScheduleTickWriterDeps, 'coordinator' | 'peers'>;

export function createScheduleService(
  config: NodeConfig,
  deps: Deps,
): { readonly schedules: ScheduleService; readonly component: NodeComponent } {
  const replicationSetting = 'offsets.topic.replication.factor';
  const rules = rulesOf(deps);
  let shard: ScheduleShard | undefined;
  const coordinator: ScheduleTickWriterDeps['coordinator'] = new InternalTopicCoordinatorRouter(
    deps,
    {
      call: defineLocalCoordinatorCall<ScheduleCoordinatorCallTypes>(SCHEDULES_TOPIC),
      brokerId: brokerId(config['node.id']),
      partitions: 1,
      replicationFactor: config[replicationSetting],
      segmentBytes: config['offsets.topic.segment.bytes'],
      names: { feature: 'schedules', key: 'service', replicationSetting },
      newShard: () => (shard = new ScheduleShard(rules)),
      lost: () => (shard = undefined),
      notify: ({ waitsUntilMs, missed, ...id }) => {
        if (missed !== undefined) writer.reportMissed(id, missed);
        else if (waitsUntilMs !== undefined) writer.reportWait(id, waitsUntilMs);
        else void writer.writeDue(id);
      },
    },
  );
  const writer = new ScheduleTickWriter({ ...deps, coordinator });
  const peers = scheduleCoordinatorCalls(coordinator, deps.brokerCalls);
  const countFailing = (): number =>
    (shard?.list() ?? []).filter((one) => one.problem && !rules.topicProblem(one.topicId)).length;
  deps.metrics.measure(
    'relevo_schedules_failing',
    'Schedules that cannot write, other than those of deleted, frozen or mirrored topics',
    () => [{ labels: {}, value: countFailing() }],
  );
  return {
    schedules: new ScheduleService({ ...deps, coordinator, peers }),
    component: { name: 'schedules', routes: peers.routes, stop: () => coordinator.stop() },
  };
}

const rulesOf = ({ image, access }: Deps): ScheduleShardDeps => ({
  nextTime: rememberingLast(nextScheduledTime),
  isStored: (topicId) => image().storedTopics.has(uuid(topicId)),
  checkChangeable: (topicId) =>
    checkTopicStateAllows(image(), topicId, 'append', 'change its schedules'),
  topicProblem: (topicId) =>
    image().topicsById.has(uuid(topicId))
      ? topicStateError(image(), topicId, 'append', 'run its schedules here')?.message
      : 'its topic is deleted: restore the topic, or remove the schedule',
  ownerProblem({ topicId, owner }) {
    const topic = image().topicsById.get(uuid(topicId))?.name ?? '';
    if (userRecreationEpoch(image(), owner.user) > owner.epoch)
      return `its owner "${owner.user}" was deleted: declare the schedule again`;
    return deadLetterPrincipalMayWrite(access, owner, topic)
      ? undefined
      : `its owner "${owner.user}" lacks the right "write" on topic "${topic}": grant it, or declare the schedule again with a login that has it`;
  },
});

/** Schedules that are due together mostly have the same cron expression, whose next time is slow to compute. */
function rememberingLast(compute: NextTickTimeFunction): NextTickTimeFunction {
  let last = { question: '', nextMs: 0 };
  return (timing, afterMs) => {
    const question = `${timing.everyMs} ${timing.timeZone} ${afterMs} ${timing.cron}`;
    if (question !== last.question) last = { question, nextMs: compute(timing, afterMs) };
    return last.nextMs;
  };
}
