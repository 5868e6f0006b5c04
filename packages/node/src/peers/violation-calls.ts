/** Asks a broker which producers have sent it records that violate a topic's schemas. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { Violation } from '@relevo/rpc/gen/client/schemas';
import { ViolationsService as methods } from '@relevo/rpc/gen/cluster/violations';
import type { InterBrokerConnections } from './inter-broker-connections.ts';

export type { Violation };

const DEADLINE_MS = 2_000;

export const fetchSchemaViolationsFromBroker = async (
  connections: InterBrokerConnections,
  broker: BrokerId,
  topicId: string,
): Promise<readonly Violation[]> =>
  (await connections.call(broker, methods.getViolations, { topicId }, DEADLINE_MS)).violations;

export const schemaViolationsRpcRoute = (
  serve: (topicId: string) => readonly Violation[],
): RpcRoute =>
  createRpcRoute(methods.getViolations, async ({ topicId }) => ({ violations: serve(topicId) }));
