import { brokerId } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { rateLimitedLogger } from '@relevo/base/rate-limited-logger';
import type { ClusterImage } from '@relevo/controller/image';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import type {
  WriteMarkersRequest,
  TransactionCoordinatorCalls,
} from '@relevo/coordination/transactions/transaction-calls';
import { TransactionShard } from '@relevo/coordination/transactions/transaction-shard';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { CoordinatorRouterDeps } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { WriteMarkerRequest } from '@relevo/node/peers/calls/transactions';
import {
  TRANSACTION_COORDINATOR_CALL,
  WRITE_TRANSACTION_MARKER_CALL,
} from '@relevo/node/peers/calls/transactions';
import { TransactionMarkerSender } from './marker-sender.ts';
import { TransactionMarkerWriter } from './marker-writer.ts';
import type { MarkerWriterDeps } from './marker-writer.ts';
import type { TransactionCoordinatorRouter } from './transaction-coordinators.ts';
import { TransactionMonitor } from './transaction-monitor.ts';
import { UncleanElectionTimesForTransactions } from './unclean-election-times-for-transactions.ts';

/** The estimated memory of each partition in an `addPartitions` call that waits for its answer. */
const PARTITION_BYTES = 100;

export interface TransactionCoordinatorParts {
  readonly coordinators: TransactionCoordinatorRouter;
  readonly markerWriter: TransactionMarkerWriter;
  readonly component: NodeComponent;
}

export function createTransactionCoordinators(
  config: NodeConfig,
  deps: CoordinatorRouterDeps & Pick<MarkerWriterDeps, 'groups'>,
): TransactionCoordinatorParts {
  const uncleanElections = new UncleanElectionTimesForTransactions(deps.clock);
  const coordinators = createCoordinators(config, deps, uncleanElections, (order, shard) =>
    sender.send(order, shard),
  );
  const markerWriter = new TransactionMarkerWriter(deps);
  const sender: TransactionMarkerSender = new TransactionMarkerSender({
    ...deps,
    logger: rateLimitedLogger(deps),
    writeMarker: deps.brokerCalls.define(
      WRITE_TRANSACTION_MARKER_CALL,
      (ordered: WriteMarkerRequest) => markerWriter.writeForCoordinator(ordered),
    ),
    coordinatorEpoch: (partition) =>
      deps.partitions.led({ topicId: coordinators.topic?.id ?? '', partition })?.leaderEpoch,
    report: (shard, order) => coordinators.callShard(shard, 'markersWritten', order),
  });
  const monitor = new TransactionMonitor({ ...deps, coordinators }, config['transaction.stall.ms']);
  const component: NodeComponent = {
    name: 'coordinators of transactions',
    start: () => monitor.start(),
    imageChanged: (delta) => uncleanElections.imageChanged(delta),
    stop: () => {
      monitor.stop();
      sender.stop();
      coordinators.stop();
    },
  };
  return { coordinators, markerWriter, component };
}

function createCoordinators(
  config: NodeConfig,
  deps: CoordinatorRouterDeps,
  uncleanElections: UncleanElectionTimesForTransactions,
  notify: (order: WriteMarkersRequest, shard: number) => void,
): TransactionCoordinatorRouter {
  const settings = {
    timeoutMaxMs: config['transaction.max.timeout.ms'],
    idExpirationMs: config['transactional.id.expiration.ms'],
    idsMax: config['transactional.ids.per.partition.max'],
  };
  let lastOrderId = 0;
  return new InternalTopicCoordinatorRouter<TransactionCoordinatorCalls, WriteMarkersRequest>(
    deps,
    {
      call: TRANSACTION_COORDINATOR_CALL,
      brokerId: brokerId(config['node.id']),
      partitions: config['transaction.state.log.num.partitions'],
      replicationFactor: config['transaction.state.log.replication.factor'],
      segmentBytes: config['transaction.state.log.segment.bytes'],
      names: {
        feature: 'transactions',
        key: 'transactional id',
        replicationSetting: 'transaction.state.log.replication.factor',
      },
      newShard: () =>
        new TransactionShard(settings, {
          topicOf: (topicId, partition) => topicOf(deps.image(), topicId, partition),
          nameOf: (storageName) => {
            const topic = deps.image().topicsByStorageName.get(storageName);
            return topic === undefined ? storageName : topicLabelOf(topic);
          },
          newOrderId: () => ++lastOrderId,
          mayHaveLostRecords: (open) => uncleanElections.affectsTransaction(open),
        }),
      notify,
      sizeOf: ({ kind, request }) =>
        kind === 'addPartitions' ? request.partitions.length * PARTITION_BYTES : 0,
    },
  );
}

/**
 * Returns the topic's storage name (the name of its directories, which never changes), if the
 * partition exists and transactions may write to it. The only internal topic that they may write to
 * is `__consumer_offsets`.
 */
function topicOf(image: ClusterImage, topicId: string, partition: number): string | undefined {
  // The topic id need not be validated before the cast: an invalid id matches no topic.
  const topic = image.topicsById.get(topicId as Uuid);
  if (topic?.partitions[partition] === undefined) return undefined;
  return topic.internal && topic.name !== GROUPS_TOPIC ? undefined : topic.storageName;
}
