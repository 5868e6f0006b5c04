/** Calls each broker directly, for facts that only it knows. The SDK would ask just any one of them. */
import { RpcError } from '@relevo/base/ports';
import type { Method } from '@relevo/base/ports';
import type { CommandContext } from './context.ts';
import { createCliRpcTransport } from './security/credentials.ts';

/** The timeout for the call to each broker. It is extended on slow connections. */
const ANSWER_MS = 2000;

export interface BrokerAddress {
  readonly id: number;
  readonly address: string;
}

export type BrokerAnswer<Response> = BrokerAddress &
  ({ readonly answer: Response } | { readonly answer: undefined; readonly error: RpcError });

/** Sends the same request to all `brokers` in parallel. Returns the response or error of each, in order. */
export async function askEachBroker<Request, Response>(
  context: CommandContext,
  brokers: readonly BrokerAddress[],
  method: Method<Request, Response, 'unary'>,
  request: Request,
): Promise<readonly BrokerAnswer<Response>[]> {
  const transport = await createCliRpcTransport(await context.security());
  return Promise.all(
    brokers.map(async ({ id, address }) => {
      const channel = transport.dial(address);
      try {
        const answer = await channel.call(method, request, {
          deadlineMs: context.allowing(ANSWER_MS),
        });
        return { id, address, answer };
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        return { id, address, answer: undefined, error };
      } finally {
        channel.close();
      }
    }),
  );
}
