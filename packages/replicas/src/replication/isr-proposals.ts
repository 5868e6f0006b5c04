/**
 * Sends the leaders' proposals of in-sync sets to the controller, batched, one request at a time.
 * Each outcome goes back to the leader that proposed it, if it still leads under the same epoch.
 *
 *     proposed ──> queued ──> sent ──accepted, refused──> settled
 *                    ↑          └──unknown──> sent again after a delay, while still pending
 *
 * Even a refused proposal may still take effect, if an earlier attempt to send it got no answer and
 * reaches the controller late. Its outcome then counts as unknown until the partition epoch
 * changes.
 *
 * A leader whose disk is full *resigns* the same way: it proposes the in-sync set without itself,
 * and the controller elects another member.
 */
import { errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId, Uuid } from '@relevo/base/ids';
import type { Logger, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { liveOrSoftDeletedPartitionOf } from '@relevo/controller/metadata/partition-image';
import type { IsrOutcome, IsrProposal, LeaderReplica } from '@relevo/replication/leader-replica';
import type {
  AlterPartitionsRequest,
  AlterPartitionsResponse,
  PartitionOutcome,
  PartitionProposal,
} from '@relevo/rpc/gen/cluster/controller';
import type { Partition } from '../partition.ts';
import type { EndOfTurnQueue } from '../end-of-turn-queue.ts';
import type { IsrManager } from './isr-manager.ts';

/** The most ISR proposals in one request to the controller. */
export const ISR_PROPOSALS_PER_REQUEST = 5_000;
/**
 * Delay before an ISR proposal with an unknown outcome is sent to the controller again. Usually a
 * metadata update shows the outcome sooner.
 */
export const ISR_UNKNOWN_OUTCOME_RETRY_MS = 250;

export interface IsrProposalsDeps {
  readonly inSyncSets: Pick<IsrManager, 'applyProposalResult'>;
  readonly timers: Timers;
  readonly turn: EndOfTurnQueue;
  readonly logger: Logger;
  readonly localId: BrokerId;
  readonly image: () => ClusterImage;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly alterPartitions: AlterPartitionsSender;
}

export type AlterPartitionsSender = (request: AlterPartitionsRequest) => Promise<{
  readonly response: AlterPartitionsResponse;
  /**
   * Whether an earlier attempt to send this request got no answer. The controller may have applied
   * that attempt, or may still do so.
   */
  readonly triedBefore: boolean;
}>;

type Item =
  | {
      readonly kind: 'proposal';
      readonly partition: Partition;
      readonly replica: LeaderReplica;
      readonly proposal: IsrProposal;
      /**
       * Whether an earlier request with this ISR proposal got no answer, so that the controller may
       * still apply it.
       */
      inDoubt: boolean;
    }
  | { readonly kind: 'resignation'; readonly partition: Partition };

export class IsrProposals {
  readonly #deps: IsrProposalsDeps;
  #queue = new Map<Partition, Item>();
  #isSending = false;
  #closed = false;

  constructor(deps: IsrProposalsDeps) {
    this.#deps = deps;
  }

  get size(): number {
    return this.#queue.size;
  }

  propose(partition: Partition, replica: LeaderReplica, proposal: IsrProposal): void {
    this.#add({ kind: 'proposal', partition, replica, proposal, inDoubt: false });
  }

  /**
   * Asks the controller to elect another leader, by proposing the in-sync set without this broker.
   * It is used when the disk is full, a sync hangs or a repair is slow.
   */
  resign(partition: Partition): void {
    this.#add({ kind: 'resignation', partition });
  }

  close(): void {
    this.#closed = true;
    this.#queue.clear();
  }

  #add(item: Item): void {
    this.#queue.set(item.partition, item);
    this.#deps.turn.defer(this.#send);
  }

  readonly #send = (): void => {
    if (this.#isSending || this.#closed) return;
    const brokerEpoch = this.#deps.brokerEpoch();
    const items: Item[] = [];
    const partitions: PartitionProposal[] = [];
    for (const [partition, item] of this.#queue) {
      if (items.length === ISR_PROPOSALS_PER_REQUEST) break;
      this.#queue.delete(partition);
      const proposed = this.#encode(item);
      if (proposed === undefined) continue;
      items.push(item);
      partitions.push(proposed);
    }
    if (items.length === 0) return;
    if (brokerEpoch === undefined) {
      this.#retryLater(items);
      return;
    }
    this.#isSending = true;
    const request = { brokerId: this.#deps.localId, brokerEpoch, partitions };
    this.#deps.alterPartitions(request).then(
      ({ response, triedBefore }) => {
        this.#isSending = false;
        if (triedBefore) markInDoubt(items);
        this.#settle(items, response.partitions);
        this.#send();
      },
      (error: unknown) => {
        this.#isSending = false;
        const facts = { partitions: items.length, why: errorMessageOf(error) };
        if (!this.#closed) {
          this.#deps.logger.warn('could not send in-sync set changes to the controller', facts);
        }
        markInDoubt(items);
        this.#retryLater(items);
        this.#send();
      },
    );
  };

  /**
   * Converts a queued proposal or resignation for the request. Returns undefined if it is outdated,
   * or if no other replica could take over.
   */
  #encode(item: Item): PartitionProposal | undefined {
    const { topicId, number: partition } = item.partition;
    if (item.kind === 'resignation') return this.#encodeResignation(topicId, partition);
    const { replica, proposal } = item;
    if (item.partition.leader?.replica !== replica) return undefined;
    if (replica.pendingProposal !== proposal) return undefined;
    const { leaderEpoch, partitionEpoch, isr, keepsMove = false } = proposal;
    return { topicId, partition, leaderEpoch, partitionEpoch, isr, keepsMove };
  }

  #encodeResignation(topicId: Uuid, partition: number): PartitionProposal | undefined {
    const image = this.#deps.image();
    const known = liveOrSoftDeletedPartitionOf(image, topicId, partition);
    if (known === undefined || known.leader !== this.#deps.localId) return undefined;
    const isr = known.isr.flatMap((brokerId) => {
      const broker = image.brokers.get(brokerId);
      if (brokerId === this.#deps.localId || broker === undefined || broker.fenced) return [];
      return [{ brokerId, brokerEpoch: broker.epoch }];
    });
    // A leader cannot resign if the ISR has no other live member to take over.
    if (isr.length === 0) return undefined;
    const { leaderEpoch, partitionEpoch } = known;
    return { topicId, partition, leaderEpoch, partitionEpoch, isr, keepsMove: true };
  }

  #settle(items: readonly Item[], outcomes: readonly PartitionOutcome[]): void {
    const again: Item[] = [];
    for (const [at, item] of items.entries()) {
      const outcome = outcomes[at];
      const settled: IsrOutcome =
        outcome === undefined ? { kind: 'unknown' } : meaningOf(outcome, item);
      if (item.kind === 'proposal') {
        this.#deps.inSyncSets.applyProposalResult(
          item.partition,
          item.replica,
          item.proposal,
          settled,
        );
      }
      if (settled.kind === 'unknown') again.push(item);
    }
    if (again.length > 0) this.#retryLater(again);
  }

  #retryLater(items: readonly Item[]): void {
    this.#deps.timers.after(ISR_UNKNOWN_OUTCOME_RETRY_MS, () => {
      if (this.#closed) return;
      for (const item of items) {
        // Queue the ISR proposal again, unless a newer one for its partition is already queued.
        if (!this.#queue.has(item.partition)) this.#queue.set(item.partition, item);
      }
      this.#send();
    });
  }
}

