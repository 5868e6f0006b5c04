/** The legacy way to call another broker's group coordinator, for `metadata.version` below 7: one gRPC call each. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { GroupSummary } from '@relevo/coordination/groups/group-calls';
import { CoordinatorsService as methods } from '@relevo/rpc/gen/cluster/coordinators';
import { FORWARDED_GROUP_CALL, LIST_GROUPS_CALL } from './calls/groups.ts';
import type { ForwardedGroupRequest, ForwardedGroupResponse } from './calls/groups.ts';
import { validateCallRequest, validateCallResponse, parseBrokerCallJson } from './calls/schema.ts';
import type { InterBrokerConnections } from './inter-broker-connections.ts';

const BYTES = '$bytes';

export const createLegacyGroupForwarder =
  (connections: InterBrokerConnections) =>
  async (
    broker: BrokerId,
    asked: ForwardedGroupRequest,
    deadlineMs: number,
  ): Promise<ForwardedGroupResponse> => {
    const call = { kind: asked.kind, request: toJson(asked.request) };
    const { response } = await connections.call(broker, methods.callGroup, call, deadlineMs);
    return validateCallResponse(FORWARDED_GROUP_CALL, asked, fromJson(response));
  };

export const createLegacyGroupLister =
  (connections: InterBrokerConnections) =>
  async (broker: BrokerId, _: unknown, deadlineMs: number): Promise<readonly GroupSummary[]> => {
    const { response } = await connections.call(broker, methods.listGroups, {}, deadlineMs);
    return validateCallResponse(LIST_GROUPS_CALL, undefined, fromJson(response));
  };

export const legacyGroupRpcRoutes = (
  call: (call: ForwardedGroupRequest) => Promise<unknown>,
  list: () => Promise<unknown>,
): RpcRoute[] => [
  createRpcRoute(methods.callGroup, async ({ kind, request }) => ({
    response: toJson(
      await call(validateCallRequest(FORWARDED_GROUP_CALL, { kind, request: fromJson(request) })),
    ),
  })),
  createRpcRoute(methods.listGroups, async () => ({ response: toJson(await list()) })),
];

const toJson = (value: unknown): string =>
  JSON.stringify(value, (_, inner: unknown) =>
    inner instanceof Uint8Array ? { [BYTES]: [...inner] } : inner,
  ) ?? '';

const fromJson = (text: string): unknown =>
  text === ''
    ? undefined
    : parseBrokerCallJson(text, (_, inner: unknown) => bytesIn(inner) ?? inner);

/**
 * Decodes a byte array from its JSON form. Returns undefined for any other value. Also accepts `{
 * type: 'Buffer', data }`, which is how `JSON.stringify` writes a Node.js Buffer, on this and on
 * older brokers.
 */
function bytesIn(value: unknown): Uint8Array | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const isBuffer = 'type' in value && value.type === 'Buffer' && 'data' in value;
  const numbers = isBuffer ? value.data : BYTES in value && value[BYTES];
  return Array.isArray(numbers) ? Uint8Array.from(numbers as number[]) : undefined;
}
