/** Below `metadata.version` 7, each call to the coordinator of a group is a gRPC call of its own. */
import type { BrokerId } from '@relevo/base/ids';
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import { CoordinatorsService as methods } from '@relevo/rpc/gen/cluster/coordinators';
import type { Connections } from './connections.ts';

const BYTES = '$bytes';

interface GroupCall {
  readonly kind: string;
  readonly request: unknown;
}

// Only members of the cluster call, and both sides use the same types for a kind of call.

export const oldGroupCall =
  (connections: Connections) =>
  async (broker: BrokerId, { kind, request }: GroupCall, deadlineMs: number): Promise<unknown> => {
    const call = { kind, request: toJson(request) };
    return fromJson((await connections.call(broker, methods.callGroup, call, deadlineMs)).response);
  };

export const oldGroupList =
  <List>(connections: Connections) =>
  async (broker: BrokerId, _: unknown, deadlineMs: number): Promise<List> =>
    fromJson((await connections.call(broker, methods.listGroups, {}, deadlineMs)).response) as List;

export const oldGroupRoutes = (
  call: (call: GroupCall) => Promise<unknown>,
  list: () => Promise<unknown>,
): Route[] => [
  route(methods.callGroup, async ({ kind, request }) => ({
    response: toJson(await call({ kind, request: fromJson(request) })),
  })),
  route(methods.listGroups, async () => ({ response: toJson(await list()) })),
];

const toJson = (value: unknown): string =>
  JSON.stringify(value, (_, inner: unknown) =>
    inner instanceof Uint8Array ? { [BYTES]: [...inner] } : inner,
  ) ?? '';

const fromJson = (text: string): unknown =>
  text === '' ? undefined : JSON.parse(text, (_, inner: unknown) => bytesIn(inner) ?? inner);

/** A Buffer turns itself into `{ type, data }` before `toJson` sees it, on older brokers too. */
function bytesIn(value: unknown): Uint8Array | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const isBuffer = 'type' in value && value.type === 'Buffer' && 'data' in value;
  const numbers = isBuffer ? value.data : BYTES in value && value[BYTES];
  return Array.isArray(numbers) ? Uint8Array.from(numbers as number[]) : undefined;
}
