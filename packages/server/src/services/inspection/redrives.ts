/**
 * Sends dead letters back to the partitions that they came from. Each step is a transaction with the records and
 * the position in the dead-letter topic, so each is sent once. A redrive fences the one before it.
 */
import { ApiError } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import type { TopicImage } from '@relevo/controller/image';
import type { CommitInTransaction, OffsetRefusal } from '@relevo/coordination/groups/group-calls';
import type { ProducerClaim } from '@relevo/coordination/transactions/transaction-calls';
import type { GroupHost } from '../../coordinators/group-host.ts';
import type { BrokerCalls } from '../../peers/broker-calls.ts';
import type { Leaders } from '../../peers/leaders.ts';
import { CLUSTER } from '../access.ts';
import type { Access } from '../access.ts';
import type { Caller } from '../caller.ts';
import { patiently } from '../patience.ts';
import type { PatienceDeps } from '../patience.ts';
import { sizeOf } from '../relay/consumed-messages.ts';
import { copyOf } from '../relay/decoded-batches.ts';
import { buildBatch } from '../relay/plain-jobs.ts';
import { portionsOf } from '../relay/portions.ts';
import type { ConsumedRecord, PlainRecord } from '../relay/records.ts';
import type { Relay } from '../relay/relay.ts';
import { NO_MEMBER } from '../stateless/group-leases.ts';
import { atCoordinator } from '../stateless/group-takes.ts';
import { PAGE_BYTES } from '../stateless/pages.ts';
import type { Pages } from '../stateless/pages.ts';
import type { Transactions } from '../transactions/transactions.ts';
import { deadLetterIn, isPositionIn, positionGroup } from './dead-letter.ts';
import type { Scan, Scanner } from './scanner.ts';

const STEP_RECORDS = 500;
/** A request begins no further step after this time. */
const REQUEST_MS = 5_000;
const TRANSACTION_MS = 30_000;

export interface Redrive {
  readonly topic: string;
  readonly group: string;
  readonly limit?: number | undefined;
  readonly execute: boolean;
}

export interface Redriven {
  readonly topics: readonly { readonly topic: string; readonly count: number }[];
  readonly isComplete: boolean;
}

/** By the topic that they go to. */
type Step = ReadonlyMap<string, readonly PlainRecord[]>;

export interface RedrivesDeps extends PatienceDeps {
  readonly crc32c: Crc32c;
  readonly access: Access;
  readonly pages: Pages;
  readonly scanner: Scanner;
  readonly relay: Relay;
  readonly leaders: Leaders;
  readonly groups: GroupHost;
  readonly transactions: Transactions;
  readonly brokerCalls: BrokerCalls;
}

export class Redrives {
  readonly #deps: RedrivesDeps;
  readonly #commitPosition: (commit: CommitInTransaction) => Promise<readonly OffsetRefusal[]>;

