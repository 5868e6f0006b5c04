/**
 * Resends dead letters ("redrive") and commits their offsets in one transaction. The group and the
 * transactional id are both `QUEUE.redrive`, so a new redrive fences one that is still running.
 */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { redriveId } from '@relevo/client-core/work/redrive-id';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { GroupsService, committedOffset } from '@relevo/rpc/gen/client/groups';
import { RelevoError, abortedError } from '@relevo/client-connection/errors';
import type { AdminCallOptions } from '../admin-options.ts';
import { Figures } from '../figures.ts';
import type { LinkDeps } from '../group/coordinator-link.ts';
import { CoarseClock } from '../producer/coarse-clock.ts';
import { RecordPreparer } from '../producer/prepared-record.ts';
import { producerSettings } from '../producer/producer-options.ts';
import type { ProducerRecord } from '../producer/producer-options.ts';
import { callCoordinator } from '../transactions/coordinator-call.ts';
import { transactionOf } from '../transactions/transaction-calls.ts';
import { Transactor } from '../transactions/transactor.ts';
import type { TransactionRequest } from '../transactions/transactor.ts';
import { TIMEOUT_MS } from './job-records.ts';
import type { JobReceipt } from './queues-admin-types.ts';

/** If a process dies while resending dead letters, its open transaction blocks consumers for up to this long. */
const TRANSACTION_TIMEOUT_MS = 30_000;
const NO_MEMBER = { memberId: '', memberEpoch: -1 };

type Bytes = Uint8Array | null;
export type NewJob = ProducerRecord<Bytes, Bytes>;

/** The next offset to read in a dead-letter topic. */
interface Position extends JobReceipt {
  /** The metadata of the committed offset. It holds the topic id, to detect a re-created dead-letter topic. */
  readonly metadata: string;
}

export class RedriveWriter {
  readonly #queue: string;
  readonly #group: string;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal;
  readonly #deps: LinkDeps;
  readonly #preparer: RecordPreparer<Bytes, Bytes>;
  readonly #transactor: Transactor;

  constructor(queue: string, { timeoutMs = TIMEOUT_MS, signal }: AdminCallOptions, deps: LinkDeps) {
    this.#queue = queue;
    this.#group = redriveId(queue);
    this.#timeoutMs = timeoutMs;
    this.#signal = signal ?? new AbortController().signal;
    this.#deps = deps;
    this.#preparer = new RecordPreparer(new CoarseClock(deps.ports.clock), {});
    const producer = {
      ...producerSettings({ deliveryTimeoutMs: timeoutMs, maxRecordBytes: BATCH_BYTES_MAX }),
      compressesOversized: () => true,
    };
    this.#transactor = new Transactor(
      {
        transactionalId: this.#group,
        isRandomId: false,
        timeoutMs: TRANSACTION_TIMEOUT_MS,
        producer,
      },
      { ...deps, figures: new Figures() },
    );
  }

  /** Runs an empty transaction, to fence any other process that is resending this queue's dead letters. */
  fenceOthers(): Promise<void> {
    return this.#transact({ work: () => undefined });
  }

  /** Fetches the committed offsets in the dead-letter topic. With `requireStable`, it waits for open transactions. */
  async positions(requireStable: boolean): Promise<readonly Position[]> {
    const group = this.#group;
    const signal = this.#signal;
    const what = `reading the position of the last redrive of queue "${this.#queue}"`;
    const { offsets } = await callCoordinator(this.#deps, {
      what,
      topic: GROUPS_TOPIC,
      key: group,
      method: GroupsService.fetchOffsets,
      request: { group, ...NO_MEMBER, topics: [], requireStable },
      timeoutMs: this.#timeoutMs,
      signal,
    }).catch((error: unknown) => {
      throw signal.aborted ? abortedError(what, { cause: signal.reason }) : error;
    });
    return offsets;
  }

  write(jobs: readonly NewJob[], position: Position): Promise<void> {
    const group = this.#group;
    const commit = {
      group,
      ...NO_MEMBER,
      offsets: [committedOffset(position)],
    };
    return this.#transact({
      work: (open) => transactionOf(open, this.#preparer).send(jobs),
      offsets: { group, isEmpty: false, isPermanent: true, requests: () => [commit] },
    });
  }

  close(): Promise<void> {
    return this.#transactor.close(0);
  }

  async #transact(request: TransactionRequest<unknown>): Promise<void> {
    try {
      await this.#transactor.run({ ...request, signal: this.#signal });
    } catch (cause) {
      if (!(cause instanceof RelevoError) || cause.code !== 'PRODUCER_FENCED') throw cause;
      const message = `another redrive of queue "${this.#queue}" has started, or someone retries or discards a job; run this one again afterwards`;
      throw new RelevoError(cause.code, message, { cause, outcomeUnknown: cause.outcomeUnknown });
    }
  }
}
