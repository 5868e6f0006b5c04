/**
 * Gathers from all brokers the facts that are not in the cluster metadata, such as the offsets and
 * sizes of their logs. A broker that does not answer soon is left out.
 */
import { ApiError } from '@relevo/base/errors';
import type { ExpiryClock, ExpiryPause } from '@relevo/base/expiry-clock';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import type { LagHistory } from '@relevo/groups/lag-history';
import type { DescribedBrokerSetting } from '@relevo/node/config/setting-descriptions';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type {
  GroupLag,
  CommittedOffsetWithGroup,
  BrokerDiskUsageAndProblems,
  TopicLogOffsetsAndSizes,
  SkewedMachineClock,
} from '@relevo/node/peers/calls/inspection';
import {
  DISK_USAGE_OVERVIEW_CALL,
  GROUP_LAG_OVERVIEW_CALL,
  LOG_SIZES_OVERVIEW_CALL,
  GROUP_OFFSETS_OVERVIEW_CALL,
  BROKER_SETTINGS_OVERVIEW_CALL,
} from '@relevo/node/peers/calls/inspection';
import type { BrokerCallDefinition } from '@relevo/node/peers/calls/schema';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import type { BrokerSettingsService } from '@relevo/services/core/broker-settings';
import type { Caller } from '@relevo/services/core/caller';
import type { LogDirUsageService } from '@relevo/services/core/log-dir-usage-service';
import { currentBrokerOverloads, type OverloadDeps } from '@relevo/services/core/overloads';

const DEADLINE_MS = 1_500;

export interface LogStats {
  readonly startOffset: number;
  readonly endOffset: number;
  readonly isContiguous: boolean;
  /** The size of the log, or undefined if the caller may not describe the cluster. */
  readonly sizeBytes: number | undefined;
}

export type LogStatsLookup = (
  topic: string,
  partition: number,
  broker: number,
) => LogStats | undefined;

type AskAll<Request, Response> = (
  request: Request,
) => Promise<{ readonly answers: ReadonlyMap<number, Response>; readonly isComplete: boolean }>;

export interface BrokerStatsCollectorDeps extends TopicLookupDeps, OverloadDeps {
  readonly brokerCalls: InterBrokerCalls;
  readonly brokerSettings: BrokerSettingsService;
  readonly threadBudget: EventLoopTimeBudget;
  readonly expiry: ExpiryClock;
  readonly logs: LogDirUsageService;
  readonly groups: GroupCoordinatorAccess;
  readonly lagHistory: LagHistory;
  readonly wrongClocks: () => readonly SkewedMachineClock[];
}

export class BrokerStatsCollector {
  readonly #deps: BrokerStatsCollectorDeps;
  readonly #logs: AskAll<readonly string[], readonly TopicLogOffsetsAndSizes[]>;
  readonly #resources: AskAll<undefined, BrokerDiskUsageAndProblems>;
  readonly #lags: AskAll<string | undefined, readonly GroupLag[]>;
  readonly #offsets: AskAll<string, readonly CommittedOffsetWithGroup[]>;
  readonly #settings: InterBrokerCall<BrokerId, readonly DescribedBrokerSetting[]>;

