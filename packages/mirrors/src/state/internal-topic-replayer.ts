/** Reads the internal topics of a Relevo source, and replays them to rebuild its coordinators' state. */
import { partitionName } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type {
  CoordinatorLogReplayer,
  MirroredStateBuilder,
} from '@relevo/coordination/carried/mirrored-state-builder';
import { offsetAfterBatchAt, readBatchHeader } from '@relevo/record/batch-header';
import type { CompressionCodecs } from '@relevo/record/compression';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { openRecordCursor } from '@relevo/record/records';
import { batchesOf, verifyCrc } from '@relevo/record/validate';
import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import { groupBy } from '../copy-support.ts';
import { MirrorSourceError } from '../source/source.ts';
import type { SourceCluster, SourceFetchResult } from '../source/source.ts';

export const ITEMS_PER_EVENT_LOOP_TURN = 1_000;
const LIMITS = { maxWaitMs: 100, maxBytes: 8 * 2 ** 20, partitionMaxBytes: 2 ** 20 };
const DECOMPRESSED_MAX = 64 * 2 ** 20;
/** A replay that lags by more than this may miss tombstones. Internal topics keep them at least twice as long. */
const TOMBSTONES_MS = 5 * 60_000;

export interface InternalTopicReplayerDeps extends Pick<
  InjectableIoPorts,
  'timers' | 'clock' | 'crc32c'
> {
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
}

/** Access to the cluster, remote or local, whose internal topics are replayed. */
export interface InternalTopicSource extends Pick<SourceCluster, 'fetch'> {
  metadata(topics: readonly string[]): Promise<{
    readonly topics: ReadonlyMap<string, { readonly partitions: readonly { leader: number }[] }>;
  }>;
}

interface Tail {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly reader: CoordinatorLogReplayer;
  offset: number;
  lastEpoch: number;
  end: number;
  /** The rebuilt state is incomplete before this offset, because compaction has removed earlier records. */
  exactFrom: number;
  /** When reading of this partition began, or last caught up with its target offset. */
  currentMs: number;
}

export class InternalTopicReplayer {
  readonly fold: MirroredStateBuilder;
  readonly #source: InternalTopicSource;
  readonly #deps: InternalTopicReplayerDeps;
  readonly #tails = new Map<string, Tail>();
  #isBroken = false;
  #records = 0;

  constructor(
    source: InternalTopicSource,
    fold: MirroredStateBuilder,
    deps: InternalTopicReplayerDeps,
  ) {
    this.#source = source;
    this.fold = fold;
    this.#deps = deps;
  }

  /** Whether reading can continue to the end offsets in `stateTopics`. False if it is past them or has lost records. */
  canReadTo({ stateTopics }: SourceAnswer): boolean {
    const ends = new Map(stateTopics.map((one) => [one.id, one.ends]));
    return (
      !this.#isBroken &&
      [...this.#tails.values()].every(
        ({ topicId, partition, offset }) => offset <= (ends.get(topicId)?.[partition] ?? -1),
      )
    );
  }

