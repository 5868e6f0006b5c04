/** `GroupAdmin.Consume`: streams decoded records to a client as a member of a consumer group. */
import { ApiError } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type { GroupConsumer } from '@relevo/groups/relayed/group-consumer';
import type { BrokerHostedGroupConsumers } from '@relevo/groups/relayed/broker-hosted-group-consumers';
import { GroupAdminService } from '@relevo/rpc/gen/client/groups';
import { grpcCaller } from './grpc-caller.ts';
import { readIsolationOf } from './isolation.ts';

export const groupConsumeGrpcRoute = (consumers: BrokerHostedGroupConsumers): RpcRoute =>
  createRpcRoute(GroupAdminService.consume, (stream, context) => {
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
          const { subscription, isolation, ...wanted } = request.value;
          const upTo = readIsolationOf(isolation, 'stable');
          consumer = consumers.consume(
            grpcCaller(context),
            { ...wanted, ...subscription, upTo },
            {
              deliver: (delivery) => stream.send(delivery),
              end: (error) =>
                error === undefined ? stream.end() : stream.cancel(rpcErrorOf(error)),
            },
          );
        } catch (error) {
          stream.cancel(rpcErrorOf(error));
        }
      },
      onDrain: () => consumer?.drained(),
      onHalfClose: () => (consumer === undefined ? stream.end() : consumer.finish()),
      onEnd: () => consumer?.stop(),
    };
  });

const wrongOrder = (what: string): ApiError => new ApiError('INVALID_REQUEST', what);
