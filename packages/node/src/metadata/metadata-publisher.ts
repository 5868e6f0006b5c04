/**
 * Holds the committed cluster image of this node and notifies subscribers of changes. Controllers
 * feed it from their own quorum, other brokers from a `MetadataFollower`. Entries that arrive
 * together are published as one delta.
 */
import { AssertionError, assert, defined } from '@relevo/base/assert';
import type { BrokerId, LogIndex, Term } from '@relevo/base/ids';
import type { Gauge, Logger, Metrics } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { MetadataRecord } from '@relevo/controller/records';
import { ClusterImageDelta, metadataDeltaBetween } from '@relevo/controller/replay';
import type { MetadataDelta } from '@relevo/controller/replay';
import { decodeMetadataRecords, decodeMetadataSnapshot } from './record-codec.ts';

/** A committed entry of the metadata log. */
export interface CommittedEntry {
  readonly index: LogIndex;
  readonly term: Term;
  /** Encoded records; empty for internal entries of Raft. */
  readonly data: Uint8Array;
}

/** The active controller, as far as this node knows. */
export interface ControllerInfo {
  readonly id: BrokerId;
  /** The controller's address, as host:port. */
  readonly address: string;
  readonly term: Term;
}

/**
 * Called with each committed metadata change. `image` already includes the delta. Must not throw.
 */
export type MetadataListener = (delta: MetadataDelta, image: ClusterImage) => void;

/** Called when the active controller changes, with undefined if none is known. */
export type ActiveControllerChangeListener = (controller: ControllerInfo | undefined) => void;

export class MetadataPublisher {
  #image: ClusterImage = EMPTY_IMAGE;
  #controller: ControllerInfo | undefined;
  readonly #listeners = new Set<MetadataListener>();
  readonly #controllerListeners = new Set<ActiveControllerChangeListener>();
  readonly #index: Gauge;
  readonly #logger: Logger | undefined;

  constructor(deps: { readonly metrics: Metrics; readonly logger?: Logger }) {
    this.#logger = deps.logger;
    this.#index = deps.metrics.gauge(
      'relevo_metadata_index',
      'Index in the metadata log up to which this node has applied it',
    );
  }

  image(): ClusterImage {
    return this.#image;
  }

  controller(): ControllerInfo | undefined {
    return this.#controller;
  }

  /**
   * Listeners are called in the order of their subscription. Returns a function that unsubscribes.
   */
  subscribe(listener: MetadataListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  onController(listener: ActiveControllerChangeListener): () => void {
    this.#controllerListeners.add(listener);
    return () => this.#controllerListeners.delete(listener);
  }

  /**
   * Applies committed entries, and notifies the listeners. Entries that are already in the image
   * are skipped.
   */
  applyCommitted(entries: readonly CommittedEntry[]): void {
    let applied: number = this.#image.index;
    const fresh: FreshEntry[] = [];
    for (const { index, term, data } of entries) {
      if (index <= applied) continue;
      assert(index === applied + 1, 'the metadata log has no gaps', { applied, next: index });
      applied = index;
      fresh.push({ index, term, records: decodeMetadataRecords(data) });
    }
    if (fresh.length === 0) return;
    const next = foldAll(this.#image, fresh) ?? this.#applyOneByOne(fresh);
    this.#publish(next.delta, next.image);
  }

  /**
   * Applies metadata log entries one at a time, and skips each entry that is inconsistent with the
   * metadata so far. Such an entry should not exist, because the controller applies its changes
   * before writing them. If one does, every node skips it in the same way, and can still start.
   */
  #applyOneByOne(entries: readonly FreshEntry[]): { image: ClusterImage; delta: MetadataDelta } {
    let image = this.#image;
    for (const entry of entries) {
      const next = foldAll(image, [entry]);
      if (next === undefined) {
        const facts = { index: entry.index, term: entry.term };
        this.#logger?.error(
          'skipped an entry of the metadata log that contradicts earlier ones',
          facts,
        );
      }
      image = next?.image ?? { ...image, index: entry.index, term: entry.term };
    }
    return { image, delta: metadataDeltaBetween(this.#image, image) };
  }

  /** Replaces the image. A snapshot that is older than the image is skipped. */
  restoreSnapshot(bytes: Uint8Array, index: LogIndex): void {
    const image = decodeMetadataSnapshot(bytes);
    assert(image.index === index, 'a snapshot matches its index', { index, holds: image.index });
    this.restoreImage(image);
  }

  restoreImage(image: ClusterImage): void {
    if (image.index <= this.#image.index) return;
    this.#publish(metadataDeltaBetween(this.#image, image), image);
  }

  setController(controller: ControllerInfo | undefined): void {
    const known = this.#controller;
    if (known?.id === controller?.id && known?.term === controller?.term) return;
    this.#controller = controller;
    for (const listener of this.#controllerListeners) listener(controller);
  }

  #publish(delta: MetadataDelta, image: ClusterImage): void {
    this.#image = image;
    this.#index.set(image.index);
    for (const listener of this.#listeners) listener(delta, image);
  }
}

/** Builds the cluster metadata from a snapshot and the log entries after it, which need not be committed. */
export function imageFromSnapshotAndLog(
  snapshot: Uint8Array | undefined,
  entries: readonly CommittedEntry[],
): ClusterImage {
  return entries.reduce(
    (image, entry) =>
      foldAll(image, [{ ...entry, records: decodeMetadataRecords(entry.data) }])?.image ?? image,
    snapshot === undefined ? EMPTY_IMAGE : decodeMetadataSnapshot(snapshot),
  );
}

interface FreshEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly records: readonly MetadataRecord[];
}

/**
 * Applies the entries to `base` as one delta. Returns undefined if a record contradicts the image.
 */
function foldAll(
  base: ClusterImage,
  entries: readonly FreshEntry[],
): { image: ClusterImage; delta: MetadataDelta } | undefined {
  const delta = new ClusterImageDelta(base);
  try {
    for (const { records } of entries) for (const record of records) delta.apply(record);
  } catch (error) {
    if (error instanceof AssertionError) return undefined;
    throw error;
  }
  const last = defined(entries.at(-1), 'an entry');
  return delta.finish(last.index, last.term);
}
