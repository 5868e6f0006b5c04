/**
 * Saves "stranded" records in a backup topic before a mirror truncates a log. Stranded records are
 * those after the offset to which a failover rolled back, and those of transactions that the
 * failover left incomplete. Records that this log shows as aborted are not saved.
 *
 * A former primary that becomes a mirror may also have to truncate records that both clusters have.
 * This "old copy" is saved in another topic, in case the source is lost before it is fetched again.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER, offset, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts, RpcRoute } from '@relevo/base/ports';
import { STRANDED_TOPIC_PREFIX } from '@relevo/domain/stranded-topics';
import type { ClusterImage } from '@relevo/controller/image';
import { awaitsMirrorTruncation } from '@relevo/controller/parts/mirrors';
import type { MirrorDivergencePoint } from '@relevo/controller/parts/mirrors';
import type { LiveTopic } from '@relevo/controller/metadata/topic-image';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { batchesOf } from '@relevo/record/validate';
import type { BatchByteRange } from '@relevo/record/validate';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import { MirrorPeersService as methods } from '@relevo/rpc/gen/cluster/mirror-peers';
import type {
  BrokerCalls,
  MirrorControllerCalls,
  ClusterImageWaiter,
  LeaderFetchClient,
  EarliestOrLatestOffsetFinder,
} from '../broker-services.ts';
import { LogComparisonCursor } from '../comparison/log-comparison-cursor.ts';
import type { LogComparisonCursorDeps } from '../comparison/log-comparison-cursor.ts';

const OFFSET_HEADER = 'relevo-stranded-offset';
const TRANSACTION_HEADER = 'relevo-stranded-transaction';
const NAME_LENGTH_MAX = 200;
const BATCH_BYTES = 2 ** 20;
const TIMEOUT_MS = 10_000;
const UNLIMITED = String(Number.MAX_SAFE_INTEGER);
const SETTINGS: ReadonlyMap<string, string> = new Map([
  ['cleanup.policy', 'delete'],
  ['retention.ms', '-1'],
  ['retention.bytes', '-1'],
  ['max.message.bytes', String(BATCH_BYTES_MAX)],
  ['message.timestamp.type', 'CreateTime'],
  ['message.timestamp.after.max.ms', UNLIMITED],
  ['message.timestamp.before.max.ms', UNLIMITED],
]);

/** The tiered storage settings, which a backup topic inherits because its records may not fit on the disks. */
const TIERING = /^(remote\.storage\.enable|local\.retention\.(ms|bytes))$/;

/**
 * How much of a log is backed up before it is truncated and fetched again: all of it, or only its
 * tail. Each kind has its own backup topic, because a retry may need the whole log, and its earlier
 * records could not be inserted before a tail that is already saved.
 */
type OldCopy = 'whole' | 'tail';

export interface StrandedRecordBackupDeps extends LogComparisonCursorDeps {
  readonly image: () => ClusterImage;
  readonly admin: ClusterImageWaiter;
  readonly controller: MirrorControllerCalls;
  readonly brokerCalls: BrokerCalls;
  readonly leaders: LeaderFetchClient;
  readonly offsets: EarliestOrLatestOffsetFinder;
}

/** The offset range of a partition's log in this cluster. */
export interface LocalLogRange {
  readonly partition: number;
  readonly startOffset: number;
  readonly endOffset: number;
}

interface Marker {
  readonly offset: number;
  readonly isAbort: boolean;
}

/** Returns a name for a backup topic that is unique across clusters: `stranded.20261231T120000-3fa9.orders`. */
export function strandedRecordBackupTopicName(
  { name, topicId }: { readonly name: string; readonly topicId: string },
  { clock, random }: Pick<InjectableIoPorts, 'clock' | 'random'>,
): string {
  // oxlint-disable-next-line no-restricted-globals -- it only formats the clock's time
  const time = new Date(clock.wallMs()).toISOString().slice(0, 19).replaceAll(/[-:]/g, '');
  const unique = Math.floor(random.float() * 0x10000).toString(16);
  return `${STRANDED_TOPIC_PREFIX}${time}-${unique}.${name.length > NAME_LENGTH_MAX ? topicId : name}`;
}

/** Lists the backup topics that were made of this topic before it was truncated to become a mirror. */
export const listStrandedRecordBackupTopics = (
  image: ClusterImage,
  { id, name }: LiveTopic,
): string[] =>
  [...image.topicsByName.keys()].filter((one) =>
    [name, id].includes(/^stranded\.(?:whole|tail)\.[^.]+\.(.+)/.exec(one)?.[1] ?? ''),
  );

