/**
 * The legacy way to relay a queue worker's stream to a partition leader, for `metadata.version`
 * below 7. The broker connects to the leader's public gRPC service, as an anonymous client.
 */
import type {
  ReceivedQueueWorkerRequest,
  ReceivedQueueLeaderResponse,
} from '@relevo/client-core/work/leader-messages';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import type { InterBrokerCalls, InterBrokerStreamOpener } from './inter-broker-calls.ts';

export const legacyWorkerRelay =
  (
    calls: InterBrokerCalls,
  ): InterBrokerStreamOpener<unknown, ReceivedQueueWorkerRequest, ReceivedQueueLeaderResponse> =>
  (broker, _, events) =>
    calls.open(broker, QueuesService.workAtLeader, events);
