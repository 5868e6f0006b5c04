import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Logger, Random, Timers } from '@relevo/base/ports';
import type { StateBudgets } from '@relevo/base/state-budgets';
import type { ThreadBudget } from '@relevo/base/thread-budget';
import type { SourceMoments } from '@relevo/mirrors/create-mirrors';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeSettings } from '@relevo/node/config/node-settings';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import type { Admin } from '@relevo/services/core/admin';
import type { CreateInternal } from '@relevo/services/core/auto-topics';
import type { BrokerSettings } from '@relevo/services/core/broker-settings';
import type { Fetches } from '@relevo/services/core/fetches';
import type { LogDirs } from '@relevo/services/core/log-dirs';
import type { Moves } from '@relevo/services/core/moves';
import type { Offsets } from '@relevo/services/core/offsets';
import type { ProducerIds } from '@relevo/services/core/producer-ids';
import type { Produces } from '@relevo/services/core/produces';
import type { Topics } from '@relevo/services/core/topics';
import type { SecurityServices } from '@relevo/services/security/create-security';
import type { Endpoints } from './endpoints.ts';
import type { Workarounds } from './workarounds.ts';

/** Dependencies of the Kafka API handlers for records, topics, settings and the cluster. */
export interface ApiDeps extends SecurityServices {
  readonly stateBudgets: StateBudgets;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly threadBudget: ThreadBudget;
  readonly random: Random;
  readonly logger: Logger;
  readonly config: NodeConfig;
  readonly settings: NodeSettings;
  readonly brokerId: BrokerId;
  readonly endpoints: Endpoints;
  readonly workarounds: Workarounds;
  readonly topics: Topics;
  readonly createInternal: CreateInternal;
  readonly produces: Produces;
  readonly fetches: Fetches;
  readonly offsets: Offsets;
  readonly producerIds: ProducerIds;
  readonly admin: Admin;
  readonly moves: Moves;
  readonly brokerSettings: BrokerSettings;
  readonly logs: LogDirs;
  readonly queues: QueueAdmin;
  readonly sourceMoments: SourceMoments;
}
