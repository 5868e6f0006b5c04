/**
 * The manifest pages in a range's object are the only way to all earlier ranges. So that a lost
 * object costs only its own records, everything after its blocks is stored a second time:
 *
 *     the position of these bytes in the range's object, int32 │ the bytes
 */
import { ByteReader, ByteWriter } from '@relevo/base/bytes';
import type { Extent } from '@relevo/rpc/gen/cluster/archive-objects';

const PREFIX_BYTES = 4;

export const encodeIndexCopy = (position: number, parts: readonly Uint8Array[]): Uint8Array[] => [
  new ByteWriter(PREFIX_BYTES).int32(position).finish(),
  ...parts,
];

/** The unchecked bytes of an extent. Undefined if it lies before the copied part, as blocks do. */
export function partOfIndexCopy(copy: Uint8Array, extent: Extent): Uint8Array | undefined {
  if (copy.length < PREFIX_BYTES) return undefined;
  const from = PREFIX_BYTES + extent.position - new ByteReader(copy).int32();
  return from < PREFIX_BYTES ? undefined : copy.subarray(from, from + extent.length);
}
