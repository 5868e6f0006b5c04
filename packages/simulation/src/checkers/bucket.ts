/** Reads tiered and backed-up data from the object store, without the broker's reading code and its possible bugs. */
import type { ArchivePointer } from '@relevo/controller/parts/archive';
import { offsetAfterBatchAt } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import {
  ManifestCodec,
  PartitionBackupsCodec,
  PartitionSeedCodec,
  PointHeadCodec,
  PointTopicsCodec,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  Extent,
  ManifestEntry,
  PartitionBackup,
  PointHead,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { SimulatedObjectStore } from '../world/simulated-store.ts';
import { storedBatchesInFile } from './replica-checker.ts';

/** The header of a restore point's main object has a format number and a CRC. */
const HEAD_PREFIX_BYTES = 5;

type Uploads = Pick<PartitionBackup, 'manifest' | 'startOffset'> &
  Partial<Pick<PartitionBackup, 'tail'>>;

/** Lists the copies of the object `key` that were written to erase a topic's records from it. */
export const redactedArchiveCopies = (store: SimulatedObjectStore, key: string): string[] =>
  key.includes('/tails/') ? store.keys(`${key.replace('/tails/', '/redacted/')}/`) : [];

/** Maps the key of a derived object, such as an index or a redacted copy, to the key of its original. */
export const originalObjectKey = (key: string): string =>
  key
    .replace('/indexes/', '/ranges/')
    .replace(/-spare-\d+\/.*/, '')
    .replace(/\/redacted\/(.+)\/\d+$/, '/tails/$1');

/** Follows the references between archive objects. It throws if an object is missing or damaged. */
export class ArchiveReferenceChecker {
  /** The keys of all stored objects that were read or found to be referenced so far. */
  readonly keys: Set<string> = new Set();
  readonly #store: SimulatedObjectStore;

  constructor(store: SimulatedObjectStore) {
    this.#store = store;
  }

  /** Flattens a partition's manifest tree into its uploaded blocks of records from `startOffset` on, in order. */
  blocks({ manifest, startOffset, tail = [] }: Uploads): ManifestEntry[] {
    const page = manifest && ManifestCodec.decode(this.#read(manifest));
    if (page?.producers !== undefined) this.#read(page.producers);
    const listed = (page?.entries ?? [])
      .filter(({ endOffset }) => endOffset > startOffset)
      .flatMap((entry) =>
        entry.height === 0
          ? entry
          : this.blocks({ manifest: entry.extent, startOffset }).filter(
              (block) => block.startOffset < entry.endOffset,
            ),
      );
    const blocks = [...listed, ...tail];
    for (const { extent } of blocks) this.#object(extent?.key ?? '');
    return blocks;
  }

  batches(uploads: Uploads): Uint8Array[] {
    return this.blocks(uploads).flatMap(({ extent, startOffset }) =>
      storedBatchesInFile(this.#read(extent), '')
        .map(({ bytes }) => bytes)
        .filter((batch) => offsetAfterBatchAt(batch) > Math.max(startOffset, uploads.startOffset)),
    );
  }

  seed({ seed }: ArchivePointer): PartitionBackup | undefined {
    return seed && PartitionSeedCodec.decode(this.#read(seed)).backup;
  }

  head(extent: Extent | undefined): PointHead {
    return PointHeadCodec.decode(this.#read(extent));
  }

  pin(key: string): PointHead {
    return PointHeadCodec.decode(this.#object(key).subarray(HEAD_PREFIX_BYTES));
  }

  /** Reads the partition backups of a restore point, each with the name of its topic. */
  partitions({
    metadata,
    topics,
    partitions,
  }: PointHead): (PartitionBackup & { readonly topic: string })[] {
    this.#read(metadata);
    const { names } = PointTopicsCodec.decode(this.#read(topics));
    return partitions
      .flatMap((extent) => PartitionBackupsCodec.decode(this.#read(extent)).partitions)
      .flatMap((backup) => {
        const topic = names.get(backup.topicId);
        return topic === undefined ? [] : { ...backup, topic };
      });
  }

  #read(extent: Extent | undefined): Uint8Array {
    if (extent === undefined) throw new Error('B3: a reference to an object is empty');
    const { key, position, length, crc } = extent;
    const bytes = this.#object(key).subarray(position, position + length);
    if (crc32c(bytes) !== crc) throw new Error(`B3: ${key} has other bytes at ${position}`);
    return bytes;
  }

  #object(key: string): Uint8Array {
    const { objects } = this.#store;
    const bytes =
      objects.get(key) ?? objects.get(redactedArchiveCopies(this.#store, key)[0] ?? key);
    if (bytes === undefined) throw new Error(`B3: ${key} is needed, but is not in the store`);
    this.keys.add(key);
    return bytes;
  }
}