  /** Replays the topics up to the end offsets in `stateTopics`. False if compaction has removed needed records. */
  async readTo({ stateTopics, maskedTopics }: SourceAnswer): Promise<boolean> {
    const currentMs = this.#deps.clock.monotonicMs();
    for (const { name: topic, id: topicId, starts, ends } of stateTopics) {
      for (const [partition, end] of ends.entries()) {
        const name = partitionName(topic, partition);
        const known = this.#tails.get(name);
        const reader = known?.reader ?? this.fold.readerOf(topic, partition);
        const first = { offset: starts[partition] ?? 0, lastEpoch: -1, exactFrom: 0, currentMs };
        if (reader)
          this.#tails.set(name, { topic, topicId, partition, reader, ...first, ...known, end });
      }
    }
    const tails = [...this.#tails.values()];
    if (tails.some(isBehind)) {
      // Find the partition leaders. Only newer sources include them in `stateTopics`. A non-empty
      // `maskedTopics` proves that the source is new enough; otherwise send a Metadata request.
      const metadata =
        maskedTopics.length > 0
          ? undefined
          : await this.#source.metadata(stateTopics.map(({ name }) => name));
      const led = groupBy(
        tails,
        ({ topic, partition }) =>
          metadata?.topics.get(topic)?.partitions[partition]?.leader ??
          stateTopics.find(({ name }) => name === topic)?.leaders[partition] ??
          -1,
      );
      // Wait for all reads even if one fails, so that none overlaps with the next call.
      for (const outcome of await Promise.allSettled(led.map((one) => this.#read(...one))))
        if (outcome.status === 'rejected') throw outcome.reason;
    }
    for (const tail of tails) tail.currentMs = currentMs;
    return tails.every(({ end, exactFrom }) => end >= exactFrom);
  }

  async #read(leader: number, tails: readonly Tail[]): Promise<void> {
    for (let behind; (behind = tails.filter(isBehind)).length > 0;) {
      const positions = behind.map((tail) => ({ ...tail, leader, leaderEpoch: -1 }));
      const reads = await this.#source.fetch(leader, positions, LIMITS);
      for (const [at, tail] of behind.entries()) await this.#handleFetchResult(tail, reads[at]);
      if (behind.every(({ offset }, at) => offset === positions[at]?.offset))
        throw new MirrorSourceError(
          `broker ${leader} of the source sends none of its coordinators' records; check the quota of the mirror's user`,
        );
    }
  }

  async #handleFetchResult(tail: Tail, read: SourceFetchResult | undefined): Promise<void> {
    if (read === undefined || read.kind === 'throttled') return;
    if (read.kind === 'refused' && read.code !== 'OFFSET_OUT_OF_RANGE')
      throw new MirrorSourceError(read.message);
    if (read.kind !== 'records') throw this.#markBroken(tail, 'has lost records');
    const { batches, highWatermark } = read;
    for (const { at, sizeInBytes } of batchesOf(batches)) {
      if (!isBehind(tail)) return;
      if (!verifyCrc(batches, at, sizeInBytes, this.#deps.crc32c))
        throw this.#markBroken(tail, 'has sent a damaged batch');
      const next = Math.min(offsetAfterBatchAt(batches, at), tail.end);
      if ((await this.#replay(tail, batches, at)) < next - tail.offset) {
        if (this.#deps.clock.monotonicMs() - tail.currentMs > TOMBSTONES_MS)
          throw this.#markBroken(tail, 'may have dropped tombstones');
        tail.exactFrom = highWatermark;
      }
      tail.offset = next;
    }
  }

  /** Replays the batch's records from `tail.offset` up to `tail.end`, and returns their number. */
  async #replay(tail: Tail, batches: Uint8Array, at: number): Promise<number> {
    const header = readBatchHeader(batches, at);
    const { producerId, producerEpoch } = header;
    if (header.baseOffset >= tail.end) {
      tail.lastEpoch = -1;
      return 0;
    }
    tail.lastEpoch = header.partitionLeaderEpoch;
    if (header.recordCount === 0) return 0;
    if (header.isControl) {
      const control = decodeControlBatch(batches, at);
      if (control.type === 'commit' || control.type === 'abort')
        tail.reader.replayMarker?.({ ...control, producerId, producerEpoch, result: control.type });
      return 1;
    }
    let count = 0;
    const cursor = await openRecordCursor(batches, at, this.#deps.codecs, DECOMPRESSED_MAX);
    while (cursor.next()) {
      const { offset, timestamp: timestampMs, key, value } = cursor;
      if (offset < tail.offset || offset >= tail.end || key === null) continue;
      tail.reader.replay({ key, value }, { offset, timestampMs, producerId, producerEpoch });
      count += 1;
      if (++this.#records % ITEMS_PER_EVENT_LOOP_TURN === 0) await nextTurn(this.#deps.timers);
    }
    return count;
  }

  #markBroken({ topic, partition }: Tail, why: string): MirrorSourceError {
    this.#isBroken = true;
    return new MirrorSourceError(
      `${partitionName(topic, partition)} of the source ${why}, so its state is read again`,
    );
  }
}

const isBehind = ({ offset, end }: Tail): boolean => offset < end;
