/**
 * Lets a mirror in another cluster read `__consumer_offsets` and similar topics without the right
 * to fetch them. It gets only the records about groups that it may describe and topics that it may
 * read.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sha256Hex } from '@relevo/base/sha256';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { lastTopicNameOf } from '@relevo/controller/metadata/topic-image';
import {
  REDACTABLE_INTERNAL_TOPICS,
  redactCoordinatorRecordForMirror,
} from '@relevo/coordination/carried/masks';
import type { MirrorVisibilityFilter } from '@relevo/coordination/carried/masks';
import { readBatchHeader, writeCrc } from '@relevo/record/batch-header';
import { RecordCursor } from '@relevo/record/records';
import { batchesOf, verifyCrc } from '@relevo/record/validate';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import { maskedRead } from '@relevo/rpc/gen/cluster/mirror-source';
import type { MaskedPosition, MaskedRead } from '@relevo/rpc/gen/cluster/mirror-source';
import type { AuthorizerAndAuditLog, Caller } from '../broker-services.ts';
import type { LocalCoordinators } from '../state/adoptions.ts';

const PARTITION_BYTES = 256 * 1024;
const ANSWER_BYTES = 4 * 2 ** 20;
const POSITIONS_MAX = 200;

export interface AclFilteredInternalTopicReaderDeps extends Pick<
  InjectableIoPorts,
  'crc32c' | 'timers'
> {
  readonly image: () => ClusterImage;
  readonly access: AuthorizerAndAuditLog;
  readonly partitions: PartitionIo;
  readonly localState: LocalCoordinators;
}

export class AclFilteredInternalTopicReader {
  readonly #deps: AclFilteredInternalTopicReaderDeps;
  readonly #digests = new WeakMap<object, string>();

  constructor(deps: AclFilteredInternalTopicReaderDeps) {
    this.#deps = deps;
  }

  /** Hashes the ACLs, roles and topic renames that decide what the caller may see. Equal on all brokers. */
  maskId({ principal }: Caller): string {
    const { acls, roleMembers, storedTopics } = this.#deps.image();
    const rules = [acls, roleMembers].map((entries) =>
      this.#digests.getOrInsertComputed(entries, () => digestOf([...entries.keys()])),
    );
    const renamed = [...storedTopics.values()].flatMap((topic) =>
      lastTopicNameOf(topic) === topic.storageName ? [] : `${topic.id} ${lastTopicNameOf(topic)}`,
    );
    return digestOf([
      ...rules,
      ...renamed,
      ...((principal.kind === 'user' && principal.roles) || []),
    ]);
  }

  async read(caller: Caller, positions: readonly MaskedPosition[]): Promise<MaskedRead[]> {
    this.#deps.access.check(caller, 'readMaskedState', 'cluster');
    const reads: MaskedRead[] = [];
    let bytes = 0;
    for (const position of positions.slice(0, POSITIONS_MAX)) {
      const read = await this.#readOne(caller, position);
      reads.push(read);
      if ((bytes += read.batches.length) >= ANSWER_BYTES) break;
      await nextTurn(this.#deps.timers);
    }
    return reads;
  }

  async #readOne(caller: Caller, position: MaskedPosition): Promise<MaskedRead> {
    const { image, partitions, crc32c } = this.#deps;
    const topic = REDACTABLE_INTERNAL_TOPICS.find(
      (name) => image().topicsByName.get(name)?.id === position.topicId,
    );
    if (topic === undefined)
      throw new ApiError('UNKNOWN_TOPIC_ID', 'no coordinator has this topic');
    const read = await partitions.read(position, {
      ...position,
      leaderEpoch: -1,
      maxBytes: PARTITION_BYTES,
      atLeastOne: true,
    });
    if (read.kind === 'refused' && read.code !== 'OFFSET_OUT_OF_RANGE')
      throw new ApiError(read.code, read.message);
    if (read.kind !== 'records') return maskedRead({ isLost: true });
    // Copy the batches before editing them: they may be a view of the log's own buffer.
    const batches = new Uint8Array(read.batches);
    const mask = await this.#filterFor(caller, topic, position.partition);
    for (const { at, sizeInBytes } of batchesOf(batches)) {
      const header = readBatchHeader(batches, at);
      // Coordinators never compress their records, so a compressed batch is damaged too.
      if (!verifyCrc(batches, at, sizeInBytes, crc32c) || header.compression !== 'none')
        throw new ApiError('CORRUPT_MESSAGE', `${topic}-${position.partition} has a damaged batch`);
      if (header.isControl) continue;
      for (const cursor = new RecordCursor(batches, at, header); cursor.next();)
        if (cursor.key)
          redactCoordinatorRecordForMirror(mask, topic, { key: cursor.key, value: cursor.value });
      writeCrc(batches, at, sizeInBytes, crc32c);
    }
    return maskedRead({ batches, highWatermark: read.highWatermark });
  }

  /**
   * Builds the filter that hides groups and topics which the caller may not see. Call it after
   * reading the records, so that the metadata used here includes every topic that they mention.
   */
  async #filterFor(
    caller: Caller,
    topic: string,
    partition: number,
  ): Promise<MirrorVisibilityFilter> {
    const { image, access, localState } = this.#deps;
    const stores = topic === SHARE_STATE_TOPIC ? await localState.stores(partition) : [];
    const stored = [...image().storedTopics.values()];
    const byId = new Map<string, string>(stored.map((one) => [one.id, lastTopicNameOf(one)]));
    const byStorage = new Map(stored.map((one) => [one.storageName, lastTopicNameOf(one)]));
    const shows = (group: string, name: string | undefined): boolean =>
      access.allows(caller, 'describeGroup', 'group', group) &&
      // The name is undefined if the topic was deleted for good, so its ACLs cannot be checked.
      // Show the share group's records anyway: they reveal only offsets, and the mirror needs their
      // tombstones.
      (name === undefined || access.allows(caller, 'fetch', 'topic', name));
    const showsQueue: MirrorVisibilityFilter['showsQueue'] = (group, topicId) =>
      shows(group, byId.get(topicId));
    const shown = stores.filter(
      ({ group, topicId }) => byId.has(topicId) && showsQueue(group, topicId),
    );
    return {
      showsOffset: (group, storageName) => shows(group, byStorage.get(storageName) ?? storageName),
      showsQueue,
      showsSchedules: (topicId) =>
        byId.has(topicId) && access.allows(caller, 'fetch', 'topic', byId.get(topicId) ?? ''),
      stores: new Set(shown.map(({ storeId }) => storeId)),
    };
  }
}

const digestOf = (texts: string[]): string => sha256Hex(utf8Encode(texts.sort().join('\n')));
