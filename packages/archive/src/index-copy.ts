/**
 * Each uploaded object holds records, followed by index pages that also locate the partition's earlier
 * uploads. Losing the object would make those unreachable too. So everything after the records is
 * also stored in a second object, with this layout:
 *
 *     the position of these bytes in the original object, int32 │ the bytes
 */
import { ByteReader, ByteWriter } from '@relevo/base/bytes';
import type { Extent } from '@relevo/rpc/gen/cluster/archive-objects';

const PREFIX_BYTES = 4;

export const encodeArchiveObjectIndexBackup = (
  position: number,
  parts: readonly Uint8Array[],
): Uint8Array[] => [new ByteWriter(PREFIX_BYTES).int32(position).finish(), ...parts];

/**
 * `copy` is a backup of the index at the end of an object. Returns the bytes that the original
 * object has at `extent`, or undefined if that range starts before the index. Does not check the
 * CRC.
 */
export function readRangeFromObjectIndexBackup(
  copy: Uint8Array,
  extent: Extent,
): Uint8Array | undefined {
  if (copy.length < PREFIX_BYTES) return undefined;
  const from = PREFIX_BYTES + extent.position - new ByteReader(copy).int32();
  return from < PREFIX_BYTES ? undefined : copy.subarray(from, from + extent.length);
}
