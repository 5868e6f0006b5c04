/**
 * Opens the stream of a queue worker to a leader while `metadata.version` is below 7. The broker
 * does so as an SDK would: anonymously, at the leader's service for clients.
 */
import type {
  LeaderWorkRequest,
  LeaderWorkResponse,
} from '@relevo/client-core/work/leader-messages';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import type { BrokerCalls, BrokerStream } from './broker-calls.ts';

export const olderWork =
  (calls: BrokerCalls): BrokerStream<unknown, LeaderWorkRequest, LeaderWorkResponse> =>
  (broker, _, events) =>
    calls.open(broker, QueuesService.workAtLeader, events);