  constructor(deps: RedrivesDeps) {
    this.#deps = deps;
    this.#commitPosition = atCoordinator(deps, 'redrive.commit', (commit) =>
      deps.transactions.commitOffsets(CLUSTER, commit, {
        transactionalId: commit.group,
        adds: true,
      }),
    );
  }

  async run(caller: Caller, request: Redrive): Promise<Redriven> {
    const { access, pages } = this.#deps;
    const topic = await pages.open(caller, request.topic);
    if (!request.execute) return this.#steps(topic, request);
    const id = positionGroup(topic, request.group);
    access.check(caller, 'commitOffsets', 'transactionalId', id);
    access.check(caller, 'commitOffsets', 'group', id);
    return access.audited(
      caller,
      'redrive',
      request,
      this.#execute(caller, topic, id, request).catch(explainFence),
    );
  }

  async #execute(
    caller: Caller,
    topic: TopicImage,
    transactionalId: string,
    request: Redrive,
  ): Promise<Redriven> {
    const { transactions } = this.#deps;
    const init = {
      transactionalId,
      timeoutMs: Math.min(TRANSACTION_MS, transactions.defaultTimeoutMs),
      current: undefined,
    };
    let producer = await patiently(this.#deps, () =>
      transactions.initProducer(caller, init, 'any'),
    );
    const end = async (result: 'commit' | 'abort'): Promise<void> => {
      producer = await patiently(this.#deps, () =>
        transactions.end(caller, { ...producer, transactionalId, result, version: 2 }, 'any'),
      );
    };
    const redriven = await this.#steps(topic, request, async (step, { partition, to: offset }) => {
      try {
        for (const [name, records] of step)
          await this.#write(caller, { ...producer, transactionalId }, name, records);
        const offsets = [
          { topic: topic.name, partition, offset, leaderEpoch: -1, metadata: topic.id },
        ];
        const [refusal] = await this.#commitPosition({
          ...NO_MEMBER,
          group: transactionalId,
          producer,
          offsets,
          retentionMs: Number.MAX_SAFE_INTEGER,
          isAnonymous: false,
        });
        if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
      } catch (error) {
        // If that fails too, the timeout aborts it.
        await Promise.allSettled([end('abort')]);
        throw error;
      }
      await end('commit');
    });
    // Waits for the last marker, so that the next summary is right.
    await this.#positions(topic, request);
    return redriven;
  }

  /** Stops at the present ends, so jobs that fail again wait for the next redrive. */
  async #steps(
    topic: TopicImage,
    request: Redrive,
    write?: (step: Step, scan: Scan) => Promise<void>,
  ): Promise<Redriven> {
    const { clock, pages } = this.#deps;
    const positions = await this.#positions(topic, request);
    const scans = (await pages.ranges(topic, 'earliest')).map(({ partition, from, end }) => ({
      topicId: topic.id,
      partition,
      end,
      to: Math.max(from, positions.get(partition) ?? 0),
      bytes: 0,
    }));
    const untilMs = clock.monotonicMs() + REQUEST_MS;
    const counts = new Map<string, number>();
    let left = request.limit ?? Infinity;
    for (const scan of scans) {
      while (scan.to < scan.end && left > 0 && clock.monotonicMs() < untilMs) {
        const step = await this.#read(
          scan,
          request.group,
          Math.min(left, write ? STEP_RECORDS : Infinity),
          untilMs,
        );
        // A mistyped group must not get a position.
        if (step.size > 0 || scan.to < scan.end) await write?.(step, scan);
        for (const [name, { length }] of step) {
          counts.set(name, (counts.get(name) ?? 0) + length);
          left -= length;
        }
      }
    }
    return {
      topics: [...counts].map(([name, count]) => ({ topic: name, count })),
      isComplete: scans.every(({ to, end }) => to >= end),
    };
  }

  async #read(scan: Scan, group: string, limit: number, untilMs: number): Promise<Step> {
    const step = new Map<string, PlainRecord[]>();
    let [count, bytes] = [0, 0];
    const visit = (record: ConsumedRecord): boolean => {
      const letter = deadLetterIn(record);
      if (letter?.group !== group) return true;
      const { key, value, headers } = copyOf({ ...record, headers: letter.headers });
      const records = step.get(letter.topic) ?? [];
      records.push({ key, value, headers, partition: letter.partition });
      step.set(letter.topic, records);
      bytes += sizeOf(record);
      return ++count < limit && bytes < PAGE_BYTES;
    };
    await this.#deps.scanner.scan(scan, { untilMs, visit });
    return step;
  }

  async #write(
    caller: Caller,
    claim: ProducerClaim,
    name: string,
    records: readonly PlainRecord[],
  ): Promise<void> {
    const { access, relay, leaders, scanner, crc32c } = this.#deps;
    access.check(caller, 'produce', 'topic', name);
    const topic = await relay.producer.topic(name);
    const identity = {
      producerId: producerId(claim.producerId),
      producerEpoch: producerEpoch(claim.producerEpoch),
      isTransactional: true,
    } as const;
    const sequences = new Map<number, number>();
    for (const portion of portionsOf(name, records, relay.producer.layoutOf(topic))) {
      const at = { topicId: topic.id, partition: portion.partition };
      const baseSequence = sequences.get(at.partition) ?? 0;
      sequences.set(at.partition, baseSequence + portion.records.length);
      await patiently(this.#deps, async () => {
        const batch = buildBatch([portion], { ...identity, baseSequence }, crc32c);
        const answer = await leaders.append(scanner.leaderOf(at), {
          ...at,
          batch,
          acks: -1,
          timeoutMs: REQUEST_MS,
          transactionalId: claim.transactionalId,
        });
        if (answer.kind === 'refused') throw new ApiError(answer.code, answer.message);
      });
    }
  }

  #positions(topic: TopicImage, { group, execute }: Redrive): Promise<ReadonlyMap<number, number>> {
    const topics = [{ topic: topic.name, partitions: [...topic.partitions.keys()] }];
    const request = {
      ...NO_MEMBER,
      group: positionGroup(topic, group),
      topics,
      requireStable: execute,
    };
    return patiently(this.#deps, async () => {
      const offsets = await this.#deps.groups.call('fetchOffsets', request);
      if (offsets.some(({ isUnstable }) => isUnstable))
        throw new ApiError(
          'UNSTABLE_OFFSET_COMMIT',
          'another redrive is under way: try again later',
        );
      return new Map(
        offsets
          .filter((at) => isPositionIn(topic, at))
          .map(({ partition, offset }) => [partition, offset]),
      );
    });
  }
}

function explainFence(cause: unknown): never {
  if (
    !(cause instanceof ApiError) ||
    !['PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH'].includes(cause.code)
  )
    throw cause;
  throw new ApiError(
    cause.code,
    'another redrive has begun, and goes on with the rest: wait for that one',
    { cause },
  );
}
