/**
 * Reads the file contents that would survive a power cut, without copying them. This happens at
 * every commit, so results are cached: if a file has only grown, just the new bytes are parsed.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { JournalReader, journalNumber } from '@relevo/log/journal/journal-reader';
import { BATCH_OVERHEAD, batchSizeAt } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import { verifyCrc } from '@relevo/record/validate';
import type { SimulatedDirectoryInode, GrowableBytes } from '../world/simulated-file-tree.ts';
import { filePathSegments } from '../world/disk-paths.ts';
import type { SimulatedDisk } from '../world/simulated-disk.ts';

/** The byte position up to which a file has been parsed. */
interface Progress {
  readonly file: GrowableBytes;
  readonly rewrites: number;
  position: number;
}

const segments = new WeakMap<GrowableBytes, Progress & { readonly batches: Uint8Array[] }>();
const journals = new WeakMap<
  SimulatedDirectoryInode,
  { reader: JournalReader; read: Progress[] }
>();

export function simulatedDirectoryAfterPowerCut(
  disk: SimulatedDisk,
  path: string,
): SimulatedDirectoryInode | undefined {
  const node = disk.image.durable(filePathSegments(path));
  return node?.kind === 'directory' ? node : undefined;
}

export function durableFileText(
  directory: SimulatedDirectoryInode | undefined,
  name: string,
): string | undefined {
  const node = directory?.durable.get(name);
  return node?.kind === 'file' ? utf8Decode(node.durable.view()) : undefined;
}

/** Returns a directory's durable files, sorted by the number that `numberOf` reads from each name, if any. */
export function durableNumberedFiles(
  directory: SimulatedDirectoryInode | undefined,
  numberOf: (name: string) => number | undefined,
): [number, GrowableBytes][] {
  const found: [number, GrowableBytes][] = [];
  for (const [name, node] of directory?.durable ?? []) {
    const number = numberOf(name);
    if (node.kind === 'file' && number !== undefined) found.push([number, node.durable]);
  }
  return found.sort(([one], [other]) => one - other);
}

/** Returns a parser for `durableNumberedFiles` that reads the offset from file names with this suffix. */
export const offsetFileNameParser =
  (suffix: string) =>
  (name: string): number | undefined =>
    name.endsWith(suffix) ? Number.parseInt(name, 10) : undefined;

/** The batches before the first one that is incomplete or has a wrong CRC. */
export function* leadingValidBatches(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at + BATCH_OVERHEAD <= bytes.length;) {
    const size = batchSizeAt(bytes, at);
    if (size < BATCH_OVERHEAD || at + size > bytes.length) return;
    if (!verifyCrc(bytes, at, size, crc32c)) return;
    yield bytes.subarray(at, at + size);
    at += size;
  }
}

/** The valid batches of a segment, and the position after them. */
export function validBatchesOfSimulatedSegment(file: GrowableBytes): {
  readonly batches: readonly Uint8Array[];
  readonly position: number;
} {
  const known = segments.get(file);
  const read = known?.rewrites === file.rewrites ? known : { batches: [], ...unread(file) };
  segments.set(file, read);
  for (const batch of leadingValidBatches(file.view(read.position))) {
    read.batches.push(batch);
    read.position += batch.length;
  }
  return read;
}

/** Parses the part of a data directory's write-ahead journal that would survive a power cut. */
export function readFsyncedJournal(root: SimulatedDirectoryInode): JournalReader {
  const files = durableNumberedFiles(root, journalNumber);
  const known = journals.get(root);
  // Reuse the earlier parse only if no file has changed, except for appends to the last one.
  const isContinuation = known?.read.every(
    ({ file, rewrites, position }, at, { length }) =>
      file === files[at]?.[1] &&
      file.rewrites === rewrites &&
      (position === file.size || at === length - 1),
  );
  const journal =
    known && isContinuation === true ? known : { reader: new JournalReader(crc32c), read: [] };
  journals.set(root, journal);
  for (const [at, [number, file]] of files.entries()) {
    const read = (journal.read[at] ??= unread(file));
    if (read.position < file.size) journal.reader.read(number, '', file.view(read.position));
    read.position = file.size;
  }
  return journal.reader;
}

const unread = (file: GrowableBytes): Progress => ({ file, rewrites: file.rewrites, position: 0 });
