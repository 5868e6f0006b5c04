/** Downloads a partition's uploaded records, bypassing the caches, to verify that they are still intact. */
import { StoreError } from '@relevo/base/object-store';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { ManifestCodec } from '@relevo/rpc/gen/cluster/archive-objects';
import type { Extent } from '@relevo/rpc/gen/cluster/archive-objects';
import {
  MANIFEST_BLOCK_LEVEL,
  manifestEntryObjectByteRangeOf,
  manifestEntriesInRange,
} from './manifest.ts';
import { isObjectMissingOrDamaged } from './archive-object-store-client.ts';
import type { ArchiveObjectStoreClient } from './archive-object-store-client.ts';

const BLOCKS_AT_ONCE = 4;
/** How many times a download is tried, so that a transient error is not reported as damage. */
const TRIES = 3;

export interface VerifyUploadDeps extends Partial<Pick<InjectableIoPorts, 'memory'>> {
  readonly objects: ArchiveObjectStoreClient;
  /** Called for each index page that refers to objects other than the one in which it is stored. */
  readonly onIndex?: (page: Extent) => Promise<void>;
}

export interface OffsetSpan {
  readonly startOffset: number;
  readonly endOffset: number;
}

/** The result of downloading and verifying one offset range of a partition. */
export interface VerifiedUploadSpan extends OffsetSpan {
  readonly bytes: number;
  /** The error message from reading this offset range, or '' if the range is intact. */
  readonly problem: string;
}

/** Downloads and verifies the records in an offset range. Rejects if the object store is unavailable. */
export async function* verifyUploadedRange(
  deps: VerifyUploadDeps,
  manifest: Extent | undefined,
  { startOffset, endOffset }: OffsetSpan,
): AsyncGenerator<VerifiedUploadSpan> {
  if (manifest === undefined || startOffset >= endOffset) return;
  const page = await readWithRetries(() => deps.objects.decode(manifest, ManifestCodec));
  if (page instanceof StoreError) {
    yield { startOffset, endOffset, bytes: 0, problem: page.message };
    return;
  }
  const entries = manifestEntriesInRange(page.entries, startOffset, endOffset).map((entry) => ({
    ...entry,
    startOffset: Math.max(startOffset, entry.startOffset),
  }));
  if (entries[0]?.height !== MANIFEST_BLOCK_LEVEL) {
    if (entries.some(({ extent }) => extent?.key !== manifest.key)) await deps.onIndex?.(manifest);
    for (const entry of entries) yield* verifyUploadedRange(deps, entry.extent, entry);
    return;
  }
  while (entries.length > 0) {
    yield* await Promise.all(
      entries.splice(0, BLOCKS_AT_ONCE).map(async (block) => ({
        ...block,
        problem: await verifyObjectExtent(deps, manifestEntryObjectByteRangeOf(block)),
      })),
    );
  }
}

export async function firstUploadDamage(
  deps: VerifyUploadDeps,
  manifest: Extent | undefined,
  span: OffsetSpan,
): Promise<VerifiedUploadSpan | undefined> {
  for await (const checked of verifyUploadedRange(deps, manifest, span))
    if (checked.problem) return checked;
  return undefined;
}

/** Downloads a byte range of an object. Returns '' if it is intact, and otherwise the error message. */
export async function verifyObjectExtent(
  { objects, memory }: VerifyUploadDeps,
  extent: Extent,
): Promise<string> {
  const outcome = await readWithRetries(async () => {
    const into = memory?.acquire(extent.length);
    await objects.read(extent, into);
    // Recycle the buffer only after success: a failed download may still be writing into it.
    if (into !== undefined) memory?.release(into);
  });
  return outcome instanceof StoreError ? outcome.message : '';
}

/** Retries `read` a few times. The error for a missing or damaged object is returned, not thrown. */
async function readWithRetries<Result>(read: () => Promise<Result>): Promise<Result | StoreError> {
  for (let tries = 1; ; tries++) {
    try {
      return await read();
    } catch (error) {
      if (error instanceof StoreError && tries < TRIES) continue;
      if (isObjectMissingOrDamaged(error)) return error;
      throw error;
    }
  }
}
