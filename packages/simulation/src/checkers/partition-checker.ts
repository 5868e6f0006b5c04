/**
 * Checks that committed batches are never lost. Once the high watermark has passed a batch, each
 * replica that could be elected must have it on disk. There are two exceptions: an unclean election
 * loses the batches that neither the new leader nor tiered storage has, and an operator may
 * truncate ("rewind") a partition.
 */
import { bytesEqual } from '@relevo/base/bytes';
import { brokerId, partitionName } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { hasRemoteOnlyRecords, archivePointerOf } from '@relevo/controller/parts/archive';
import { unpromotedMirrorTopic } from '@relevo/controller/parts/mirrors';
import type { PartitionImage } from '@relevo/controller/parts/partitions';
import { replicationFactorOf } from '@relevo/controller/moves/moves';
import { isProducerIdIssued } from '@relevo/controller/cluster/producer-id-commands';
import { mirrorTruncationsOf } from '@relevo/controller/mirrors/rewinds';
import type { MirrorPartitionTruncation } from '@relevo/controller/mirrors/rewinds';
import { shortenGapFillerBatch } from '@relevo/log/partition/committed-log-truncation';
import {
  effectiveMinInSyncReplicas,
  topicSettings,
} from '@relevo/controller/settings/topic-config';
import {
  BATCH_OVERHEAD,
  baseOffsetAt,
  leaderEpochAt,
  offsetAfterBatchAt,
  readBatchHeader,
} from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { batchesOf, endOffsetOf, verifyCrc } from '@relevo/record/validate';
import type {
  HostedPartition,
  LeaderPartitionState,
  PartitionAddress,
  PartitionIo,
} from '@relevo/replicas/partition-io';
import type { CommittedBatch } from './commits.ts';
import type { NodeDiskDamageTracker } from './damage.ts';
import { isBatchDurable } from './durable.ts';
import { readReplicaBatchesFromDisk } from './replica-checker.ts';
import type { ReplicaOnDisk } from './replica-checker.ts';
import { ProducerSequenceInvariantChecker } from './sequences.ts';

interface PartitionCheckerDeps {
  readonly replicas: readonly ReplicaOnDisk[];
  readonly damage: NodeDiskDamageTracker;
  readonly nowMs: () => number;
  readonly image: () => ClusterImage;
  readonly report: (anomalies: Iterable<string>) => void;
  readonly count: (what: string) => void;
}

/** What is committed in one partition. */
interface Ledger extends PartitionAddress {
  readonly topicId: HostedPartition['topicId'];
  readonly name: string;
  sequences: ProducerSequenceInvariantChecker;
  /** For each leader epoch, the broker process that has committed records as its leader. */
  readonly leaders: Map<number, PartitionIo>;
  /** The lowest replication factor in each leader epoch. The leader may not have heard that it was raised. */
  readonly factors: Map<number, number>;
  end: number;
  isTrimmed: boolean;
  /** The offset below which records may be missing from disks, because they were deleted or tiered. */
  deletedEnd: number;
  /** The last leader epoch before an operator last rewound (truncated) the partition, or -1 if none did. */
  rewoundEpoch: number;
  commits: CommittedBatch[];
  /** For each unclean election or operator truncation, by its new leader epoch: the batches committed until then. */
  readonly formerCommits: Map<number, readonly CommittedBatch[]>;
  /** The batches restored from a backup. They move to `commits` once the high watermark has passed them all. */
  seed?: readonly CommittedBatch[] | undefined;
  readonly uncleanElections: UncleanElection[];
}

export interface UncleanElection {
  readonly leaderEpoch: number;
  /** The offset to which this unclean election cut the log back. Committed records from there on were lost. */
  readonly keptEnd: number;
}

export class PartitionChecker {
  /** Listeners that are called when a partition has committed new batches. */
  readonly commitListeners: Set<
    (at: PartitionAddress, name: string, isr: readonly number[]) => void
  > = new Set();
  readonly #deps: PartitionCheckerDeps;
  readonly #ledgers = new Map<string, Ledger>();
  /** The partitions whose winner of an unclean election does not lead yet, and may still lose batches in recovery. */
  readonly #awaitingLeader = new Set<Ledger>();
  readonly #brokers = new Map<number, PartitionIo>();
  /** By broker, partition and offset: the batches that it has written there, newest first. */
  readonly #written = new Map<string, Uint8Array[]>();
  /** The batches that an earlier release wrote, as in `orders-0@17`. Their producer ids are not checked. */
  #inherited = new Set<string | undefined>();

  constructor(deps: PartitionCheckerDeps) {
    this.#deps = deps;
  }

