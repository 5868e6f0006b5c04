/**
 * Holds the MQTT messages that must be written to their topics exactly once: wills, and QoS 2 messages
 * of persistent sessions. Each is stored atomically with the change of its session. For each target
 * partition ("lane"), one batch is written at a time:
 *
 *     stored ──> in a batch with a producer id and epoch of its own ──> written ──> removed
 *
 * A batch's content, producer id and epoch are persisted before it is written. So after a failover, the
 * new coordinator writes an identical batch, which the log deduplicates.
 */
import { partitionName } from '@relevo/base/ids';
import { mirroredEntriesOfType } from '../carried/entries.ts';
import type { MirroredStateImport } from '../carried/entries.ts';
import { EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorReply,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import { importedTopicNames } from './imported-sessions.ts';
import type {
  MqttOutboxProducerIdentity,
  MqttOutboxTargetPartition,
  PendingWillOrQos2Message,
  MqttSessionCalls,
} from './session-calls.ts';
import { MqttStateTable } from './table.ts';
import { DeferredMqttCoordinatorCalls, coordinatorReply } from './waiters.ts';
import type { WillIndex } from './will-index.ts';

interface Batch extends MqttOutboxProducerIdentity {
  /** The number of MQTT messages in the batch, counted from the front of the partition's queue. */
  readonly count: number;
}

export class MqttExactlyOnceWriteOutbox {
  readonly #entries = new MqttStateTable<PendingWillOrQos2Message>('outbox', (...change) =>
    this.#index(...change),
  );
  readonly #batches = new MqttStateTable<Batch>('batch');
  readonly #lanes = new Map<
    string,
    MqttOutboxTargetPartition & { readonly entries: Map<string, PendingWillOrQos2Message> }
  >();
  /** The number of outbox entries of each client id. */
  readonly #counts = new Map<string, number>();
  readonly #flushes = new DeferredMqttCoordinatorCalls<string>();
  readonly #wills: WillIndex;
  #lastId = 0;

  constructor(wills: WillIndex) {
    this.#wills = wills;
  }

  get heapBytes(): number {
    return this.#entries.heapBytes;
  }

  get bytes(): number {
    return this.#entries.bytes;
  }

  get lanes(): MqttOutboxTargetPartition[] {
    return [...this.#lanes.values()].map(({ topic, partition }) => ({ topic, partition }));
  }

  has(clientId: string): boolean {
    return this.#counts.has(clientId);
  }

  add(entry: PendingWillOrQos2Message): CoordinatorRecord[] {
    return this.#entries.write(String(++this.#lastId), entry);
  }

  /**
   * Imports the MQTT messages that were still queued for writing in the mirror's source cluster.
   * Batches keep their producer id, so a batch that the source did write is recognized as a
   * duplicate.
   */
  *importEntries({ topics, entries }: MirroredStateImport): AtomicCoordinatorRecordChunks {
    const names = importedTopicNames(topics);
    const carried = mirroredEntriesOfType(entries, 'outbox').sort(
      (a, b) => Number(a.rowId) - Number(b.rowId),
    );
    const batches = new Map(mirroredEntriesOfType(entries, 'batch').map((one) => [one.rowId, one]));
    const nameOf = ({ topic, partition }: MqttOutboxTargetPartition): string =>
      partitionName(topic, partition);
    for (const name of new Set(
      [...this.lanes, ...carried].filter(({ topic }) => names.has(topic)).map(nameOf),
    ))
      yield [
        ...[...(this.#lanes.get(name)?.entries.keys() ?? [])].flatMap((id) =>
          this.#entries.write(id, undefined),
        ),
        ...carried.flatMap((entry) => (nameOf(entry) === name ? this.add(entry) : [])),
        ...this.#batches.write(name, batches.get(name)),
      ];
  }

  flush(clientId: string, to: CallId, now: CoordinatorTime): CoordinatorDecision<null, never> {
    if (!this.has(clientId))
      return { ...EMPTY_COORDINATOR_DECISION, replies: coordinatorReply(to, null) };
    this.#flushes.add(to, clientId, now);
    return EMPTY_COORDINATOR_DECISION;
  }

  nextBatch(
    { lane, written, isRefused, producer, bytesMax }: MqttSessionCalls['nextBatch'][0],
    to: CallId,
  ): CoordinatorDecision<MqttSessionCalls['nextBatch'][1], never> {
    const name = partitionName(lane.topic, lane.partition);
    const waiting = [...(this.#lanes.get(name)?.entries ?? [])];
    const present = this.#batches.rows.get(name);
    const finished = waiting.splice(0, present?.count ?? 0);
    if (present !== undefined && (present.id !== written?.id || present.epoch !== written.epoch)) {
      const entries = finished.map(([, entry]) => entry);
      return {
        ...EMPTY_COORDINATOR_DECISION,
        replies: coordinatorReply(to, { producer: present, entries }),
      };
    }
    if (isRefused === true) waiting.unshift(...finished.splice(0));
    const entries: PendingWillOrQos2Message[] = [];
    let room = bytesMax;
    for (const [, entry] of waiting) {
      room -= entry.recordBytes;
      if (room < 0 && entries.length > 0) break;
      entries.push(entry);
    }
    const next = entries.length > 0 ? { ...producer, count: entries.length } : undefined;
    const done = new Map<string, number>();
    for (const [, { clientId }] of finished) count(done, clientId, 1);
    return {
      records: [
        ...finished.flatMap(([id]) => this.#entries.write(id, undefined)),
        ...this.#batches.write(name, next),
      ],
      replies: [
        ...coordinatorReply(to, next === undefined ? null : { producer, entries }),
        ...this.#flushes.answer((id) => (done.get(id) === this.#counts.get(id) ? null : undefined)),
      ],
      notices: [],
    };
  }

  expire(now: CoordinatorTime): CoordinatorReply<never>[] {
    return this.#flushes.expire(
      now,
      'the log has not yet accepted a will or a QoS 2 message of this client',
    );
  }

  forget(call: CallId): void {
    this.#flushes.forget(call);
  }

  replay(key: string, value: Uint8Array | null): void {
    this.#entries.replay(key, value);
    this.#batches.replay(key, value);
  }

  #index(
    id: string,
    added: PendingWillOrQos2Message | undefined,
    removed: PendingWillOrQos2Message | undefined,
  ): void {
    this.#lastId = Math.max(this.#lastId, Number(id));
    this.#wills.changed(added, removed);
    const entry = added ?? removed;
    if (entry === undefined) return;
    const { topic, partition, clientId } = entry;
    const name = partitionName(topic, partition);
    const lane = this.#lanes.get(name) ?? {
      topic,
      partition,
      entries: new Map<string, PendingWillOrQos2Message>(),
    };
    if (added === undefined) lane.entries.delete(id);
    else lane.entries.set(id, added);
    if (lane.entries.size === 0) this.#lanes.delete(name);
    else this.#lanes.set(name, lane);
    count(this.#counts, clientId, added === undefined ? -1 : 1);
  }
}

function count(counts: Map<string, number>, key: string, change: number): void {
  const sum = (counts.get(key) ?? 0) + change;
  if (sum === 0) counts.delete(key);
  else counts.set(key, sum);
}
