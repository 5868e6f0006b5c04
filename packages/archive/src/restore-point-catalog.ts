/**
 * Reads and writes the objects that are stored under well-known keys, such as the root object
 * ("head") of each restore point. They let a cluster find its backups even if it has lost its
 * metadata.
 */
import { ByteReader, ByteWriter, utf8Encode } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type { Random } from '@relevo/base/ports';
import { restorePoint } from '@relevo/rpc/gen/client/backups';
import type { RestorePoint } from '@relevo/rpc/gen/client/backups';
import { ClusterHeartbeatCodec, PointHeadCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ClusterHeartbeat, Extent, PointHead } from '@relevo/rpc/gen/cluster/archive-objects';
import {
  ARCHIVE_CLUSTERS_FOLDER,
  ARCHIVE_PINS_FOLDER,
  ARCHIVE_RELEASED_CLUSTERS_PREFIX,
  erasedTopicMarkersFolder,
  archiveHeartbeatsFolder,
  isRestorePointId,
  restorePointsFolder,
  parseHeartbeatKey,
  parseObjectKeySuffix,
  topicIdInObjectKey,
  uniqueObjectKey,
  unpinnedTopicMarkersFolder,
} from './keys.ts';
import type { ClusterFolderAndGcRound } from './keys.ts';
import {
  runWithConcurrencyLimit,
  isObjectMissingOrDamaged,
  archiveUnavailableError,
  undefinedIfObjectLost,
} from './archive-object-store-client.ts';
import type {
  UnstoredArchiveObject,
  ArchiveObjectStoreClient,
} from './archive-object-store-client.ts';

const FORMAT = 1;
/**
 * The format version of a restore point in which some partitions are out of date. The encoding
 * equals `FORMAT`, but older Relevo versions reject this number, so they cannot mistake such a
 * restore point for a complete backup.
 */
const PARTIAL_FORMAT = 2;
/** Size of the format version (1 byte) and the CRC (4 bytes) that precede an encoded object. */
const PREFIX_BYTES = 5;
const PIN_LISTINGS_MAX = 5;

/** Tells whether a topic has a certain flag, such as "erased from backups", in the object store. */
export type TopicBackupMarkerLookup = (topicId: string) => boolean;

export type RestorePointSummary = RestorePoint;

/** A placeholder summary, with only the id, for a restore point whose root object is unreadable. */
export const unreadablePointSummary = (id: string): RestorePointSummary => restorePoint({ id });

export interface RestorePointHead extends PointHead {
  readonly point: RestorePointSummary;
}

export const isCompleteRestorePoint = ({ point }: RestorePointHead): boolean =>
  point.stalePartitions.length === 0;

/** Sorts points by time, and those of one cluster in the order in which they were made, whatever its clocks said. */
export const restorePointSortKey = ({ point, orderMs }: RestorePointHead): number =>
  Math.max(point.timeMs, orderMs);

export class RestorePointCatalog {
  readonly #objects: ArchiveObjectStoreClient;

  constructor(objects: ArchiveObjectStoreClient) {
    this.#objects = objects;
  }