  /** Follows the commits of a broker. Call it at each start of the broker. */
  watch(broker: number, io: PartitionIo): void {
    this.#brokers.set(broker, io);
    io.watch({
      committed: (held, highWatermark, _, lastStableOffset) => {
        const { report } = this.#deps;
        if (lastStableOffset > highWatermark)
          report([`T2: the last stable offset of ${held.name} is above its high watermark`]);
        this.afterEvent(broker);
        report(this.#checkNewCommits(broker, io, this.#ledgerOf(held), highWatermark));
      },
    });
  }

  *written(broker: number, name: string, bytes: Uint8Array): Generator<string> {
    for (const { at, sizeInBytes } of batchesOf(bytes)) {
      const place = `${name}@${baseOffsetAt(bytes, at)}`;
      if (verifyCrc(bytes, at, sizeInBytes, crc32c)) {
        const key = `${broker} ${place}`;
        const batch = new Uint8Array(bytes.subarray(at, at + sizeInBytes));
        const others = this.#written.get(key)?.filter((other) => !bytesEqual(other, batch)) ?? [];
        this.#written.set(key, [batch, ...others]);
      } else if (!this.#deps.damage.has(broker))
        yield `L5: broker ${broker} has copied the damaged batch ${place}`;
    }
  }

  /** Returns the batch that the broker wrote at an offset. Of several, it prefers the one that is still on disk. */
  #batchAt(broker: number, name: string, offset: number): Uint8Array | undefined {
    const batches = this.#written.get(`${broker} ${name}@${offset}`) ?? [];
    const replica = this.#deps.replicas[broker];
    if (batches.length < 2 || replica === undefined) return batches[0];
    const stored = readReplicaBatchesFromDisk(replica.disk, replica.dataDir, name);
    return (
      batches.find((batch) => stored.some(({ bytes }) => bytesEqual(bytes, batch))) ?? batches[0]
    );
  }

  /** Marks all batches so far as written by an earlier release, which had other rules for producer ids. */
  inherit(): void {
    this.#inherited = new Set([...this.#written.keys()].map((key) => key.split(' ')[1]));
  }

  /** Tells the checker that a restored partition starts with these batches. */
  restored(
    at: Pick<HostedPartition, 'topicId' | 'topic' | 'number'>,
    batches: readonly Uint8Array[],
  ): void {
    const ledger = this.#ledgerOf(at);
    if (ledger.end === 0)
      ledger.seed ??= batches.map((batch) => ({ batch, atMs: this.#deps.nowMs() }));
  }

  /**
   * Returns all batches that the partition has committed, including those deleted by retention.
   * With `leaderEpoch`, it also includes those lost in the first unclean election or truncation
   * after it.
   */
  commits(
    { topicId, partition }: PartitionAddress,
    leaderEpoch: number = Infinity,
  ): readonly CommittedBatch[] {
    const ledger = this.#ledgers.get(`${topicId}/${partition}`);
    if (ledger === undefined) return [];
    const former = [...ledger.formerCommits].find(([epoch]) => epoch > leaderEpoch);
    return former?.[1] ?? ledger.seed ?? ledger.commits;
  }

  isCommitted({ topicId, partition }: PartitionAddress, offset: number): boolean {
    return offset < (this.#ledgers.get(`${topicId}/${partition}`)?.end ?? 0);
  }

  /** Whether the broker has the last committed batch on disk. */
  hasCommitted({ topicId, partition }: PartitionAddress, broker: number): boolean {
    const ledger = this.#ledgers.get(`${topicId}/${partition}`);
    const last = ledger && lastUnchanged(ledger.commits);
    if (ledger === undefined || last === undefined) return true;
    const replica = this.#deps.replicas[broker];
    return replica !== undefined && isBatchDurable(replica, ledger, headerOf(last));
  }

  uncleanElections({ topicId, partition }: PartitionAddress): readonly UncleanElection[] {
    return this.#ledgers.get(`${topicId}/${partition}`)?.uncleanElections ?? [];
  }

  /** Records the lowest replication factor of each leader epoch. Call it with each image of each node. */
  noteReplicationFactors({ storedTopics }: ClusterImage): void {
    for (const { id: topicId, storageName: topic, partitions } of storedTopics.values()) {
      for (const [number, state] of partitions.entries()) {
        const { factors } = this.#ledgerOf({ topicId, topic, number });
        const lowest = factors.get(state.leaderEpoch) ?? Infinity;
        factors.set(state.leaderEpoch, Math.min(lowest, replicationFactorOf(state)));
      }
    }
  }

  /** Call it when the metadata changes. It forgets the batches lost to unclean elections or operator truncations. */
  imageChanged(): void {
    for (const topic of this.#deps.image().storedTopics.values()) {
      for (const [number, state] of topic.partitions.entries()) {
        const ledger = this.#ledgerOf({ topicId: topic.id, topic: topic.storageName, number });
        // Reset the sequence checks: a mirrored topic drops its producer state when it is promoted.
        if (unpromotedMirrorTopic(this.#deps.image(), topic.id))
          ledger.sequences = new ProducerSequenceInvariantChecker({ mayStartLate: true });
        for (const rewind of mirrorTruncationsOf(topic, number))
          if (rewind.afterEpoch > ledger.rewoundEpoch) this.#onMirrorTruncation(ledger, rewind);
        if (state.uncleanEpoch > uncleanEpochOf(ledger)) this.#onUncleanElection(ledger, state);
      }
    }
  }

  /** Once an uncleanly elected broker leads, forgets the committed batches that its log recovery has dropped. */
  afterEvent(broker: number): void {
    for (const ledger of this.#awaitingLeader) {
      const led = this.#brokers.get(broker)?.ledForMarkers(ledger);
      if (led === undefined || led.leaderEpoch < uncleanEpochOf(ledger)) continue;
      this.#awaitingLeader.delete(ledger);
      const kept = ledger.commits.map(headerOf).findIndex((header) => {
        if (this.#isTiered(ledger, header)) return false;
        const own = this.#batchAt(broker, ledger.name, baseOffsetAt(header)) ?? header;
        return (
          offsetAfterBatchAt(header) > led.logEndOffset ||
          !bytesEqual(own.subarray(0, BATCH_OVERHEAD), header)
        );
      });
      if (kept >= 0) this.#recordUncleanLoss(ledger, kept, uncleanEpochOf(ledger));
    }
  }

  #onUncleanElection(ledger: Ledger, state: PartitionImage): void {
    const { replicas, count } = this.#deps;
    const headers = ledger.commits.map(headerOf);
    ledger.formerCommits.set(state.uncleanEpoch, this.commits(ledger));
    const heirs = replicas.filter(({ broker }) =>
      [...state.isr, ...state.elr].some((id) => id === broker),
    );
    const kept =
      headers.findLastIndex(
        (header) =>
          this.#isTiered(ledger, header) ||
          heirs.every((heir) => isBatchDurable(heir, ledger, header)),
      ) + 1;
    count(
      `unclean election: ${kept < headers.length ? 'committed records are' : 'nothing is'} lost`,
    );
    this.#recordUncleanLoss(ledger, kept, state.uncleanEpoch);
    this.#awaitingLeader.add(ledger);
  }

  #onMirrorTruncation(ledger: Ledger, { offset, afterEpoch }: MirrorPartitionTruncation): void {
    const pointer = archivePointerOf(this.#deps.image(), ledger.topicId, ledger.partition);
    if (hasRemoteOnlyRecords(pointer)) noteDeleted(ledger, pointer.endOffset);
    for (const io of this.#brokers.values())
      noteDeleted(ledger, io.ledForMarkers(ledger)?.logStartOffset);
    ledger.rewoundEpoch = afterEpoch;
    ledger.formerCommits.set(afterEpoch + 1, ledger.commits);
    const kept = ledger.commits.filter(({ batch }) => offsetAfterBatchAt(batch) <= offset);
    const next = ledger.commits[kept.length];
    const filler = next && shortenGapFillerBatch(next.batch, offset, crc32c);
    if (filler) kept.push({ ...next, batch: filler, isShortened: true });
    this.#keepOnly(ledger, kept);
  }

  #isTiered({ topicId, partition }: Ledger, header: Uint8Array): boolean {
    const pointer = archivePointerOf(this.#deps.image(), topicId, partition);
    return hasRemoteOnlyRecords(pointer) && offsetAfterBatchAt(header) <= pointer.endOffset;
  }

  /** Records an unclean election in which only the first `kept` committed batches have survived. */
  #recordUncleanLoss(ledger: Ledger, kept: number, leaderEpoch: number): void {
    this.#keepOnly(ledger, ledger.commits.slice(0, kept));
    if (leaderEpoch === uncleanEpochOf(ledger)) ledger.uncleanElections.pop();
    ledger.uncleanElections.push({ leaderEpoch, keptEnd: ledger.end });
  }

  #keepOnly(ledger: Ledger, commits: readonly CommittedBatch[]): void {
    Object.assign(ledger, {
      end: 0,
      commits: [],
      sequences: new ProducerSequenceInvariantChecker({ mayStartLate: true }),
    });
    this.#deps.report(commits.flatMap((commit) => [...this.#append(ledger, commit)]));
  }

  /** Checks that all electable replicas have the committed records. `rule` names the invariant in the reports. */
  *checkReplicas(rule: string): Generator<string> {
    for (const ledger of this.#ledgers.values())
      if (!this.#awaitingLeader.has(ledger)) yield* this.#checkElectable(ledger, rule);
  }

  /** Reads from a broker, and checks that it returns no stale end offset and no uncommitted record. */
  probe(broker: number): void {
    const io = this.#brokers.get(broker);
    const rack = this.#deps.image().brokers.get(brokerId(broker))?.rack;
    for (const ledger of this.#ledgers.values()) {
      const led = io?.led(ledger);
      noteDeleted(ledger, led?.logStartOffset);
      if (io !== undefined && led !== undefined) void this.#probe(broker, io, ledger, led);
      else if (io !== undefined && rack) void this.#probeFollower(broker, io, ledger, rack);
    }
  }

  async #probe(
    broker: number,
    io: PartitionIo,
    ledger: Ledger,
    led: LeaderPartitionState,
  ): Promise<void> {
    const { report, count } = this.#deps;
    const { topicId, partition, name, end, rewoundEpoch } = ledger;
    const [[latest], read] = await Promise.all([
      io.offsetsFor([{ topicId, partition, leaderEpoch: -1, spec: 'latest' }]),
      io.read(ledger, {
        offset: led.highWatermark,
        leaderEpoch: -1,
        maxBytes: 1,
        atLeastOne: true,
      }),
    ]);
    // Skip the check if an operator truncated the log meanwhile: the old and new end are both
    // valid.
    if (ledger.rewoundEpoch !== rewoundEpoch) return;
    count('checked: ends of logs');
    if (latest?.kind === 'found' && latest.offset < end)
      report([
        `P7: broker ${broker} says that ${name} ends at ${latest.offset}, but ${end} was committed`,
      ]);
    if (read.kind === 'records' && (endOffsetOf(read.batches) ?? 0) > ledger.end)
      report([`P7: broker ${broker} serves ${name} above the high watermark ${ledger.end}`]);
  }

  /** Reads from a follower at the end of the committed records. It must return no records and no range error. */
  async #probeFollower(
    broker: number,
    io: PartitionIo,
    ledger: Ledger,
    rack: string,
  ): Promise<void> {
    const { report, count } = this.#deps;
    // After an unclean election or a truncation, a follower may still have its old high watermark.
    const formerEnd =
      ledger.formerCommits.size === 0 ? 0 : (io.followed(ledger)?.highWatermark ?? 0);
    const last = this.commits(ledger).at(-1);
    const offset = Math.max(last ? offsetAfterBatchAt(last.batch) : 0, formerEnd);
    const zone = { rack, listener: '' };
    const read = await io.read(ledger, {
      offset,
      zone,
      leaderEpoch: -1,
      maxBytes: 1,
      atLeastOne: true,
    });
    const place = `${ledger.name}@${offset}`;
    if (read.kind === 'refused' && read.code === 'OFFSET_OUT_OF_RANGE')
      report([`P8: follower ${broker} says that ${place} is out of range`]);
    if (read.kind !== 'records') return;
    count('checked: reads at followers');
    if (read.batches.length > 0)
      report([`P8: follower ${broker} serves ${place}, which was not committed`]);
  }

  *#checkNewCommits(
    broker: number,
    io: PartitionIo,
    ledger: Ledger,
    highWatermark: number,
  ): Generator<string> {
    const { name, leaders } = ledger;
    const topic = this.#deps.image().storedTopics.get(ledger.topicId);
    const state = topic?.partitions[ledger.partition];
    if (topic === undefined || state === undefined || highWatermark <= ledger.end) return;
    // The broker's leader state. It is undefined if the log failed right after this commit.
    const led = io.ledForMarkers(ledger);
    // Ignore a stale leader from before an unclean election or truncation: its records are lost
    // anyway.
    if ((led?.leaderEpoch ?? -1) < uncleanEpochOf(ledger)) return;
    if ((led?.leaderEpoch ?? 0) <= ledger.rewoundEpoch) return;
    if (led !== undefined) {
      const { leaderEpoch, isr } = led;
      if ((leaders.get(leaderEpoch) ?? io) !== io)
        yield `P2: two processes have led ${name} in epoch ${leaderEpoch}`;
      leaders.set(leaderEpoch, io);
      const factor = ledger.factors.get(leaderEpoch) ?? replicationFactorOf(state);
      if (isr.length < effectiveMinInSyncReplicas(topicSettings(topic.config), factor))
        yield `P3: the high watermark of ${name} rose to ${highWatermark} with only ${isr.join()} in sync`;
      noteDeleted(ledger, led.logStartOffset);
      ledger.isTrimmed ||= led.logStartOffset > 0;
    }
    if (ledger.seed !== undefined) {
      if (ledger.seed.some(({ batch }) => offsetAfterBatchAt(batch) > highWatermark)) return;
      for (const commit of ledger.seed) yield* this.#append(ledger, commit);
      ledger.seed = undefined;
    }
    while (ledger.end < highWatermark) {
      const batch = this.#batchAt(broker, name, ledger.end);
      if (batch === undefined) {
        yield `P6: ${name} was committed up to ${ledger.end}, but no batch of its leader ${broker} starts there`;
        return;
      }
      yield* this.#append(ledger, { batch, atMs: this.#deps.nowMs() });
    }
    yield* this.#checkElectable(ledger, 'P3');
    for (const listener of this.commitListeners) listener(ledger, name, led?.isr ?? state.replicas);
  }

  *#append(ledger: Ledger, commit: CommittedBatch): Generator<string> {
    const header = readBatchHeader(commit.batch);
    const { baseOffset: offset, baseSequence: sequence, producerId, partitionLeaderEpoch } = header;
    const place = `${ledger.name}@${offset}`;
    this.#deps.count('checked: committed batches');
    const last = ledger.commits.at(-1)?.batch;
    if (last !== undefined && partitionLeaderEpoch < leaderEpochAt(last))
      yield `L1: the leader epoch falls at ${place}`;
    const isCopied = unpromotedMirrorTopic(this.#deps.image(), ledger.topicId) !== undefined;
    const needsId = producerId >= 0 && !isCopied && !this.#inherited.has(place);
    if (needsId && !isProducerIdIssued(this.#deps.image(), producerId))
      yield `I0: ${place} has the producer id ${producerId}, which nobody was given`;
    // Stop checking sequences once records were deleted: the broker may then forget a producer's
    // sequence.
    if (!ledger.isTrimmed && !isCopied)
      yield* ledger.sequences.next(place, { ...header, offset, sequence });
    ledger.end = header.nextOffset;
    ledger.commits.push(commit);
  }

  *#checkElectable(
    { topicId, partition, name, end, commits, deletedEnd }: Ledger,
    rule: string,
  ): Generator<string> {
    const { replicas, damage } = this.#deps;
    const { storedTopics, brokers } = this.#deps.image();
    const state = storedTopics.get(topicId)?.partitions[partition];
    const last = lastUnchanged(commits);
    if (state === undefined || last === undefined) return;
    for (const id of [...state.isr, ...state.elr]) {
      const replica = replicas[id];
      if (replica === undefined || damage.isExempt(replica, brokers.get(id)?.directoryId ?? ''))
        continue;
      if (!isBatchDurable(replica, { name, topicId, deletedEnd }, headerOf(last)))
        yield `${rule}: ${name} is committed up to ${end}, but broker ${id} lacks that on disk: ${JSON.stringify(state)}`;
    }
  }

  #ledgerOf({
    topicId,
    topic,
    number: partition,
  }: Pick<HostedPartition, 'topicId' | 'topic' | 'number'>): Ledger {
    const key = `${topicId}/${partition}`;
    const ledger = this.#ledgers.get(key) ?? {
      topicId,
      partition,
      name: partitionName(topic, partition),
      sequences: new ProducerSequenceInvariantChecker({ mayStartLate: true }),
      leaders: new Map(),
      factors: new Map(),
      end: 0,
      isTrimmed: false,
      deletedEnd: 0,
      rewoundEpoch: -1,
      commits: [],
      formerCommits: new Map(),
      uncleanElections: [],
    };
    this.#ledgers.set(key, ledger);
    return ledger;
  }
}

function noteDeleted(ledger: Ledger, end = 0): void {
  ledger.deletedEnd = Math.max(ledger.deletedEnd, end);
}

const headerOf = ({ batch }: CommittedBatch): Uint8Array => batch.subarray(0, BATCH_OVERHEAD);

const uncleanEpochOf = ({ uncleanElections }: Ledger): number =>
  uncleanElections.at(-1)?.leaderEpoch ?? -1;

const lastUnchanged = (commits: readonly CommittedBatch[]): CommittedBatch | undefined =>
  commits.findLast(({ isShortened }) => isShortened !== true);