function markInDoubt(items: readonly Item[]): void {
  for (const item of items) if (item.kind === 'proposal') item.inDoubt = true;
}

function meaningOf(outcome: PartitionOutcome, item: Item): IsrOutcome {
  const code = errorCodeFromWireNumber(outcome.error);
  switch (code) {
    case 'NONE':
      return {
        kind: 'accepted',
        // Safe casts: the controller has committed these values.
        partitionEpoch: outcome.partitionEpoch as IsrProposal['partitionEpoch'],
        isr: outcome.isr as BrokerId[],
        elr: outcome.elr as BrokerId[],
      };
    // The controller returns these errors only if the partition epoch is unchanged, so it has not
    // applied the ISR change. But if an earlier attempt got no answer, that attempt may still
    // arrive and succeed, so the outcome stays open.
    case 'INELIGIBLE_REPLICA':
    case 'INVALID_REQUEST': {
      const inDoubt = item.kind === 'proposal' && item.inDoubt;
      return { kind: inDoubt ? 'doubtful' : 'refused' };
    }
    default:
      // The request was based on outdated partition state. Keep an ISR change pending until the
      // metadata shows the new state. A request to give up the leadership is just dropped.
      return item.kind === 'resignation' ? { kind: 'refused' } : { kind: 'unknown' };
  }
}
