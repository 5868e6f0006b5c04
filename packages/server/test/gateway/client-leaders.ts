/** Calls the leaders of a `PartitionWorld`, which serve only the services for clients. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { FetchService, Isolation } from '@relevo/rpc/gen/client/fetch';
import { ProduceService } from '@relevo/rpc/gen/client/produce';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import type { PartitionLeaderCalls } from '@relevo/node/peers/leaders';

const DEADLINE_MS = 10_000;
const ISOLATIONS = { stable: Isolation.READ_COMMITTED, committed: Isolation.READ_UNCOMMITTED };
const TIMESTAMPS = { earliest: -2, latest: -1 };

export function clientLeaderCalls(calls: InterBrokerCalls): PartitionLeaderCalls {
  const idOf = ({ correlationId }: { readonly correlationId: number }): number => correlationId;
  const produces = calls.link(ProduceService.stream, { idOf, hasBackPressure: true });
  const fetches = calls.link(FetchService.stream, { idOf });
  return {
    append: async (leader, request) => {
      const message = { ...request, leaderEpoch: -1, transactionalId: '' };
      const answer = await produces.call(
        leader,
        (id) => ({ ...message, correlationId: id }),
        DEADLINE_MS,
      );
      if (answer.error === 0) return { ...answer, kind: 'appended' };
      return { ...refusalIn(answer), written: answer.notWritten ? 'no' : 'unknown' };
    },
    fetch: async (leader, request) => {
      const message = {
        ...request,
        minBytes: 1,
        rack: '',
        isolation: ISOLATIONS[request.upTo],
        receiveBytesMax: RPC_MESSAGE_BYTES_MAX,
        partitions: request.partitions.map((at) => ({ ...at, leaderEpoch: -1, leaderOnly: false })),
      };
      const answer = await fetches.call(
        leader,
        (id) => ({ ...message, correlationId: id }),
        DEADLINE_MS,
      );
      return answer.partitions.map((part) => {
        if (part.error !== 0) return { ...part, ...refusalIn(part) };
        if (part.diverging === undefined) return { ...part, kind: 'records' };
        return { ...part, kind: 'diverging', endOffset: part.diverging.endOffset };
      });
    },
    offsets: async (leader, { lookUps, upTo }) => {
      const partitions = lookUps.map(({ spec, ...at }) => ({
        ...at,
        leaderEpoch: -1,
        timestampMs: typeof spec === 'number' ? spec : TIMESTAMPS[spec],
      }));
      const request = { partitions, isolation: ISOLATIONS[upTo] };
      const listed = await calls.call(leader, FetchService.listOffsets, request, DEADLINE_MS);
      return listed.partitions.map((at) =>
        at.error === 0 ? { kind: 'found', offset: at.offset } : refusalIn(at),
      );
    },
  };
}

const refusalIn = ({ error, message }: { readonly error: number; readonly message: string }) =>
  ({ kind: 'refused', code: errorCodeFromWireNumber(error), message }) as const;
