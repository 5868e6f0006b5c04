import { errorMessageOf } from '@relevo/base/errors';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts, RpcRoute } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { LoadReports } from '@relevo/controller/brokers/cluster-load';
import type { ClusterDefaults } from '@relevo/controller/commands';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import { progressOfReassignments } from '@relevo/controller/moves/move-progress';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { RaftDriverOptions } from '@relevo/quorum/quorum-types';
import { plannedVoterChangesOf } from '@relevo/raft/configuration';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { NodeComponent } from '../component.ts';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import { ownAddressOf } from '../config/node-config.ts';
import type { NodeConfig, Voter } from '../config/node-config.ts';
import type { KnownVoters } from '../metadata/known-voters.ts';
import { SlowDiskVoterMetadataFetcher } from '../metadata/slow-disk-voter-metadata-fetcher.ts';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { validateMetadataEntryData, validateMetadataSnapshot } from '../metadata/record-codec.ts';
import { RaftDriver } from '@relevo/quorum/raft-driver';
import { quorumView } from './quorum-view.ts';
import { VoterChanges, supportsRelocations } from './voter-changes.ts';
import { StartError, toStartError } from '../start-error.ts';
import { ControllerAdmin } from './admin-service.ts';
import { BalancerAdmin } from './admin-balancer.ts';
import { registerReassignmentMetrics } from './cluster-metrics.ts';
import { ControllerService } from './controller-service.ts';
import { SlowBrokerDetector } from './slow-broker-detector.ts';
import { brokerDiskUsageReportRpcRoute } from './load-route.ts';
import { TopicDeletions } from './topic-deletions.ts';

export interface ControllerDeps extends OverloadTimeoutScalerDeps, InjectableIoPorts {
  readonly publisher: MetadataPublisher;
  readonly expiry: ExpiryClock;
  readonly settings: LiveNodeSettings;
  readonly directory: LogDirectory;
  readonly known: KnownVoters;
  readonly supported: SupportedFeatures;
  readonly onFatal: (reason: StartError) => void;
}

export interface ControllerParts {
  readonly quorum: RaftDriver;
  readonly controller: ControllerService;
  readonly admin: ControllerAdmin;
  readonly deletions: TopicDeletions;
  readonly degradations: SlowBrokerDetector;
  readonly loadReports: RpcRoute;
  readonly bypass: SlowDiskVoterMetadataFetcher;
}

