/** Below `metadata.version` 7, a broker works for its clients as an SDK would: anonymously, at the leader's client service. */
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
