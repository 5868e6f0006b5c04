/** `GroupAdmin.Consume`: plain records, shared with the other members of a group. */
import { ApiError } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { MessageStream, Route, StreamEvents } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import { GroupAdminService } from '@relevo/rpc/gen/client/groups';
import type { GroupConsumeRequest, GroupConsumedRecords } from '@relevo/rpc/gen/client/groups';
import type { Caller } from '../../../services/caller.ts';
import { grpcCaller } from '../grpc-caller.ts';
import { GroupConsumer } from '../../../services/relay/group-consumer.ts';
import type { GroupConsumerDeps } from '../../../services/relay/group-consumer.ts';
import { SharedChannels } from './shared-channels.ts';

export class GroupConsumers {
  readonly #deps: GroupConsumerDeps;
  readonly #consumers = new Set<GroupConsumer>();

  constructor(deps: GroupConsumerDeps) {
    this.#deps = { ...deps, transport: new SharedChannels(deps.transport) };
  }

  routes(): Route[] {
    return [
      route(GroupAdminService.consume, (stream, context) =>
        this.#consume(stream, grpcCaller(context)),
      ),
    ];
  }

  #consume(
    stream: MessageStream<GroupConsumedRecords>,
    caller: Caller,
  ): StreamEvents<GroupConsumeRequest> {
    let consumer: GroupConsumer | undefined;
    return {
      onMessage: ({ request }) => {
        try {
          if (request.case === 'processed') {
            if (consumer === undefined) throw wrongOrder('the first message must be `subscribe`');
            consumer.processed(request.value);
            return;
          }
          if (request.case !== 'subscribe') throw wrongOrder('the message is empty');
          if (consumer !== undefined) throw wrongOrder('`subscribe` was already sent');
          consumer = new GroupConsumer(this.#deps, request.value, stream, caller);
          this.#consumers.add(consumer);
          consumer.start();
        } catch (error) {
          stream.cancel(rpcErrorOf(error));
        }
      },
      onDrain: () => consumer?.drained(),
      onHalfClose: () => {
        if (consumer === undefined) stream.end();
        else consumer.finish();
      },
      onEnd: () => {
        if (consumer === undefined) return;
        this.#consumers.delete(consumer);
        consumer.stop();
      },
    };
  }

  close(): void {
    for (const consumer of this.#consumers) consumer.moveAway();
  }
}

const wrongOrder = (what: string): ApiError => new ApiError('INVALID_REQUEST', what);
