/** Asks one broker whether its replicas contain the records that some produce receipts refer to. */
import { errorMessageOf } from '@relevo/base/errors';
import { WRITE_RECEIPTS_PER_REQUEST_MAX } from '@relevo/base/limits';
import { RpcError } from '@relevo/base/ports';
import { DEFAULT_RETRY, backoffMs } from '@relevo/base/retry';
import { AdminService, CopyState, receiptFinding } from '@relevo/rpc/gen/client/admin';
import type { ReceiptFinding, VerifyReceiptsResponse } from '@relevo/rpc/gen/client/admin';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { abortedError } from '@relevo/client-connection/errors';
import { onAbort, sleepUnlessAborted } from '@relevo/client-connection/waiting';

export interface WriteReceiptQueryDeps {
  readonly ports: ClientPorts;
  readonly connections: BrokerConnectionPool;
  /** The time limit for each answer of a broker. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/** Asks a broker about each receipt token. If a request fails, the remaining tokens are reported as `unavailable`. */
export async function verifyWriteReceiptsOnReplica(
  asking: WriteReceiptQueryDeps,
  { id, address }: { readonly id: number; readonly address: string },
  tokens: readonly string[],
): Promise<ReceiptFinding[]> {
  const found: ReceiptFinding[] = [];
  const giveUp = (message: string): ReceiptFinding[] => {
    const unavailable = receiptFinding({ state: CopyState.COPY_UNAVAILABLE, message });
    return tokens.map((_, index) => found[index] ?? unavailable);
  };
  if (address === '') return giveUp('the cluster has no address for this broker');
  try {
    while (found.length < tokens.length) {
      const next = tokens.slice(found.length, found.length + WRITE_RECEIPTS_PER_REQUEST_MAX);
      const { nodeId, findings } = await call(asking, address, next);
      // Check which node answered, so that one replica is not counted several times.
      if (nodeId !== id)
        return giveUp(`node ${nodeId} answers at ${address}: check advertised.grpc`);
      if (findings.length === 0) return giveUp(`the answer from ${address} was empty`);
      found.push(...findings);
    }
    return found;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return giveUp(`asking ${address} failed: ${errorMessageOf(error)}`);
  }
}

/** Sends one VerifyReceipts request, and retries it while the broker answers THROTTLED. */
async function call(
  { ports, connections, timeoutMs, signal }: WriteReceiptQueryDeps,
  address: string,
  tokens: readonly string[],
): Promise<VerifyReceiptsResponse> {
  const endMs = ports.clock.monotonicMs() + timeoutMs;
  const aborted = (): Error => abortedError('verifying receipts', { cause: signal?.reason });
  for (let attempt = 0; ; attempt++) {
    if (signal?.aborted === true) throw aborted();
    const stopped = Promise.withResolvers<never>();
    const stopListening = onAbort(signal, () => stopped.reject(aborted()));
    try {
      const deadlineMs = Math.max(1, Math.ceil(endMs - ports.clock.monotonicMs()));
      const channel = connections.channel(address);
      const answer = channel.call(AdminService.verifyReceipts, { tokens }, { deadlineMs });
      return await Promise.race([answer, stopped.promise]);
    } catch (error) {
      if (!(error instanceof RpcError) || error.code !== 'THROTTLED') throw error;
      const waitMs = backoffMs(DEFAULT_RETRY, attempt, ports.random);
      if (ports.clock.monotonicMs() + waitMs >= endMs) throw error;
      await sleepUnlessAborted(ports.timers, waitMs, signal);
    } finally {
      stopListening();
    }
  }
}
