/**
 * Keeps a worker in its share group by sending heartbeats on its behalf. Job locks do not depend on
 * membership, so a failed heartbeat is simply retried. While there is nothing new to say, three
 * heartbeats are sent in a session.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { alignDelayToSecond } from '@relevo/base/sleep';
import type {
  DescribedGroupSetting,
  ShareSettings,
} from '@relevo/controller/settings/group-config';
import type { ReaderReport } from '@relevo/domain/reader-report';
import { retryWhile } from '@relevo/node/coordinators/retries';
import { deadLetterWriterPrincipal } from '@relevo/services/core/owners';
import {
  authorizeDeadLetters,
  checkNoDeadLetterLoop,
  checkQueueCanReadPartition,
  deadLetterTopicOfSettings,
} from './queue-checks.ts';
import { storeQueueDefaults } from './store-queue-defaults.ts';
import type { QueueWorkerCallContext, QueueWorkerServiceDeps } from './queue-stream.ts';

const JOIN_EPOCH = 0;
const LEAVE_EPOCH = -1;
/** How long to wait for a coordinator or controller when joining. */
const JOIN_TIMEOUT_MS = 10_000;

export interface QueueMemberSubscription {
  readonly group: string;
  readonly topics: readonly string[];
  /** If true, a topic is served only while the topics before it in `topics` have no jobs. */
  readonly prioritized: boolean;
  /** Group settings that are stored for the whole group when the worker joins. */
  readonly settings: ReadonlyMap<string, string>;
  readonly clientId: string;
}

type Call = Pick<QueueWorkerCallContext<never>, 'caller' | 'admit'>;

export class QueueMember {
  /** What the worker has last said about its progress. Each heartbeat passes it on. */
  report: ReaderReport | undefined;
  readonly #call: Call;
  readonly #subscription: QueueMemberSubscription;
  readonly #memberId: string;
  readonly #deps: QueueWorkerServiceDeps;
  #epoch = JOIN_EPOCH;
  #timer: TimerHandle | undefined;
  /** The latest heartbeat; undefined: none was sent. */
  #heartbeat: Promise<unknown> | undefined;
  /** What this broker knew at the latest heartbeat. */
  #lastHeartbeatState:
    | { readonly atMs: number; readonly report: unknown; readonly topics: unknown }
    | undefined;
  #leaving: Promise<void> | undefined;
  #reportedSettings: ShareSettings | undefined;

  constructor(
    call: Call,
    subscription: QueueMemberSubscription,
    memberId: string,
    deps: QueueWorkerServiceDeps,
  ) {
    this.#call = call;
    this.#subscription = subscription;
    this.#memberId = memberId;
    this.#deps = deps;
  }

