import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Logger, Random, Timers } from '@relevo/base/ports';
import type { StateBudgets } from '@relevo/base/state-budgets';
import type { NodeConfig } from '../../config/node-config.ts';
import type { NodeSettings } from '../../config/node-settings.ts';
import type { Admin } from '../../services/core/admin.ts';
import type { BrokerSettings } from '../../services/core/broker-settings.ts';
import type { Fetches } from '../../services/core/fetches.ts';
import type { LogDirs } from '../../services/core/log-dirs.ts';
import type { Moves } from '../../services/core/moves.ts';
import type { Offsets } from '../../services/core/offsets.ts';
import type { ProducerIds } from '../../services/core/producer-ids.ts';
import type { Produces } from '../../services/core/produces.ts';
import type { Topics } from '../../services/core/topics.ts';
import type { SourceMoments } from '../../services/mirrors/create-mirror-services.ts';
import type { QueueAdmin } from '../../services/queues/queue-admin.ts';
import type { SecurityServices } from '../../services/security/create-security.ts';
import type { Endpoints } from './endpoints.ts';
import type { Workarounds } from './workarounds.ts';

/** Dependencies of the Kafka API handlers for records, topics, settings and the cluster. */
export interface ApiDeps extends SecurityServices {
  readonly stateBudgets: StateBudgets;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly logger: Logger;
  readonly config: NodeConfig;
  readonly settings: NodeSettings;
  readonly brokerId: BrokerId;
  readonly endpoints: Endpoints;
  readonly workarounds: Workarounds;
  readonly topics: Topics;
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