export function createController(
  config: NodeConfig,
  deps: ControllerDeps,
  defaults: ClusterDefaults,
  {
    forceNewCluster = false,
    snapshotEntries,
  }: Pick<RaftDriverOptions, 'forceNewCluster' | 'snapshotEntries'>,
): ControllerParts {
  const { publisher, directory, onFatal } = deps;
  const nodeId = brokerId(config['node.id']);
  const clusterId = config['cluster.id'];
  const voters = config['controller.quorum.voters'];
  const load = new LoadReports(() => publisher.image());
  const balancer: BalancerAdmin = new BalancerAdmin({
    ...deps,
    execute: (command) => controller.execute(command),
    confirmed: () => controller.confirmed(),
    image: () => publisher.image(),
    quorum: () => quorumView(quorum),
    addressesPending: () => controller.addressesPending(),
    votes: () => voterChanges,
    load,
    topicDefaults: defaults.topic,
  });
  const degradations: SlowBrokerDetector = new SlowBrokerDetector(
    { ...deps, load, execute: (command) => controller.execute(command), quorum: () => quorum },
    nodeId,
  );
  const controller: ControllerService = new ControllerService(
    {
      ...deps,
      balancer,
      degradations,
      propose: (data) => quorum.propose(data),
      confirm: (awaitsHeartbeat) => quorum.readBarrier(awaitsHeartbeat),
      members: () => deps.known.members(),
    },
    {
      nodeId,
      clusterId,
      sessionTimeoutMs: config['broker.session.timeout.ms'],
      handBackDelayMs: config['leader.handback.delay.ms'],
      defaults,
      isForcedCluster: forceNewCluster,
      supported: deps.supported,
      controllers: () => controllersOf(quorum, voters),
    },
  );
  const bypass = new SlowDiskVoterMetadataFetcher(
    {
      ...deps,
      publisher: {
        image: () => publisher.image(),
        controller: () => publisher.controller(),
        applyCommitted: (entries) => controller.onCommitted(entries),
        restoreImage: (image) => controller.restoreImage(image),
        // Ignore which controller the metadata stream calls active: this node learns that from
        // Raft.
        setController: () => undefined,
      },
    },
    { nodeId, clusterId },
  );
  const quorum: RaftDriver = new RaftDriver(
    {
      ...deps,
      onCommitted: (entries) => controller.onCommitted(entries),
      restoreSnapshot: (bytes, index) => controller.restoreSnapshot(bytes, index),
      takeSnapshot: () => controller.takeSnapshot(),
      isAheadOf: (index) => publisher.image().index > index,
      onWriting: (forMs) => bypass.review(forMs),
      validateData: validateMetadataEntryData,
      validateSnapshot: validateMetadataSnapshot,
      onLeadership: (leadership) => controller.onLeadership(leadership),
      hasRelocations: () => supportsRelocations(publisher.image()),
      onFailure: (error) => onFatal(quorumFailure(error)),
    },
    {
      nodeId,
      clusterId,
      directoryId: directory.directoryId,
      directory: directory.root,
      voters,
      address: ownAddressOf(config),
      joins: config['controller.quorum.bootstrap.servers'].length > 0,
      forceNewCluster,
      hasPartitions: directory.partitions.length + directory.lost.length > 0,
      hasDoubtfulFailures: directory.hasDoubtfulFailures,
      ...(snapshotEntries !== undefined && { snapshotEntries }),
      incarnations: directory.incarnations,
      electionTimeoutMs: config['controller.quorum.election.timeout.ms'],
      heartbeatIntervalMs: config['controller.quorum.heartbeat.interval.ms'],
      scrub: deps.settings.view((current) => ({
        intervalMs: config['log.scrub.interval.ms'],
        bytesPerSecond: current['log.scrub.io.max.bytes.per.second'],
      })),
    },
  );
  deps.known.onSearched(() => quorum.meetVoters());
  const voterChanges: VoterChanges = new VoterChanges({
    ...deps,
    quorum,
    image: () => publisher.image(),
  });
  const deletions = new TopicDeletions({
    ...deps,
    controller,
    load,
    image: () => publisher.image(),
  });
  publisher.subscribe(() => deletions.schedule());
  const admin = new ControllerAdmin({
    ...deps,
    deletions,
    execute: controller.execute.bind(controller),
    removeBroker: (id) => controller.removeBroker(id),
    voterChanges,
    balancer,
    confirmed: () => controller.confirmed(),
    image: () => publisher.image(),
    load,
    quorum: () => quorumView(quorum),
    features: () => controller.features(),
    metadataIndex: (broker) => controller.metadataIndex(broker),
    config,
    clusterId,
    topicDefaults: defaults.topic,
  });
  registerReassignmentMetrics(deps.metrics, () =>
    controller.isActive()
      ? {
          ...balancer.status(),
          ...progressOfReassignments(publisher.image(), load, defaults.topic),
        }
      : undefined,
  );
  return {
    quorum,
    controller,
    admin,
    deletions,
    degradations,
    bypass,
    loadReports: brokerDiskUsageReportRpcRoute(load, controller, publisher),
  };
}

/** Returns the addresses of all known controllers, from Raft's membership and from `controller.quorum.voters`. */
function controllersOf(quorum: RaftDriver, configured: readonly Voter[]): Map<BrokerId, string> {
  const { configuration, leaderId, leaderAddress } = quorum.status();
  const removed: readonly number[] = plannedVoterChangesOf(configuration).removed;
  const all = configured.filter(({ id }) => !removed.includes(id));
  all.push(...configuration.voters, ...configuration.learners);
  // Add the leader too: if this node's log is behind, its list of members may lack the leader.
  if (leaderId !== undefined && leaderAddress) all.push({ id: leaderId, address: leaderAddress });
  return new Map(all.map(({ id, address }) => [brokerId(id), address]));
}

export const controllerComponent = ({
  quorum,
  controller,
  admin,
  deletions,
  loadReports,
  bypass,
}: ControllerParts): NodeComponent => ({
  name: 'controller',
  routes: () => [...controller.routes(), ...admin.routes(), ...quorum.routes(), loadReports],
  start: () => quorum.start(),
  stop: async () => {
    deletions.stop();
    bypass.close();
    controller.close();
    await quorum.stop();
  },
});

/** How long a stopping node waits to transfer Raft leadership. A successful transfer takes one round trip. */
const TRANSFER_LIMIT_MS = 1000;

/** Hands over leadership of the quorum before any other part of the node stops. */
export const quorumHandoverComponent = (
  quorum: RaftDriver | undefined,
  { timers, logger }: Pick<InjectableIoPorts, 'timers' | 'logger'>,
): NodeComponent => ({
  name: 'leadership of the quorum',
  stop: async () => {
    if (quorum?.status().isLeader !== true) return;
    const limit = sleep(timers, TRANSFER_LIMIT_MS);
    const transfer = quorum.transferLeadership().catch((error: unknown) => {
      // This failure is normal when the whole cluster stops. Otherwise the remaining voters hold an
      // election.
      logger.info('could not hand over leadership of the controllers', {
        error: errorMessageOf(error),
      });
    });
    await Promise.race([transfer, limit]);
  },
});

function quorumFailure(error: unknown): StartError {
  const known = toStartError(error);
  if (known.kind === 'configuration') return known;
  return new StartError('failed', `the controller on this node has failed: ${known.message}`, {
    cause: error,
  });
}