/** The RPC that appends a batch to a backup topic. To prevent duplicates, the log must end at `baseOffset`. */
export const saveStrandedRecordsRpcRoute = (partitions: PartitionIo): RpcRoute =>
  createRpcRoute(methods.saveRecords, ({ batch, baseOffset, ...at }) => {
    const options = {
      origin: 'service',
      acks: -1,
      leaderEpoch: -1,
      timeoutMs: TIMEOUT_MS,
    } as const;
    return new Promise((resolve, reject) =>
      partitions.append(
        at,
        Uint8Array.from(batch),
        { ...options, baseOffset: offset(baseOffset) },
        (outcome) =>
          outcome.kind === 'appended'
            ? resolve({ name: '' })
            : reject(new ApiError(outcome.code, outcome.message)),
      ),
    );
  });

/** Copies the records that will be truncated from a topic to a backup topic. Can resume after a crash. */
export class StrandedRecordBackup {
  readonly savedTopic: string;
  readonly #isOldCopy: boolean;
  readonly #topic: LiveTopic;
  readonly #cut: MirrorDivergencePoint;
  readonly #deps: StrandedRecordBackupDeps;
  #creation: Promise<void> | undefined;

  /**
   * By default, backs up the records that the truncation loses for good. With `oldCopy`, it instead
   * backs up the truncated records that will be fetched again from the other cluster.
   */
  constructor(
    topic: LiveTopic,
    cut: MirrorDivergencePoint,
    deps: StrandedRecordBackupDeps,
    oldCopy?: OldCopy,
  ) {
    this.savedTopic = oldCopy ? cut.savedTopic.replace('.', `.${oldCopy}.`) : cut.savedTopic;
    this.#isOldCopy = oldCopy !== undefined;
    this.#topic = topic;
    this.#cut = cut;
    this.#deps = deps;
  }

  /** Backs up one partition, which must get no appends meanwhile. Returns the number of saved records. */
  async save({ partition, startOffset, endOffset }: LocalLogRange): Promise<number> {
    const { stables, ends, committed } = this.#cut;
    const [stable, cutEnd] = [stables[partition] ?? 0, ends[partition] ?? 0];
    const start = this.#isOldCopy ? startOffset : Math.max(stable, startOffset);
    const end = this.#isOldCopy ? Math.min(cutEnd, endOffset) : endOffset;
    if (start >= end) return 0;
    const markers = await markersIn(
      this.#cursor(this.#topic.id, partition, start, endOffset),
      cutEnd,
    );
    const saved = await this.#savedSoFar(partition);
    const builder = new BatchBuilder();
    const flush = async (): Promise<void> => {
      const { count } = builder;
      if (count > 0)
        await this.#append(partition, saved.count, builder.build({}, this.#deps.crc32c));
      saved.count += count;
    };
    const cursor = this.#cursor(this.#topic.id, partition, start, end);
    for (await cursor.nextBatch(); cursor.offset < end;) {
      const { header } = cursor;
      const { producerId, baseOffset, isTransactional } = header;
      const later = (isTransactional && markers.get(producerId)) || [];
      while ((later.at(-1)?.offset ?? Infinity) < baseOffset) later.pop();
      const marker = later.at(-1);
      const isTorn =
        isTransactional &&
        (marker?.offset ?? Infinity) >= cutEnd &&
        !committed.includes(producerId);
      const isShared = header.nextOffset <= stable || (baseOffset < cutEnd && !isTorn);
      if (header.isControl || marker?.isAbort === true || isShared !== this.#isOldCopy) {
        await cursor.nextBatch();
        continue;
      }
      const outcome = isTransactional
        ? [[TRANSACTION_HEADER, utf8Encode(marker ? 'committed' : 'unknown')] as const]
        : [];
      for (
        await cursor.open();
        cursor.record && cursor.header === header;
        await cursor.nextRecord()
      ) {
        const { key, value, timestamp, offset: at } = cursor.record;
        if (at < start || at <= saved.lastOffset) continue;
        const headers = [
          ...cursor.record.headers,
          ...outcome,
          [OFFSET_HEADER, utf8Encode(String(at))] as const,
        ];
        if (builder.tryAppend(key, value, headers, timestamp, BATCH_BYTES)) continue;
        await flush();
        builder.append(key, value, headers, timestamp);
      }
    }
    await flush();
    return saved.count;
  }