  register(generation: string, clusterId: string): Promise<void> {
    return this.#objects.putIfAbsent({
      key: ARCHIVE_CLUSTERS_FOLDER + generation,
      parts: [utf8Encode(`${clusterId}\n`)],
    });
  }

  /**
   * Rejects if this node's object store lacks the cluster's registration object. The node then uses
   * a different store than the other nodes, which could not read its uploads.
   */
  async checkRegistered(generation: string): Promise<void> {
    if ((await this.#objects.find(ARCHIVE_CLUSTERS_FOLDER + generation)) !== undefined) return;
    throw new StoreError(
      'REFUSED',
      `${this.#objects.location} lacks ${ARCHIVE_CLUSTERS_FOLDER}${generation}, so it is not the store of this cluster: give all ` +
        'nodes the same bucket or shared directory. If the old one is lost, run "relevo backup reset"',
    );
  }

  publish(head: RestorePointHead): Promise<void> {
    return this.#objects.put(this.#headObjectOf(head));
  }

  /** Writes a restore point's root object, unless the previous active controller has already written it. */
  publishOnce(head: RestorePointHead): Promise<void> {
    return this.#objects.putIfAbsent(this.#headObjectOf(head));
  }

  unpublish(generation: string, id: string): Promise<void> {
    return this.#objects.delete(restorePointsFolder(generation) + id);
  }

  published(generation: string, id: string): Promise<RestorePointHead | undefined> {
    return this.#read(restorePointsFolder(generation) + id);
  }

  /**
   * Reads the head (root object) of a restore point. `extent` is its location in the object store,
   * as recorded in the cluster metadata.
   */
  async headAt(extent: Extent | undefined): Promise<RestorePointHead> {
    return this.#decode(extent?.key ?? '', await this.#objects.read(extent));
  }

  /** Finds a restore point by its id, among those of all clusters in the object store. */
  async find(id: string): Promise<RestorePointHead | undefined> {
    for (const generation of isRestorePointId(id)
      ? await this.#objects.names(ARCHIVE_CLUSTERS_FOLDER)
      : []) {
      const head = await this.published(generation, id);
      if (head !== undefined) return head;
    }
    return undefined;
  }

  /** Lists the restore points of all clusters, oldest first, and why some cannot be read. */
  async list(): Promise<{ heads: RestorePointHead[]; problems: string[] }> {
    const heads: RestorePointHead[] = [];
    const problems: string[] = [];
    for (const generation of await this.#objects.names(ARCHIVE_CLUSTERS_FOLDER)) {
      await runWithConcurrencyLimit(
        await this.#objects.names(restorePointsFolder(generation)),
        async (id) => {
          try {
            const head = await this.published(generation, id);
            if (head !== undefined) heads.push(head);
          } catch (error) {
            if (!isObjectMissingOrDamaged(error)) throw error;
            problems.push(error.message);
          }
        },
      );
    }
    return {
      heads: heads.sort((a, b) => restorePointSortKey(a) - restorePointSortKey(b)),
      problems,
    };
  }

  /**
   * Writes a pin: an object that stops the source cluster from deleting the data of a restore point
   * that this cluster restores from. Returns false if the restore point has already expired.
   *
   * This method writes the pin first, and then checks that the restore point is still published.
   * The source cluster unpublishes first, and then looks for pins. So in a race, at least one side
   * sees the other's change.
   */
  async pin(
    scope: ClusterFolderAndGcRound,
    head: RestorePointHead,
    random: Random,
  ): Promise<boolean> {
    // The pin stops the source cluster from deleting records that this cluster has restored and
    // still reads. Write two copies, so that losing one does not end that protection.
    await Promise.all([this.putPin(scope, head, random), this.putPin(scope, head, random)]);
    return (await this.published(head.point.generation, head.point.id)) !== undefined;
  }

  /**
   * Writes one copy of a pin, an object that protects a restore point from garbage collection. Pins
   * always use format version 1, so that older Relevo versions can read them.
   */
  putPin(scope: ClusterFolderAndGcRound, head: RestorePointHead, random: Random): Promise<void> {
    const key = uniqueObjectKey(ARCHIVE_PINS_FOLDER + scope.generation, scope, random);
    return this.#objects.put({ key, parts: this.#prefixed(PointHeadCodec.encode(head)) });
  }

  /**
   * Reads all pins, the objects that protect restore points from garbage collection. Maps each
   * pin's key to the root of its restore point, or to an error if the pin is damaged.
   */
  async pins(): Promise<Map<string, RestorePointHead | StoreError>> {
    for (let tries = 0; tries < PIN_LISTINGS_MAX; tries++) {
      const pins = await this.#readPins();
      if (pins !== undefined) return pins;
    }
    throw archiveUnavailableError('the pins in the store keep changing: try again');
  }

  async #readPins(): Promise<Map<string, RestorePointHead | StoreError> | undefined> {
    const pins = new Map<string, RestorePointHead | StoreError>();
    for (const name of await this.#objects.names(ARCHIVE_PINS_FOLDER)) {
      const head = await this.#read(ARCHIVE_PINS_FOLDER + name).catch((error: unknown) => {
        if (isObjectMissingOrDamaged(error)) return error;
        throw error;
      });
      // This pin (a restored cluster's claim on backup data) was deleted after the pins were
      // listed. Another cluster may have claimed the same data meanwhile, with a new pin that the
      // listing lacks. So return undefined, which makes the caller list the pins again.
      if (head === undefined) return undefined;
      pins.set(ARCHIVE_PINS_FOLDER + name, head);
    }
    return pins;
  }

  markErased(generation: string, topicId: string): Promise<void> {
    return this.#markTopic(erasedTopicMarkersFolder(generation), topicId);
  }

  /**
   * Returns a function that tells whether a topic was erased from the restore points of a cluster.
   */
  loadErasedTopicLookup(generation: string): Promise<TopicBackupMarkerLookup> {
    return this.#topicMarks(erasedTopicMarkersFolder(generation));
  }

  /** Records that a cluster no longer needs this topic from the backup that it was restored from. */
  markUnpinned(generation: string, topicId: string): Promise<void> {
    return this.#markTopic(unpinnedTopicMarkersFolder(generation), topicId);
  }

  loadUnpinnedTopicLookup(generation: string): Promise<TopicBackupMarkerLookup> {
    return this.#topicMarks(unpinnedTopicMarkersFolder(generation));
  }

  /** Removes the markers that name a topic as erased or unpinned. */
  async unmark(generation: string, topicId: string): Promise<void> {
    for (const folder of [unpinnedTopicMarkersFolder, erasedTopicMarkersFolder])
      await this.#objects.delete(folder(generation) + topicIdInObjectKey(topicId));
  }

  /** Marks a decommissioned cluster's folder in the object store, so that other clusters garbage-collect it. */
  markReleased(generation: string, clusterId: string): Promise<void> {
    return this.#objects.mark({
      key: ARCHIVE_RELEASED_CLUSTERS_PREFIX + generation,
      parts: [utf8Encode(`${clusterId}\n`)],
    });
  }

  putHeartbeat(
    scope: ClusterFolderAndGcRound,
    heartbeat: ClusterHeartbeat,
    random: Random,
  ): Promise<void> {
    const key = uniqueObjectKey(
      `${archiveHeartbeatsFolder(scope.generation)}${heartbeat.timeMs}-1`,
      scope,
      random,
    );
    return this.#objects.put({
      key,
      parts: this.#prefixed(ClusterHeartbeatCodec.encode(heartbeat)),
    });
  }

  /**
   * Lists the keys of the objects that a cluster writes to show that it is alive, newest first.
   * Clocks may be wrong, so the keys are sorted by the number of the garbage collection round in
   * which they were written, and only then by timestamp.
   */
  async heartbeatKeys(generation: string): Promise<string[]> {
    const folder = archiveHeartbeatsFolder(generation);
    const roundOf = (name: string): number => parseObjectKeySuffix(name)?.round ?? -1;
    const names = (await this.#objects.names(folder)).reverse();
    return names.sort((a, b) => roundOf(b) - roundOf(a)).map((name) => folder + name);
  }

  /**
   * Reads the newest undamaged heartbeat: an object that a cluster writes regularly to show that it
   * is running. If two clusters write there, their rounds cannot be compared, so `isShared` goes by time.
   */
  async lastHeartbeat(generation: string, isShared = false): Promise<ClusterHeartbeat | undefined> {
    const keys = await this.heartbeatKeys(generation);
    if (isShared) keys.sort((a, b) => parseHeartbeatKey(b).timeMs - parseHeartbeatKey(a).timeMs);
    for (const key of keys) {
      const body = await undefinedIfObjectLost(this.#readBody(key));
      if (body !== undefined) return ClusterHeartbeatCodec.decode(body);
    }
    return undefined;
  }

  #markTopic(folder: string, topicId: string): Promise<void> {
    const key = folder + topicIdInObjectKey(topicId);
    return this.#objects.mark({ key, parts: [utf8Encode(`${topicId}\n`)] });
  }

  async #topicMarks(folder: string): Promise<TopicBackupMarkerLookup> {
    const marked = new Set(await this.#objects.names(folder));
    return (topicId) => marked.size > 0 && marked.has(topicIdInObjectKey(topicId));
  }

  #headObjectOf(head: RestorePointHead): UnstoredArchiveObject {
    const key = restorePointsFolder(head.point.generation) + head.point.id;
    return {
      key,
      parts: this.#prefixed(
        PointHeadCodec.encode(head),
        isCompleteRestorePoint(head) ? FORMAT : PARTIAL_FORMAT,
      ),
    };
  }

  #prefixed(body: Uint8Array, format = FORMAT): Uint8Array[] {
    const prefix = new ByteWriter(PREFIX_BYTES).int8(format).uint32(this.#objects.crc32c(body));
    return [prefix.finish(), body];
  }

  async #read(key: string): Promise<RestorePointHead | undefined> {
    const body = await this.#readBody(key);
    return body && this.#decode(key, body);
  }

  async #readBody(key: string): Promise<Uint8Array | undefined> {
    const objects = this.#objects;
    const bytes = await objects.find(key);
    if (bytes === undefined) return undefined;
    if (bytes.length < PREFIX_BYTES) throw objects.damaged(key, 'it is cut off');
    const prefix = new ByteReader(bytes);
    const body = bytes.subarray(PREFIX_BYTES);
    if (![FORMAT, PARTIAL_FORMAT].includes(prefix.int8()))
      throw objects.damaged(key, 'or it is from a newer version');
    if (prefix.uint32() !== objects.crc32c(body))
      throw objects.damaged(key, 'its checksum is wrong');
    return body;
  }

  #decode(key: string, bytes: Uint8Array): RestorePointHead {
    const { point, ...rest } = PointHeadCodec.decode(bytes);
    if (point === undefined) throw this.#objects.damaged(key, 'it names no point');
    return { point, ...rest };
  }
}
