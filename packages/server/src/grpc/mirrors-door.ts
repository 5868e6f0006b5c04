/** Handlers for the gRPC service `MirrorAdmin`, which manages replication from other clusters. */
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcStreamSender, StreamEvents } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type { MirrorAdmin } from '@relevo/mirrors/create-mirrors';
import type { NodeComponent } from '@relevo/node/component';
import { MirrorsService as methods } from '@relevo/rpc/gen/client/mirrors';
import { grpcCaller as caller } from './grpc-caller.ts';

export const mirrorsOverGrpc = (mirrors: MirrorAdmin): NodeComponent => ({
  name: 'mirrors over gRPC',
  routes: () => [
    createRpcRoute(methods.createMirror, (request, call) => mirrors.create(caller(call), request)),
    createRpcRoute(methods.alterMirror, (request, call) => mirrors.alter(caller(call), request)),
    createRpcRoute(methods.deleteMirror, (request, call) => mirrors.delete(caller(call), request)),
    createRpcRoute(methods.describeMirrors, (request, call) =>
      mirrors.describe(caller(call), request),
    ),
    createRpcRoute(methods.resyncMirror, (request, call) => mirrors.resync(caller(call), request)),
    createRpcRoute(methods.promoteMirror, (request, call) =>
      mirrors.promote(caller(call), request),
    ),
    createRpcRoute(methods.failOverMirror, (request, call) =>
      mirrors.failOver(caller(call), request),
    ),
    createRpcRoute(methods.previewFailOverMirror, (request, call) =>
      mirrors.previewFailOver(caller(call), request),
    ),
    createRpcRoute(methods.switchMirror, (request, call) => mirrors.switch(caller(call), request)),
    createRpcRoute(methods.rejoinMirror, (request, call) => mirrors.rejoin(caller(call), request)),
    createRpcRoute(methods.verifyMirror, (request, stream, call) =>
      pipe(mirrors.verify(caller(call), request), stream),
    ),
  ],
});

function pipe<Message>(
  messages: AsyncIterable<Message>,
  stream: RpcStreamSender<Message>,
): Pick<StreamEvents<never>, 'onDrain' | 'onEnd'> {
  const ended = new AbortController();
  let resume: (() => void) | undefined;
  const send = async (): Promise<void> => {
    for await (const message of messages) {
      if (ended.signal.aborted) return;
      if (!stream.send(message)) await new Promise<void>((drained) => (resume = drained));
    }
    stream.end();
  };
  send().catch((error: unknown) => stream.cancel(rpcErrorOf(error)));
  return {
    onDrain: () => resume?.(),
    onEnd: () => {
      ended.abort();
      resume?.();
    },
  };
}