  /**
   * Joins the share group, and stores the group settings that the worker has asked for. Returns a
   * metadata version that includes them, or undefined if the worker has left meanwhile.
   */
  async join(): Promise<number | undefined> {
    const { access, freshness, image, queueSettings } = this.#deps;
    const { group, settings: set } = this.#subscription;
    await this.#retrying(() => freshness.untilCurrent());
    this.#admit();
    const owner = deadLetterWriterPrincipal(access, this.#call.caller);
    const steps = [
      () => queueSettings.change({ group, set, validateOnly: true }),
      // Join before storing the settings: the heartbeat fails if the name belongs to a consumer
      // group, and then nothing must be stored.
      () => this.#performHeartbeat(),
      () => queueSettings.change({ group, set, owner }),
      () => storeQueueDefaults(this.#deps, group),
    ];
    for (const step of steps) {
      await this.#retrying(async () => (this.#leaving === undefined ? step() : undefined));
    }
    if (this.#leaving !== undefined) return undefined;
    // A worker with a plain gRPC client may not read the warnings in the answer.
    for (const text of this.warnings) this.#deps.logger.warn(text, { group });
    this.#scheduleHeartbeat();
    return image().index;
  }

  /** Leaves the group. Never rejects: if the coordinator is not reached, the session expires. */
  leave(): Promise<void> {
    this.#timer?.cancel();
    this.#leaving ??= this.#leave();
    return this.#leaving;
  }

  /** The settings of the queue that do not fit this worker's topics. */
  get warnings(): string[] {
    const { group, topics } = this.#subscription;
    return this.#deps.queueSettings.warnings(group, new Set(topics).size);
  }

  get sessionTimeoutMs(): number {
    return this.#deps.queueSettings.of(this.#subscription.group).sessionTimeoutMs;
  }

  get hasNewSettings(): boolean {
    return this.#reportedSettings !== this.#deps.queueSettings.of(this.#subscription.group);
  }

  /** Returns all settings of the queue if they have changed since the last call, and the worker may see them. */
  newSettings(): readonly DescribedGroupSetting[] {
    const { access, queueSettings } = this.#deps;
    const { group } = this.#subscription;
    if (!this.hasNewSettings) return [];
    this.#reportedSettings = queueSettings.of(group);
    const maySee = access.allows(this.#call.caller, 'describeSettings', 'group', group);
    return maySee ? queueSettings.known(group) : [];
  }

  async #leave(): Promise<void> {
    if (this.#heartbeat === undefined) return;
    await Promise.allSettled([this.#heartbeat]);
    await this.#send(LEAVE_EPOCH).catch((error: unknown) => this.#log(error));
  }

  #admit(): void {
    const { access } = this.#deps;
    const { caller, admit } = this.#call;
    const { group, topics, settings } = this.#subscription;
    admit(this.#subscription);
    if (settings.size > 0) access.check(caller, 'alterSettings', 'group', group);
    authorizeDeadLetters(access, caller, settings);
    for (const topic of topics) checkQueueCanReadPartition(this.#deps, caller, topic);
    if (deadLetterTopicOfSettings(settings) === '') return;
    checkQueueCanReadPartition(this.#deps, caller, deadLetterTopicOfSettings(settings));
    checkNoDeadLetterLoop(settings, topics);
  }

  async #performHeartbeat(): Promise<void> {
    const heartbeat = this.#send(this.#epoch);
    this.#heartbeat = heartbeat;
    const { clock, image } = this.#deps;
    this.#lastHeartbeatState = {
      atMs: clock.monotonicMs(),
      report: this.report,
      topics: image().topicsByName,
    };
    // Reset the epoch until the response arrives, so that the next heartbeat rejoins if this one
    // fails.
    this.#epoch = JOIN_EPOCH;
    this.#epoch = await heartbeat;
  }

  #scheduleHeartbeat(): void {
    if (this.#leaving !== undefined) return;
    const { heartbeatIntervalMs, sessionTimeoutMs } = this.#deps.queueSettings.of(
      this.#subscription.group,
    );
    this.#call.caller.allowSilence?.(sessionTimeoutMs);
    const intervalMs = Math.min(heartbeatIntervalMs, sessionTimeoutMs / 3);
    this.#timer = this.#deps.timers.after(alignDelayToSecond(this.#deps.clock, intervalMs), () => {
      if (this.#maySkip(sessionTimeoutMs / 3 - intervalMs / 2)) return this.#scheduleHeartbeat();
      void this.#performHeartbeat()
        .catch((error: unknown) => this.#log(error))
        .then(() => this.#scheduleHeartbeat());
    });
  }

  /** Whether a heartbeat would say nothing new, and one has succeeded within this time. */
  #maySkip(withinMs: number): boolean {
    const { clock, image } = this.#deps;
    const told = this.#lastHeartbeatState;
    if (told === undefined || this.#epoch === JOIN_EPOCH) return false;
    const isSame = told.report === this.report && told.topics === image().topicsByName;
    return isSame && clock.monotonicMs() - told.atMs < withinMs;
  }

  async #send(memberEpoch: number): Promise<number> {
    const { group, topics, clientId } = this.#subscription;
    const answer = await this.#deps.groups.call('shareHeartbeat', {
      group,
      memberId: this.#memberId,
      memberEpoch,
      topics: memberEpoch === JOIN_EPOCH ? topics : undefined,
      rack: undefined,
      caller: { clientId, host: this.#call.caller.address },
      report: this.report,
    });
    return answer.memberEpoch;
  }

  #retrying(step: () => Promise<void>): Promise<void> {
    const { clock } = this.#deps;
    const endMs = clock.monotonicMs() + JOIN_TIMEOUT_MS;
    return retryWhile(
      this.#deps,
      ({ code }) =>
        code !== 'DISK_FULL' && this.#leaving === undefined && clock.monotonicMs() < endMs,
      step,
    );
  }

  #log(error: unknown): void {
    this.#deps.logger.debug('a heartbeat for a worker failed', {
      group: this.#subscription.group,
      memberId: this.#memberId,
      error: errorMessageOf(error),
    });
  }
}
