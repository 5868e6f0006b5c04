import { FindCoordinatorApi } from '@relevo/kafka-protocol/gen/apis';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';

const KEY_TYPES = { group: 0, transaction: 1 } as const;

/** Returns the id of the coordinator's broker, or undefined if there is none at the moment. */
export async function findCoordinator(
  client: SimulatedKafkaClient,
  kind: 'group' | 'transaction',
  key: string,
): Promise<number | undefined> {
  const request = findCoordinatorRequest({ key, keyType: KEY_TYPES[kind], coordinatorKeys: [key] });
  const { errorCode, nodeId, coordinators } = await client.callAny(FindCoordinatorApi, request);
  const found = coordinators[0] ?? { errorCode, nodeId };
  return found.errorCode === 0 ? found.nodeId : undefined;
}
