/**
 * Stores the source cluster's groups, queues and MQTT sessions here, for use in a failover. The
 * format is a snapshot plus later changes, split into chunks. Chunks are immutable, and take effect
 * only once the metadata refers to them, so a crash leaves the previous state intact.
 */
import { concatBytes } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  mirrorGroupSnapshotId,
  NO_FAILOVER_POINT,
} from '@relevo/controller/mirrors/mirror-moments';
import type { MirrorFailoverPoint } from '@relevo/controller/parts/mirrors';
import { StateEntriesCodec } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { MirroredStateChunkStore } from '../broker-services.ts';
import type { MirroredState, MirroredStateChanges } from '../state/source-state.ts';
import { stateOfTopics } from './lost-history.ts';

const CHUNK_BYTES = 512 * 1024;
/** A new snapshot is written when the changes since the last snapshot exceed its size by this many bytes. */
const SPARE_BYTES = 2 ** 20;
/**
 * The state is stored as a snapshot plus later changes. After this time they are merged into a new
 * snapshot, so that deleted entries do not stay on disk.
 */
const CHANGES_KEPT_MS = 300_000;
/** Sets the entries of lost topics apart, because a new topic of the same name has the same keys at the source. */
const LOST_PREFIX = 'lost ';
const DAMAGED = "a part of the moment's groups and queues is missing";

export interface MirroredStateStorageDeps extends Pick<InjectableIoPorts, 'clock' | 'random'> {
  readonly image: () => ClusterImage;
  readonly chunks: MirroredStateChunkStore;
}

type StateRef = Pick<MirrorFailoverPoint, 'stateId' | 'stateChunks'>;

export class MirroredStateWriter {
  readonly #mirror: string;
  readonly #deps: MirroredStateStorageDeps;
  readonly #state = new Map<string, Uint8Array>();
  /** Where the state was last stored. Undefined after a failed write, so that the next one stores everything. */
  #written: StateRef | undefined;
  #roomBytes = 0;
  #snapshotDueMs = Infinity;
  /** The ids of the lost topics whose entries the state has, joined. */
  #lost = '';

  constructor(mirror: string, deps: MirroredStateStorageDeps) {
    this.#mirror = mirror;
    this.#deps = deps;
  }

  /**
   * Applies the changes to the state, and stores it. If storing fails, the next call includes these
   * changes. The topics with the ids in `lost`, which the source lacks, keep their stored entries.
   */
  async write(changes: MirroredStateChanges, lost: readonly string[] = []): Promise<StateRef> {
    const { image, clock, random, chunks } = this.#deps;
    const mirror = this.#mirror;
    apply(this.#state, changes);
    if (lost.join() !== this.#lost) await this.#keep(lost);
    const nowMs = clock.monotonicMs();
    let [base, bytes] = [this.#written, encode(changes)];
    this.#written = undefined;
    this.#roomBytes -= bytes.length;
    if (bytes.length > 0)
      this.#snapshotDueMs = Math.min(this.#snapshotDueMs, nowMs + CHANGES_KEPT_MS);
    const isInUse = base?.stateId === image().mirrorMoments.get(mirror)?.stateId;
    if (base === undefined || !isInUse || this.#roomBytes < 0 || nowMs >= this.#snapshotDueMs) {
      base = {
        stateId: mirrorGroupSnapshotId(image(), uuidFromBytes(random.bytes(16))),
        stateChunks: 0,
      };
      bytes = encode(this.#state);
      [this.#roomBytes, this.#snapshotDueMs] = [bytes.length + SPARE_BYTES, Infinity];
    }
    const { stateId } = base;
    let number = base.stateChunks;
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES, number++)
      await chunks.write({
        mirror,
        stateId,
        number,
        content: bytes.subarray(at, at + CHUNK_BYTES),
      });
    this.#written = { stateId, stateChunks: number };
    return this.#written;
  }

  async #keep(lost: readonly string[]): Promise<void> {
    this.#written = undefined;
    const moment = this.#deps.image().mirrorMoments.get(this.#mirror) ?? NO_FAILOVER_POINT;
    const stored = await readMirroredState(this.#deps, moment).catch((error: unknown) => {
      // A damaged state has nothing to keep, and only a new one can replace it.
      if (error instanceof ApiError && error.message === DAMAGED)
        return new Map<string, Uint8Array>();
      throw error;
    });
    for (const key of this.#state.keys()) if (key.startsWith(LOST_PREFIX)) this.#state.delete(key);
    for (const [key, value] of stateOfTopics(stored, lost))
      this.#state.set(key.startsWith(LOST_PREFIX) ? key : LOST_PREFIX + key, value);
    this.#lost = lost.join();
  }
}

export async function readMirroredState(
  { chunks }: MirroredStateStorageDeps,
  { mirror, stateId, stateChunks }: MirrorFailoverPoint,
): Promise<MirroredState> {
  const parts = await Promise.all(
    Array.from({ length: stateChunks }, (_, number) => chunks.read({ mirror, stateId, number })),
  );
  if (parts.some(({ length }) => length === 0)) throw new ApiError('STORAGE_ERROR', DAMAGED);
  // Concatenated Protobuf messages decode as one message, with their repeated fields appended.
  const { entries } = StateEntriesCodec.decode(concatBytes(parts));
  const state = new Map<string, Uint8Array>();
  apply(state, new Map(entries.map(({ key, value }) => [key, value ?? null])));
  return state;
}

const encode = (changes: MirroredStateChanges): Uint8Array =>
  StateEntriesCodec.encode({
    entries: [...changes].map(([key, value]) => ({ key, value: value ?? undefined })),
  });

function apply(state: Map<string, Uint8Array>, changes: MirroredStateChanges): void {
  for (const [key, value] of changes) {
    if (value === null) state.delete(key);
    else state.set(key, value);
  }
}
