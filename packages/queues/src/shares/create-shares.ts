/** Makes the share partitions and the share coordinators a component of the node. */
import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import { shareSettingsOf } from '@relevo/controller/settings/group-config';
import type { LowestCommittedOffset } from '@relevo/coordination/groups/group-calls';
import type { CoordinatorRequestOf } from '@relevo/coordination/shard';
import type { ShareCoordinatorCalls } from '@relevo/coordination/shares/share-calls';
import { ShareCoordinatorShard } from '@relevo/coordination/shares/share-shard';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { shareGroupDefaultsOf } from '@relevo/node/config/share-group-config';
import { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { CreateGroupCoordinatorsDeps } from '@relevo/node/coordinators/create-groups';
import { ConsumableTopicCatalog } from '@relevo/node/coordinators/image-catalog';
import {
  MinCommittedOffsetSender,
  minOffsetsOfCoordinators,
} from '@relevo/node/coordinators/min-offset-sender';
import { SHARE_COORDINATOR_CALL } from '@relevo/node/peers/calls/share-state';
import { QueueRateLimits } from '../rate/rate-limits.ts';
import { SharePartitionBatchCache } from './share-partition-batch-cache.ts';
import { keepsJobOutcomes } from './jobs-level.ts';
import { LeaderReminder } from './leader-reminder.ts';
import { DeadLetterTopicAppender } from './dead-letter-topic-appender.ts';
import type { DeadLetterTopicAppenderDeps } from './dead-letter-topic-appender.ts';
import { LeaderJobDeliveryLease } from './leader-job-delivery-lease.ts';
import type { LeaderJobDeliveryLeaseDeps } from './leader-job-delivery-lease.ts';
import { SharePartitionManager } from './share-partition-manager.ts';
import { ShareReadLimiter } from './read-limiter.ts';
import { ShareAdmin } from './share-admin.ts';
import type { SharePartitionDeps } from './share-deps.ts';
import type { BrokerShareGroupApi } from './share-io.ts';
import { ShareMetrics } from './share-metrics.ts';
import { withoutStrayQueues } from './stray-queues.ts';
import type { StrayQueueDeps } from './stray-queues.ts';

/**
 * The estimated memory overhead of each item, such as an offset range, in a request that writes
 * state to the share coordinator.
 */
const ITEM_BYTES = 64;
/**
 * How long `__share_group_state` keeps tombstones. Every expired job result leaves one, so with the
 * default of one day, a coordinator would need minutes to load the topic.
 */
const TOMBSTONE_RETENTION_MS = 10 * 60_000;

type CreateSharesDeps = CreateGroupCoordinatorsDeps &
  DeadLetterTopicAppenderDeps &
  LeaderJobDeliveryLeaseDeps &
  StrayQueueDeps &
  Pick<SharePartitionDeps, 'freshness' | 'producerIds' | 'readBytes'>;

export function createShareServices(
  config: NodeConfig,
  nodeDeps: CreateSharesDeps,
): {
  readonly shares: BrokerShareGroupApi;
  readonly coordinators: SharePartitionDeps['coordinators'];
  readonly component: NodeComponent;
} {
  const { coordinators, minOffsets } = createCoordinators(config, nodeDeps);
  const defaults = shareGroupDefaultsOf(config);
  const common = {
    ...nodeDeps,
    coordinators,
    settingsOf: (group: string) => shareSettingsOf(nodeDeps.image(), group, defaults),
    graceMs: config['group.consumer.disconnect.grace.ms'],
    deliveryLease: new LeaderJobDeliveryLease(config['broker.session.timeout.ms'], nodeDeps),
  };
  const rateLimits = new QueueRateLimits(brokerId(config['node.id']), common);
  const deps: SharePartitionDeps = {
    ...common,
    rateLimits,
    lockWatchers: new Set(),
    cache: new SharePartitionBatchCache(),
    reads: new ShareReadLimiter(nodeDeps),
    deadLetterTopics: new DeadLetterTopicAppender(nodeDeps),
    shareMetrics: new ShareMetrics(
      nodeDeps.metrics,
      () => [...led.all].flatMap(({ jobs }) => jobs ?? []),
      () => led.problems,
    ),
  };
  const led = new SharePartitionManager(deps);
  const admin = new ShareAdmin(brokerId(config['node.id']), led, nodeDeps.brokerCalls, deps);
  const reminders = new LeaderReminder(led, nodeDeps.brokerCalls, { ...nodeDeps, ...deps });
  const shares: BrokerShareGroupApi = {
    start: (group, at) => led.start(group, at),
    acquire: (request, done) => led.acquire(request, done),
    acknowledge: (request, done) => led.acknowledge(request, done),
    releaseAll: (member, partitions) => led.releaseAll(member, partitions),
    claim: (request, done) => led.claim(request, done),
    watchLocks: (watcher) => void deps.lockWatchers.add(watcher),
    holds: ({ group, member }, job) =>
      led.find(group, job)?.jobs?.window.find(job.offset)?.member === member,
    doubtMs: () => led.doubtMs,
    problemsOf: (group) => led.problems.get(group) ?? [],
    deletedJobsOf: (group) => led.deletedJobs.get(group),
    cancel: (group, at, offset) => admin.cancel(group, at, offset),
    failed: (query) => admin.failed(query),
    starts: (group) => admin.starts(group),
    describe: (group) => admin.describe(group),
    status: (group, at, offset) => admin.status(group, at, offset),
    statuses: (group, at, offsets) => admin.statuses(group, at, offsets),
    peek: (group, at, limit, selection) => admin.peek(group, at, limit, selection),
    link: (links) => admin.link(links),
    reset: (group, starts) => admin.reset(group, starts),
    delete: (group, topicIds) => admin.delete(group, topicIds),
  };
  const component: NodeComponent = {
    name: 'share partitions and their coordinators',
    start: () => minOffsets.start(),
    routes: () => [...rateLimits.routes(), ...admin.routes()],
    imageChanged: (delta) => {
      rateLimits.imageChanged();
      coordinators.imageChanged(delta);
      reminders.schedule();
      led.imageChanged();
    },
    stop: () => {
      reminders.stop();
      led.stop();
      rateLimits.stop();
      minOffsets.close();
      coordinators.stop();
    },
  };
  return { shares, coordinators, component };
}

function createCoordinators(
  config: NodeConfig,
  deps: CreateSharesDeps,
): {
  coordinators: InternalTopicCoordinatorRouter<ShareCoordinatorCalls, LowestCommittedOffset>;
  minOffsets: MinCommittedOffsetSender;
} {
  const localId = brokerId(config['node.id']);
  const topics = new ConsumableTopicCatalog(deps.image);
  const newUuid = (): string => uuidFromBytes(deps.random.bytes(16));
  const keepsOutcomes = (): boolean => keepsJobOutcomes(deps.image());
  const noteBytesMax = config['share.coordinator.results.max.bytes'];
  const replicationSetting = 'share.coordinator.state.topic.replication.factor';
  const coordinators = new InternalTopicCoordinatorRouter<
    ShareCoordinatorCalls,
    LowestCommittedOffset
  >(deps, {
    call: SHARE_COORDINATOR_CALL,
    brokerId: localId,
    partitions: config['share.coordinator.state.topic.num.partitions'],
    replicationFactor: config[replicationSetting] ?? config['offsets.topic.replication.factor'],
    segmentBytes: config['share.coordinator.state.topic.segment.bytes'],
    topicConfig: { 'delete.retention.ms': String(TOMBSTONE_RETENTION_MS) },
    names: { feature: 'share groups', key: 'share group', replicationSetting },
    newShard: () =>
      new ShareCoordinatorShard(
        { noteBytesMax },
        { topics, newUuid, stateBudgets: deps.stateBudgets, keepsOutcomes },
      ),
    notify: (start) => minOffsets.committed([start]),
    sizeOf,
  });
  const minOffsets: MinCommittedOffsetSender = new MinCommittedOffsetSender({
    ...deps,
    localId,
    isOfShareGroups: true,
    brokerEpoch: () => deps.lifecycle?.brokerEpoch,
    lowestOffsets: (names) =>
      minOffsetsOfCoordinators(coordinators.topic, deps.partitions, async (partition) =>
        withoutStrayQueues(
          deps,
          await coordinators.callShard(partition, 'lowestOffsets', { topics: names }),
        ),
      ),
  });
  return { coordinators, minOffsets };
}

function sizeOf({ kind, request }: CoordinatorRequestOf<ShareCoordinatorCalls>): number {
  if (kind !== 'write') return 0;
  let bytes = (request.window.ranges.length + (request.deleted?.length ?? 0)) * ITEM_BYTES;
  for (const { jobs, delays } of request.pages)
    bytes += ITEM_BYTES + jobs.length + (delays?.length ?? 0);
  for (const { data } of request.events) bytes += ITEM_BYTES + (data?.length ?? 0);
  return bytes;
}
