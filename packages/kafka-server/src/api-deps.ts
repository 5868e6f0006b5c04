import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Logger, Random, Timers } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import type { FailoverPointSnapshotter } from '@relevo/mirrors/create-mirrors';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import type { ClusterAdminService } from '@relevo/services/core/admin';
import type { InternalTopicCreator } from '@relevo/services/core/topic-auto-creator';
import type { BrokerSettingsService } from '@relevo/services/core/broker-settings';
import type { FetchRequestHandler } from '@relevo/services/core/fetch-request-handler';
import type { LogDirUsageService } from '@relevo/services/core/log-dir-usage-service';
import type { ReassignmentService } from '@relevo/services/core/reassignment-service';
import type { PartitionOffsetService } from '@relevo/services/core/partition-offset-service';
import type { ProducerIdAllocator } from '@relevo/services/core/producer-id-allocator';
import type { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import type { SecurityServices } from '@relevo/services/security/create-security';
import type { KafkaBrokerAddressResolver } from './endpoints.ts';
import type { ClientWorkarounds } from './workarounds.ts';

/** Dependencies of the Kafka API handlers for records, topics, settings and the cluster. */
export interface KafkaApiHandlerDeps extends SecurityServices {
  readonly stateBudgets: StateMemoryBudgets;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly threadBudget: EventLoopTimeBudget;
  readonly random: Random;
  readonly logger: Logger;
  readonly config: NodeConfig;
  readonly settings: LiveNodeSettings;
  readonly brokerId: BrokerId;
  readonly endpoints: KafkaBrokerAddressResolver;
  readonly workarounds: ClientWorkarounds;
  readonly topics: TopicMetadataService;
  readonly createInternal: InternalTopicCreator;
  readonly produces: ProduceRequestHandler;
  readonly fetches: FetchRequestHandler;
  readonly offsets: PartitionOffsetService;
  readonly producerIds: ProducerIdAllocator;
  readonly admin: ClusterAdminService;
  readonly moves: ReassignmentService;
  readonly brokerSettings: BrokerSettingsService;
  readonly logs: LogDirUsageService;
  readonly queues: QueueAdmin;
  readonly sourceMoments: FailoverPointSnapshotter;
}
