/**
 * The open streams of queue workers (share group consumers) on this broker. They end when the
 * broker stops.
 */
import { ApiError } from '@relevo/base/errors';
import type { RpcStreamSender, StreamEvents } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type {
  QueueLeaderToWorkerResponse,
  WorkerToQueueLeaderRequest,
} from '@relevo/client-core/work/leader-messages';
import type { NodeComponent } from '@relevo/node/component';
import { withEncodedSends } from '@relevo/node/peers/mapped-stream';
import { AccessRevokedError } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { JobLockHolders } from './lock-holders.ts';
import { WorkerJoinStream } from './join-stream.ts';
import type { WorkerJoinRequest, WorkerJoinResponse } from './join-stream.ts';
import { LeaderSideQueueWorkerStream } from './leader-side-queue-worker-stream.ts';
import { authorizeWorker } from './queue-stream.ts';
import type {
  QueueWorkerCallContext,
  QueueWorkerStreamListener,
  WorkerSubscription,
  QueueWorkerServiceDeps,
} from './queue-stream.ts';

export class WorkerStreams implements NodeComponent {
  readonly name = 'the workers of queues';
  readonly #deps: QueueWorkerServiceDeps;
  readonly #holders: JobLockHolders;
  /**
   * The handlers of the open streams, each with the function that ends its stream with an error.
   */
  readonly #open = new Map<QueueWorkerStreamListener<never>, (error: unknown) => void>();

  /** `graceMs`: how long a worker keeps its jobs after its stream has broken. */
  constructor(graceMs: number, deps: QueueWorkerServiceDeps) {
    this.#deps = deps;
    this.#holders = new JobLockHolders(graceMs, deps);
  }

  /**
   * Serves a membership stream, on any broker. The worker is a member of its group until the stream
   * ends.
   */
  join(
    caller: Caller,
    stream: RpcStreamSender<WorkerJoinResponse>,
  ): StreamEvents<WorkerJoinRequest> {
    return this.serve(caller, stream, (call) => new WorkerJoinStream(call, this.#deps));
  }

  /** Serves a stream on which a worker gets the jobs of the partitions that this broker leads. */
  workAtLeader(
    caller: Caller,
    stream: RpcStreamSender<QueueLeaderToWorkerResponse>,
  ): StreamEvents<WorkerToQueueLeaderRequest> {
    return this.serve(
      caller,
      stream,
      (call) => new LeaderSideQueueWorkerStream(call, this.#holders, this.#deps),
    );
  }

  /**
   * Serves a worker's stream with the handler that `create` returns. An error of a handler ends its
   * call. A handler gets no events after `stop`.
   */
  serve<Request, Response>(
    caller: Caller,
    stream: RpcStreamSender<Response>,
    create: (call: QueueWorkerCallContext<Response>) => QueueWorkerStreamListener<Request>,
  ): StreamEvents<Request> {
    const stop = (): void => {
      if (this.#open.delete(handler)) handler.stop();
    };
    const fail = (error: unknown): void => {
      stream.cancel(rpcErrorOf(error));
      stop();
    };
    let admitted: WorkerSubscription | undefined;
    const admit = (wanted: WorkerSubscription): void => {
      authorizeWorker(this.#deps, caller, wanted);
      admitted = wanted;
    };
    const guarded = (event: () => void): void => {
      if (!this.#open.has(handler)) return;
      try {
        if (admitted !== undefined && !this.#deps.access.isOpen(caller)) admit(admitted);
        event();
      } catch (error) {
        fail(error);
      }
    };
    const send = (response: Response): boolean => {
      let hasRoom = false;
      guarded(() => (hasRoom = stream.send(response)));
      return hasRoom;
    };
    const checked = { ...withEncodedSends(stream, (response: Response) => response), send };
    const handler = create({ caller, stream: checked, admit, fail });
    this.#open.set(handler, fail);
    return {
      onMessage: (request) => guarded(() => handler.onMessage(request)),
      onDrain: () => guarded(() => handler.onDrain?.()),
      onHalfClose: () => guarded(() => void handler.finish().then(() => stream.end(), fail)),
      onEnd: (error) => {
        if (!(error instanceof AccessRevokedError) || !this.#open.delete(handler)) return stop();
        // A worker that has lost its rights or login will not come back, so release its jobs now.
        void Promise.allSettled([handler.revoke?.()]).then(() => handler.stop());
      },
    };
  }

  imageChanged(): void {
    for (const handler of this.#open.keys()) handler.imageChanged?.();
  }

  stop(): void {
    const error = new ApiError('SHUTTING_DOWN', 'this broker is shutting down: call another one');
    for (const fail of this.#open.values()) fail(error);
    this.#holders.close();
  }
}
