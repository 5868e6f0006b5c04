/** The services `Queues` and `QueueAdmin`, as a component of a broker. */
import { ApiError } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { MessageStream, StreamEvents, Transport } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import { QueuesService } from '@relevo/rpc/gen/client/queues';
import type { Component } from '../../component.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { SharedChannels } from '../../doors/grpc/gateway/shared-channels.ts';
import { Holders } from './holders.ts';
import { JoinStream } from './join-stream.ts';
import { LeaderStream } from './leader-stream.ts';
import { queueAdminRoutes } from '../../doors/grpc/queue-door.ts';
import type { QueueDoorDeps, QueueStream } from './queue-stream.ts';
import { RelayStream } from '../relay/relayed-worker.ts';

/** `transport` is for connections to other brokers, and to this one. */
export function queuesOverGrpc(
  config: NodeConfig,
  nodeDeps: Omit<QueueDoorDeps, 'nodeId'> & { readonly transport: Transport },
): Component {
  const deps = { ...nodeDeps, nodeId: config['node.id'] };
  const holders = new Holders(config['group.consumer.disconnect.grace.ms'], deps);
  const channels = new SharedChannels(deps.transport);
  const relayDeps = { ...deps, dial: (address: string) => channels.dial(address) };
  const open = new Map<QueueStream<never>, (error: unknown) => void>();

  /** An error of a handler ends its call. A handler gets no events after `stop`. */
  function serve<Request>(
    stream: MessageStream<never>,
    create: (fail: (error: unknown) => void) => QueueStream<Request>,
  ): StreamEvents<Request> {
    const stop = (): void => {
      if (open.delete(handler)) handler.stop();
    };
    const fail = (error: unknown): void => {
      stream.cancel(rpcErrorOf(error));
      stop();
    };
    const guarded = (event: () => void): void => {
      try {
        if (open.has(handler)) event();
      } catch (error) {
        fail(error);
      }
    };
    const handler = create(fail);
    open.set(handler, fail);
    return {
      onMessage: (request) => guarded(() => handler.onMessage(request)),
      onDrain: () => guarded(() => handler.onDrain?.()),
      onHalfClose: () => guarded(() => void handler.finish().then(() => stream.end(), fail)),
      onEnd: stop,
    };
  }

  return {
    name: 'queues over gRPC',
    routes: () => [
      route(QueuesService.work, (stream, { address }) =>
        serve(stream, (fail) => new RelayStream({ stream, fail, address }, relayDeps)),
      ),
      route(QueuesService.join, (stream, { address }) =>
        serve(stream, (fail) => new JoinStream({ stream, fail, address }, deps)),
      ),
      route(QueuesService.workAtLeader, (stream, { address }) =>
        serve(stream, (fail) => new LeaderStream({ stream, fail, address }, holders, deps)),
      ),
      ...queueAdminRoutes(deps.queues),
    ],
    imageChanged: () => {
      for (const handler of open.keys()) handler.imageChanged?.();
    },
    stop: () => {
      const error = new ApiError('SHUTTING_DOWN', 'this broker is shutting down: call another one');
      for (const fail of open.values()) fail(error);
      holders.close();
    },
  };
}