  get #backupTopic(): LiveTopic | undefined {
    return this.#deps.image().topicsByName.get(this.savedTopic);
  }

  async #savedSoFar(partition: number): Promise<{ count: number; readonly lastOffset: number }> {
    const saved = this.#backupTopic;
    const count = saved ? await this.#deps.offsets.find(saved.name, partition, 'latest') : 0;
    let lastOffset = -1;
    if (saved === undefined || count === 0) return { count, lastOffset };
    const cursor = this.#cursor(saved.id, partition, count - 1, count);
    await cursor.nextBatch();
    for (await cursor.open(); cursor.record; await cursor.nextRecord())
      lastOffset = Number(utf8Decode(cursor.record.headers.at(-1)?.[1] ?? new Uint8Array()));
    return { count, lastOffset };
  }

  async #append(partition: number, baseOffset: number, batch: Uint8Array): Promise<void> {
    await (this.#creation ??= this.#create());
    const topicId = this.#backupTopic?.id;
    const request = { topicId: topicId ?? '', partition, baseOffset, batch };
    await this.#deps.brokerCalls.call(
      this.#leaderOf(topicId, partition),
      methods.saveRecords,
      request,
      TIMEOUT_MS,
    );
  }

  async #create(): Promise<void> {
    const { controller, admin, random, image } = this.#deps;
    if (this.#backupTopic !== undefined) return;
    const { partitions, config } = this.#topic;
    const tiering = [...config].filter(
      ([name]) => this.#isOldCopy && image().archive && TIERING.test(name),
    );
    // Cap the replication factor at the live brokers, so that a dead one cannot block a failover.
    const live = [...image().brokers.values()].filter(({ fenced }) => !fenced).length;
    await controller.createTopic({
      name: this.savedTopic,
      topicId: uuidFromBytes(random.bytes(16)),
      config: new Map([...SETTINGS, ...tiering]),
      partitions: partitions.length,
      replicationFactor: Math.min(partitions[0]?.replicas.length ?? 1, live),
      assignment: [],
      internal: false,
      validateOnly: false,
    });
    await admin.untilImage(
      () => this.#backupTopic?.partitions.every(({ leader }) => leader !== NO_BROKER) === true,
    );
  }

  /**
   * Another broker may have finished the truncation, and then the same offsets hold the source's
   * records. Those have a later leader epoch, which shows even if this broker's metadata is behind.
   */
  #checkNotTruncated(partition: number, batches: Uint8Array): void {
    const { mirroredTopics, topicsById } = this.#deps.image();
    const entry = mirroredTopics.get(this.#topic.id);
    const known = topicsById.get(this.#topic.id)?.partitions[partition]?.leaderEpoch ?? -1;
    const isAwaited =
      entry?.cut?.savedTopic === this.#cut.savedTopic && awaitsMirrorTruncation(entry);
    const isLater = ({ at, complete }: BatchByteRange): boolean =>
      complete && readBatchHeader(batches, at).partitionLeaderEpoch > known;
    if (isAwaited && ![...batchesOf(batches)].some(isLater)) return;
    throw new ApiError(
      'OFFSET_NOT_AVAILABLE',
      `topic "${this.#topic.name}" has changed during its save`,
    );
  }

  #leaderOf(topicId: Uuid | undefined, partition: number): BrokerId {
    const topic = topicId && this.#deps.image().topicsById.get(topicId);
    const leader = topic?.partitions[partition]?.leader ?? NO_BROKER;
    if (leader !== NO_BROKER) return leader;
    throw new ApiError(
      'LEADER_NOT_AVAILABLE',
      `${topic?.name ?? this.savedTopic}-${partition} has no leader`,
    );
  }

  #cursor(topicId: Uuid, partition: number, start: number, end: number): LogComparisonCursor {
    const read = async (from: number): Promise<Uint8Array> => {
      const position = { topicId, partition, offset: from, lastEpoch: undefined, damaged: false };
      const [answer] = await this.#deps.leaders.fetch(this.#leaderOf(topicId, partition), {
        partitions: [{ ...position, maxBytes: BATCH_BYTES }],
        upTo: 'committed',
        maxWaitMs: TIMEOUT_MS / 2,
        maxBytes: BATCH_BYTES,
      });
      if (answer?.kind === 'records' && answer.batches.length > 0) {
        if (topicId === this.#topic.id) this.#checkNotTruncated(partition, answer.batches);
        return answer.batches;
      }
      const why = answer?.kind === 'refused' ? answer.message : 'its leader has sent nothing';
      throw new ApiError(
        'OFFSET_NOT_AVAILABLE',
        `partition ${partition} cannot be read at offset ${from}: ${why}`,
      );
    };
    return new LogComparisonCursor(
      this.#deps,
      { read, highWatermark: async () => end },
      start,
      end,
    );
  }
}

/**
 * Returns each producer's transaction markers, the latest first. Below the offset `cutEnd`,
 * consecutive markers of the same type (commit or abort) are reduced to the last, to save memory.
 */
async function markersIn(
  cursor: LogComparisonCursor,
  cutEnd: number,
): Promise<Map<number, Marker[]>> {
  const markers = new Map<number, Marker[]>();
  for (await cursor.nextBatch(); cursor.offset < Infinity; await cursor.nextBatch()) {
    const { isControl, producerId } = cursor.header;
    if (!isControl) continue;
    const ofProducer = markers.get(producerId) ?? [];
    const isAbort = decodeControlBatch(cursor.batch, 0).type === 'abort';
    if (cursor.offset < cutEnd && ofProducer.at(-1)?.isAbort === isAbort) ofProducer.pop();
    ofProducer.push({ offset: cursor.offset, isAbort });
    markers.set(producerId, ofProducer);
  }
  for (const ofProducer of markers.values()) ofProducer.reverse();
  return markers;
}
