/** Declares, lists and removes schedules for clients of any protocol. */
import { ApiError } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import { userRecreationEpoch } from '@relevo/controller/parts/deleted-users';
import { lastTopicNameOf } from '@relevo/controller/metadata/topic-image';
import { mayManageSchedule } from '@relevo/coordination/schedules/schedule-calls';
import type { ScheduleCaller } from '@relevo/coordination/schedules/schedule-calls';
import { SCHEDULE_CATCH_UP_POLICIES } from '@relevo/domain/schedules';
import type { Schedule, ScheduleTiming } from '@relevo/domain/schedules';
import type { ScheduleCoordinatorCalls } from '@relevo/node/coordinators/schedule-peers';
import type { AccessControl } from '@relevo/services/core/access';
import { auditActorOf } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import { splitIntoBatches } from '@relevo/services/relay/portions';
import type { RecordToProduce } from '@relevo/services/relay/records';
import { storedScheduleRecord, scheduleTickRecord } from './tick-record.ts';
import type { ScheduleTickWriterDeps } from './tick-writer.ts';
import { validateScheduleTiming } from './timing.ts';

/** A name begins with no dot or dash, so that it can be a part of a URL and an argument of a command. */
const NAME = /^\w[\w.:-]{0,199}$/;

type Named = Pick<Schedule, 'topic' | 'name'>;

interface NewSchedule
  extends Named, ScheduleTiming, Pick<RecordToProduce, 'key' | 'value' | 'headers'> {
  readonly catchUp?: string | undefined;
}

export interface ScheduleServiceDeps
  extends RetryDeps, Pick<ScheduleTickWriterDeps, 'image' | 'freshness' | 'relay' | 'coordinator'> {
  readonly access: AccessControl;
  readonly peers: ScheduleCoordinatorCalls;
}

export class ScheduleService {
  readonly #deps: ScheduleServiceDeps;

  constructor(deps: ScheduleServiceDeps) {
    this.#deps = deps;
  }

  /** Creates or changes a schedule. Returns the planned time of its first unwritten tick. */
  async declare(caller: Caller, wanted: NewSchedule): Promise<number> {
    const { access, freshness, relay, clock } = this.#deps;
    const { name } = wanted;
    access.check(caller, 'declareSchedule', 'topic', wanted.topic);
    if (!NAME.test(name)) {
      const message = `the name ${JSON.stringify(name.slice(0, 200))} is not valid: use 1 to 200 letters, digits and . _ : -, and begin with a letter or digit`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    const catchUp = SCHEDULE_CATCH_UP_POLICIES.find((one) => one === (wanted.catchUp ?? 'latest'));
    if (catchUp === undefined)
      throw new ApiError(
        'INVALID_REQUEST',
        `catchUp must be one of ${SCHEDULE_CATCH_UP_POLICIES.join(', ')}`,
      );
    const [timing, record] = [validateScheduleTiming(wanted), storedScheduleRecord(wanted)];
    await freshness.untilCurrent();
    const topic = await relay.producer.topic(wanted.topic);
    if (topic.internal)
      throw new ApiError(
        'INVALID_REQUEST',
        `only brokers write to the internal topic "${topic.name}"`,
      );
    // Check the record's size and schema now, so that the caller need not wait for a tick to fail.
    const records = [scheduleTickRecord(record, name, clock.wallMs())];
    splitIntoBatches(topic.name, records, relay.producer.layoutOf(topic));
    const refusal = await relay.payloadChecks.refusalOf(caller, topic, records);
    if (refusal !== undefined) throw refusal;
    const declaration = { topicId: topic.id, name, timing, catchUp, record };
    const outcome = withFailoverRetries(this.#deps, () =>
      this.#deps.peers.declare({
        ...declaration,
        ...this.#managerOf(caller, topic.name),
      }),
    );
    return access.audited(
      caller,
      'declareSchedule',
      { topic: topic.name, name, ...timing },
      outcome,
    );
  }

  /** Lists the schedules that the caller may manage, of one topic or (for '') of all, by topic and name. */
  async list(caller: Caller, only: string): Promise<Schedule[]> {
    const { access, image } = this.#deps;
    const all = (await this.#isUsed())
      ? await withFailoverRetries(this.#deps, () => this.#deps.peers.list())
      : [];
    const shown = all.flatMap(({ topicId, timing, owner, name, catchUp, nextMs, problem }) => {
      const stored = image().storedTopics.get(uuid(topicId));
      const topic = stored && lastTopicNameOf(stored);
      if (topic === undefined || (only !== '' && topic !== only)) return [];
      // An owner who has lost all rights on the topic still sees the schedule, and so why it waits.
      const isVisible =
        mayManageSchedule(this.#managerOf(caller, topic), owner) &&
        (owner.user !== ANONYMOUS_USER_NAME ||
          access.allows(caller, 'describeTopic', 'topic', topic));
      return isVisible
        ? { topic, name, ...timing, catchUp, owner: owner.user, nextMs, problem }
        : [];
    });
    return shown.sort((a, b) => (`${a.topic} ${a.name}` < `${b.topic} ${b.name}` ? -1 : 1));
  }

  /** Removes a schedule, also from deleted topics of that name. Returns whether the caller had one. */
  async remove(caller: Caller, { topic, name }: Named): Promise<boolean> {
    const { access, image } = this.#deps;
    const manager = this.#managerOf(caller, topic);
    if (!manager.mayDeleteTopic) access.check(caller, 'removeSchedule', 'topic', topic);
    if (!NAME.test(name) || !(await this.#isUsed())) return false;
    const removals = [...image().storedTopics.values()]
      .filter((one) => lastTopicNameOf(one) === topic)
      .map(({ id }) =>
        withFailoverRetries(this.#deps, () =>
          this.#deps.peers.remove({ topicId: id, name, ...manager }),
        ),
      );
    const outcome = Promise.all(removals).then((removed) => removed.includes(true));
    return access.audited(caller, 'removeSchedule', { topic, name }, outcome);
  }

  /** Whether the cluster has ever had a schedule. A call to the coordinator would create its topic. */
  async #isUsed(): Promise<boolean> {
    await this.#deps.freshness.untilCurrent();
    return this.#deps.coordinator.topic !== undefined;
  }

  #managerOf(caller: Caller, topic: string): ScheduleCaller {
    const { access, image } = this.#deps;
    const actor = auditActorOf(caller);
    return {
      owner: { ...actor, epoch: userRecreationEpoch(image(), actor.user) },
      mayDeleteTopic: access.allows(caller, 'deleteTopic', 'topic', topic),
    };
  }
}
