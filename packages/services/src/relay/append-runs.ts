/**
 * Appends the batches of keyed sends, each of which has its own producer id. Those of one turn and
 * partition are a *run*: they go to the leader in one call, which appends them in order.
 *
 * Sequence numbers cannot keep the batches of different producers in order, so those that need an
 * order form a *chain*. The leader appends a batch only if its log has the chain's earlier ones.
 * A log is committed from its start, so no batch has to wait until the one before it is replicated.
 *
 * A run is attempted once. The caller writes what is left alone, with retries, and in its order.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type {
  KeyedSendAppendRunCall,
  AppendRunRequest,
  AppendRunResponse,
  RunAnswer,
} from '@relevo/node/peers/keyed-send-calls';
import { RELAY_PRODUCER_RULES } from '@relevo/replicas/partition-io';
import { INTERNAL_CALLER } from '../core/access.ts';
import type { AppendOutcome, ProduceRequestHandler } from '../core/produce-request-handler.ts';
import { APPEND_ATTEMPT_TIMEOUT_MS } from './proxy-partition-batch-sender.ts';
import type { ProxyPartitionBatchSenderDeps } from './proxy-partition-batch-sender.ts';
import type { ClientProducerSequence } from './client-sequenced-send-forwarder.ts';
import { buildBatches } from './partition-writes.ts';
import type { BatchPortion } from './portions.ts';

export const NOT_WRITTEN_OUTCOME: RunAnswer = { appended: undefined, isInDoubt: false };
const IN_DOUBT: RunAnswer = { appended: undefined, isInDoubt: true };

export interface SequencedBatchPortion extends BatchPortion {
  readonly numbers: ClientProducerSequence;
}

/** The batches that must reach the log in the order in which they join a run. All must join in one turn. */
export interface OrderedBatchChain {
  /** Set when a batch of the chain could not join. The later ones then cannot either. */
  isBroken: boolean;
}

export interface AppendBatchGroupEntry {
  readonly batch: SequencedBatchPortion;
  readonly chain: OrderedBatchChain | undefined;
  /** The time at which the batch's send times out, on the monotonic clock. */
  readonly endMs: number;
  readonly resolve: (answer: RunAnswer) => void;
}

/** Sends a run to the partition's leader, and resolves each entry. */
export async function sendBatchGroupToLeader(
  { image, clock, crc32c }: ProxyPartitionBatchSenderDeps,
  appendRun: KeyedSendAppendRunCall,
  { topicId, partition }: { readonly topicId: Uuid; readonly partition: number },
  entries: readonly AppendBatchGroupEntry[],
): Promise<void> {
  const leader = image().topicsById.get(topicId)?.partitions[partition]?.leader ?? NO_BROKER;
  if (leader === NO_BROKER) return entries.forEach(({ resolve }) => resolve(NOT_WRITTEN_OUTCOME));
  const numbers = new Map<OrderedBatchChain | undefined, number>([[undefined, 0]]);
  const bytes = buildBatches(
    entries.map(({ batch }) => batch),
    crc32c,
  );
  const batches = bytes.map((batch, at) => {
    const chain = entries[at]?.chain;
    if (!numbers.has(chain)) numbers.set(chain, numbers.size);
    return { batch, chain: numbers.get(chain) ?? 0 };
  });
  const endMs = entries.reduce((least, entry) => Math.min(least, entry.endMs), Infinity);
  const timeoutMs = Math.max(
    1,
    Math.floor(Math.min(endMs - clock.monotonicMs(), APPEND_ATTEMPT_TIMEOUT_MS)),
  );
  const request = { id: 0, topicId, partition, timeoutMs, batches };
  const response = await appendRun(leader, request, timeoutMs).catch((error: unknown) => {
    if (!(error instanceof ApiError)) throw error;
  });
  entries.forEach(({ resolve }, at) => resolve(response?.answers[at] ?? IN_DOUBT));
}

/** Appends a run as the leader. Resolves when each batch is committed or refused. */
export function appendBatchGroupAsLeader(
  produces: ProduceRequestHandler,
  { id, topicId, partition, timeoutMs, batches }: AppendRunRequest,
): Promise<AppendRunResponse> {
  return new Promise((resolve) => {
    const answers = batches.map(() => NOT_WRITTEN_OUTCOME);
    const brokenChains = new Set<number>();
    let left = batches.length;
    batches.forEach(({ batch, chain }, at) => {
      const done = (outcome?: AppendOutcome): void => {
        if (outcome?.kind === 'appended') answers[at] = { appended: outcome, isInDoubt: false };
        else if (chain !== 0) brokenChains.add(chain);
        if (outcome?.kind === 'refused' && outcome.written === 'unknown') answers[at] = IN_DOUBT;
        if (--left === 0) resolve({ id, answers });
      };
      if (brokenChains.has(chain)) return done();
      const request = {
        topicId,
        partition,
        leaderEpoch: -1,
        acks: -1,
        timeoutMs,
        producerRules: RELAY_PRODUCER_RULES,
        batch,
        // An earlier batch of the chain may still wait for its append, and be refused then.
        isWithdrawn: chain === 0 ? undefined : () => brokenChains.has(chain),
      } as const;
      produces.produce(INTERNAL_CALLER, request, done);
    });
  });
}
