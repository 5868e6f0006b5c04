/**
 * Wraps the RPC streams that carry records, so that their unsent messages count towards the
 * broker's memory limit for fetched records (`FetchMemoryBudget`).
 */
import type { RpcStreamSender, RpcRoute } from '@relevo/base/ports';
import { peerAuthRpcPathOf } from '@relevo/node/security/peer-auth-routes';
import { CoordinatorsService } from '@relevo/rpc/gen/cluster/coordinators';
import { KafkaForwardingService } from '@relevo/rpc/gen/cluster/kafka-forwarding';
import { PeersService } from '@relevo/rpc/gen/cluster/peers';
import type { MemoryPool } from '@relevo/services/core/memory-pool';
import { BYTE_QUOTA_BY_GRPC_METHOD } from './grpc/throttled-stream.ts';

/**
 * The methods that stream records to another broker, for that broker's clients. Each stream serves
 * many clients, so it is never cancelled to free memory, as a slow consumer's own stream would be.
 */
const RELAYING: ReadonlySet<string> = new Set(
  [
    CoordinatorsService.calls.path,
    KafkaForwardingService.forward.path,
    PeersService.stream.path,
  ].flatMap((path) => [path, peerAuthRpcPathOf(path)]),
);

export function withRouteMemoryBudget(route: RpcRoute, pool: MemoryPool): RpcRoute {
  const { path } = route.method;
  const isConsumer = BYTE_QUOTA_BY_GRPC_METHOD.get(path) === 'consumer_byte_rate';
  if (route.kind === 'unary' || !(isConsumer || RELAYING.has(path))) return route;
  const counted = (stream: RpcStreamSender<unknown>): RpcStreamSender<unknown> => {
    const reservation = pool.reservation();
    stream.limitQueue?.({
      bytesMax: () => pool.readBytes / (pool.isTight ? 2 : 1),
      onChange: (bytes, reset) => {
        if (bytes === 0) return reservation.release();
        if (bytes < reservation.bytes) reservation.resumed();
        reservation.set(bytes);
        if (isConsumer) reservation.stalled(reset);
      },
    });
    return stream;
  };
  return route.kind === 'bidi'
    ? {
        ...route,
        kind: 'bidi',
        handler: (stream, context) => route.handler(counted(stream), context),
      }
    : {
        ...route,
        kind: 'serverStream',
        handler: (request, stream, context) => route.handler(request, counted(stream), context),
      };
}