  constructor(deps: BrokerStatsCollectorDeps) {
    this.#deps = deps;
    this.#logs = this.#define(LOG_SIZES_OVERVIEW_CALL, async (topics) => logsHere(deps, topics));
    this.#resources = this.#define(DISK_USAGE_OVERVIEW_CALL, async () => ({
      ...diskHere(deps),
      overloads: currentBrokerOverloads(deps),
      wrongClocks: deps.wrongClocks(),
    }));
    this.#lags = this.#define(GROUP_LAG_OVERVIEW_CALL, async (group) => lagsHere(deps, group));
    this.#offsets = this.#define(GROUP_OFFSETS_OVERVIEW_CALL, (topic) => offsetsHere(deps, topic));
    this.#settings = deps.brokerCalls.define(BROKER_SETTINGS_OVERVIEW_CALL, (id) =>
      deps.brokerSettings.describe(INTERNAL_CALLER, id),
    );
  }

  /** If a topic is a read-only copy from another cluster, returns its mirror's name. Does no authorization. */
  mirrorOf({ id }: { readonly id: Uuid }): string | undefined {
    return unpromotedMirrorTopic(this.#deps.image(), id)?.mirror || undefined;
  }

  /**
   * Collects the offsets and sizes of logs from all brokers. An empty `topics` means all topics
   * that the caller may see.
   */
  async logs(caller: Caller, topics: readonly string[] = []): Promise<LogStatsLookup> {
    const { access } = this.#deps;
    const hasSizes = access.allows(caller, 'describeCluster', 'cluster');
    const isVisible = ([topic]: TopicLogOffsetsAndSizes): boolean =>
      access.allows(caller, 'listOffsets', 'topic', topic);
    const { answers } = await this.#logs(topics);
    // Wait for this client's turn on the event loop. Many requests can share the query above, and
    // processing its result for all of them at once would block other work.
    await this.#deps.threadBudget.waitForTurn(caller, 'overview of logs');
    const brokers = new Map([...answers].map(([id, all]) => [id, new Map(all.filter(isVisible))]));
    return (topic, partition, broker) => {
      const log = brokers.get(broker)?.get(topic)?.[partition];
      return (
        log && {
          startOffset: log[0],
          endOffset: log[1],
          isContiguous: log[3],
          sizeBytes: hasSizes ? log[2] : undefined,
        }
      );
    };
  }

  /** The pause of deletion by age, as this broker knows it. Does no authorization. */
  expiryPause(): ExpiryPause | undefined {
    return this.#deps.expiry.pause();
  }

  async resources(caller: Caller): Promise<ReadonlyMap<number, BrokerDiskUsageAndProblems>> {
    this.#deps.access.check(caller, 'describeCluster', 'cluster');
    return (await this.#resources(undefined)).answers;
  }

  /**
   * Returns the lag of one `group` with its history, or of all groups without history. A group is
   * left out unless the caller may describe it and all its topics.
   */
  async lags(caller: Caller, group?: string): Promise<ReadonlyMap<string, GroupLag>> {
    const { access } = this.#deps;
    const all = [...(await this.#lags(group)).answers.values()].flat();
    const isVisible = (lag: GroupLag): boolean =>
      access.allows(caller, 'describeGroup', 'group', lag.group) &&
      lag.topics.every((topic) => access.allows(caller, 'describeGroup', 'topic', topic));
    return new Map(all.filter(isVisible).map((lag) => [lag.group, lag]));
  }

  /** Describes the settings of any broker, or those of the cluster if `broker` is undefined. */
  async settings(
    caller: Caller,
    broker: number | undefined,
  ): Promise<readonly DescribedBrokerSetting[]> {
    const { access, image, brokerSettings } = this.#deps;
    if (broker === undefined) return brokerSettings.describe(caller, undefined);
    access.check(caller, 'describeSettings', 'cluster');
    const id = brokerId(broker);
    if (image().brokers.has(id)) return this.#settings(id, id);
    throw new ApiError(
      'RESOURCE_NOT_FOUND',
      `there is no broker ${id}: use one of ${[...image().brokers.keys()].join(', ')}`,
    );
  }

  /** Returns the committed offsets of all groups in a topic. Does no authorization. */
  async offsetsIn(topic: string): Promise<{
    readonly offsets: readonly CommittedOffsetWithGroup[];
    readonly isComplete: boolean;
  }> {
    const { answers, isComplete } = await this.#offsets(topic);
    return { offsets: [...answers.values()].flat(), isComplete };
  }

  #define<Request, Response>(
    declared: BrokerCallDefinition<Request, Response>,
    handler: (request: Request) => Promise<Response>,
  ): AskAll<Request, Response> {
    // These calls get their own stream between brokers (a lane). A missed deadline can close that
    // stream, which would fail any unrelated calls on it.
    const call = this.#deps.brokerCalls.define(declared, handler, { lane: 'overview' });
    return inRounds(async (request) => {
      const live = [...this.#deps.image().brokers.values()].filter(({ fenced }) => !fenced);
      const answers = new Map<number, Response>();
      await Promise.allSettled(
        live.map(async ({ id }) => answers.set(id, await call(id, request, DEADLINE_MS))),
      );
      return { answers, isComplete: answers.size === live.length };
    });
  }
}

/**
 * Wraps `ask`, which queries all brokers, so that identical concurrent requests share one query. A
 * request that arrives during a query waits for the next one, because the running one may miss that
 * client's latest writes.
 */
function inRounds<Request, Response>(ask: AskAll<Request, Response>): AskAll<Request, Response> {
  type Round = ReturnType<typeof ask>;
  const rounds = new Map<string, { readonly running: Round; next?: Round }>();
  const join = (request: Request): Round => {
    const key = JSON.stringify([request]);
    const known = rounds.get(key);
    if (known !== undefined) return (known.next ??= known.running.then(() => join(request)));
    const running = ask(request).finally(() => rounds.delete(key));
    rounds.set(key, { running });
    return running;
  };
  return join;
}

const logsHere = (
  { logs }: BrokerStatsCollectorDeps,
  topics: readonly string[],
): TopicLogOffsetsAndSizes[] =>
  logs
    .describe(INTERNAL_CALLER, topics)
    .topics.map(({ topic, partitions }) => [
      topic,
      Object.fromEntries(
        partitions
          .filter(({ unavailable }) => unavailable === '')
          .map((log) => [
            log.partition,
            [log.logStartOffset, log.logEndOffset, log.sizeBytes, log.isContiguous],
          ]),
      ),
    ]);

function diskHere({ logs }: BrokerStatsCollectorDeps): { freeBytes: number; usedBytes: number } {
  const { freeBytes, topics } = logs.describe(INTERNAL_CALLER, []);
  return {
    freeBytes,
    usedBytes: topics
      .flatMap(({ partitions }) => partitions)
      .reduce((sum, log) => sum + log.sizeBytes, 0),
  };
}

const lagsHere = (
  { lagHistory: { groups } }: BrokerStatsCollectorDeps,
  group: string | undefined,
): GroupLag[] =>
  group === undefined
    ? [...groups.values()].map((lag) => ({ ...lag, history: [] }))
    : [groups.get(group) ?? []].flat();

async function offsetsHere(
  { groups }: BrokerStatsCollectorDeps,
  topic: string,
): Promise<CommittedOffsetWithGroup[]> {
  const listed = (await groups.listHere()).filter(({ type }) => type !== 'share');
  const found = listed.map(async ({ group }) => {
    const offsets = await groups.callHere('fetchOffsets', {
      group,
      topics: undefined,
      ...NO_GROUP_MEMBERSHIP,
    });
    return offsets.filter((at) => at.topic === topic).map((at) => ({ group, ...at }));
  });
  return (await Promise.all(found)).flat();
}
