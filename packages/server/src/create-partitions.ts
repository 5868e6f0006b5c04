import { brokerId } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { ProducerStateMemoryBudget } from '@relevo/log/producers/producer-budget';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { resolveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { BrokerLifecycle } from '@relevo/node/lifecycle/broker-lifecycle';
import type { ControllerClient } from '@relevo/node/lifecycle/controller-client';
import type { DiskHealthCheck } from '@relevo/node/lifecycle/disk-health-check';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import { BrokerLoadReporter } from '@relevo/replicas/broker-load-reporter';
import { PartitionManager } from '@relevo/replicas/partition-manager';
import type { PartitionManagerDeps } from '@relevo/replicas/partition-manager';
import { ArchiveControllerService } from '@relevo/rpc/gen/cluster/archive';
import { LoadService } from '@relevo/rpc/gen/cluster/load';

type OfTheNode =
  | 'commitPointers'
  | 'recordHistory'
  | 'alterPartitions'
  | 'reportReplicas'
  | 'brokerEpoch'
  | 'lease'
  | 'synced';

export interface CreatePartitionManagerDeps
  extends Omit<PartitionManagerDeps, OfTheNode>, OverloadTimeoutScalerDeps {
  readonly stateBudgets: StateMemoryBudgets;
  readonly client: ControllerClient;
  readonly lifecycle: BrokerLifecycle;
  readonly settings: LiveNodeSettings;
  readonly freshness: MetadataFreshness;
  readonly diskHealthCheck: DiskHealthCheck;
}

export function createPartitionManager(
  config: NodeConfig,
  deps: CreatePartitionManagerDeps,
  topicDefaults: TopicSettings,
): PartitionManager {
  const { client, lifecycle, settings, freshness, diskHealthCheck } = deps;
  deps.directory.limitProducers(
    new ProducerStateMemoryBudget(config['producer.id.min.age.ms'], deps),
  );
  return new PartitionManager(
    {
      ...deps,
      alterPartitions: (request) => client.alterPartitions(request),
      commitPointers: (request) =>
        client.call(ArchiveControllerService.commitPointers, request, REPORT_LIMITS),
      recordHistory: () => client.call(ArchiveControllerService.recordHistory, {}, HISTORY_LIMITS),
      reportReplicas: (request) => client.reportReplicas(request),
      brokerEpoch: () => lifecycle.brokerEpoch,
      lease: freshness.leaseOf(lifecycle),
      synced: (tookMs) => diskHealthCheck.synced(tookMs),
      writeMs: () => diskHealthCheck.writeMs(),
      diskHangs: () => lifecycle.diskHangs,
      // Computes the replication throttle of broker `id`. Its dynamic settings are in the metadata,
      // but its configuration file is unknown, so assume that the file equals this broker's.
      throttleOf: (id, side) =>
        resolveNodeSettings(settings.configured, deps.image(), id).config[
          `${side}.replication.throttled.rate`
        ],
    },
    {
      brokerId: brokerId(config['node.id']),
      clusterId: config['cluster.id'],
      topicDefaults,
      // An overloaded broker lengthens its session timeout. Add the same extra time to
      // `replica.lag.time.max.ms`, so that followers do not leave the ISR because their leader
      // stalls.
      get replicaLagMs() {
        const sessionMs = config['broker.session.timeout.ms'];
        return (
          config['replica.lag.time.max.ms'] + overloadAdjustedTimeoutMs(deps, sessionMs) - sessionMs
        );
      },
      sessionTimeoutMs: config['broker.session.timeout.ms'],
      hasFollowerReads: config['replica.selector.class'] !== 'none',
      quietMs: config['replica.quiet.ms'],
      retentionCheckMs: config['log.retention.check.interval.ms'],
      producerIdExpirationMs: config['producer.id.expiration.ms'],
      strayDelayMs: config['deleted.topic.directory.retention.ms'],
      topicMetricsMax: config['metrics.topics.max'],
      scrub: settings.view((current) => ({
        intervalMs: config['log.scrub.interval.ms'],
        bytesPerSecond: current['log.scrub.io.max.bytes.per.second'],
      })),
      archive: settings.view((current) => ({
        backsUp: current['backup.interval.ms'] > 0,
        rangeBytes: current['archive.range.bytes'],
        rangeMs: current['archive.range.ms'],
        refreshMs: current['backup.retention.ms'],
        cacheBytes: config['archive.cache.bytes'],
        fetchBytesPerSecond: current['remote.log.manager.fetch.max.bytes.per.second'],
        copyBytesPerSecond: current['remote.log.manager.copy.max.bytes.per.second'],
      })),
      erase: settings.view((current) => ({
        deadlineMs: current['erasure.deadline.ms'],
        bytesPerSecond: current['log.cleaner.io.max.bytes.per.second'],
      })),
      clean: settings.view((current) => ({
        intervalMs: config['log.cleaner.backoff.ms'],
        mapBytes: current['log.cleaner.dedupe.buffer.size'],
        bytesPerSecond: current['log.cleaner.io.max.bytes.per.second'],
      })),
    },
  );
}

export const partitionsComponent = (partitions: PartitionManager): NodeComponent => ({
  name: 'partitions',
  routes: () => partitions.routes(),
  start: () => partitions.start(),
  imageChanged: (delta, image) => partitions.applyImage(delta, image),
  stop: () => partitions.close(),
});

/** Timeouts for reporting this broker's load and its uploads to the controller: in total, and per attempt. */
const REPORT_LIMITS = { deadlineMs: 5000, tryMs: 2000 };
/** An entry in the history waits for the object store, which may be slow. */
const HISTORY_LIMITS = { deadlineMs: 30_000, tryMs: 30_000 };

export function loadReportsComponent(
  config: NodeConfig,
  partitions: PartitionManager,
  deps: Omit<CreatePartitionManagerDeps, 'freshness' | 'diskHealthCheck'>,
): NodeComponent {
  const { client, lifecycle } = deps;
  const reporter = new BrokerLoadReporter({
    ...deps,
    localId: brokerId(config['node.id']),
    brokerEpoch: () => (partitions.recovering === undefined ? lifecycle.brokerEpoch : undefined),
    replicas: partitions.replicas,
    copies: () => partitions.newReplicas.progress(),
    send: (request) => client.call(LoadService.reportLoad, request, REPORT_LIMITS),
  });
  return { name: 'load reports', start: () => reporter.start(), stop: () => reporter.close() };
}
