import { expect, test } from 'vitest';
import { utf8Encode } from '@relevo/base/bytes';
import { KeyDigest } from '#compiled/compaction/key-digest';
import { OffsetMap } from '#compiled/compaction/offset-map';

const upTo = (length: number): Uint8Array => Uint8Array.from({ length }, (_, index) => index);
const SECRET = upTo(16);

test('digests of keys are those of the reference implementation of SipHash', () => {
  const keys = new KeyDigest(SECRET);
  const digests = [0, 1, 7, 8, 15, 16].map((length) => {
    keys.compute(upTo(length), 0, length);
    return Buffer.from(new Uint8Array(keys.digest.buffer)).toString('hex');
  });
  expect(digests).toEqual([
    'a3817f04ba25a8e66df67214c7550293',
    'da87c1d86b99af44347659119b22fc45',
    'a1f1ebbed8dbc153c0b84aa61ff08239',
    '3b62a9ba6258f5610f83e264f31497b4',
    '5493e99933b0a8117e08ec0f97cfc3d9',
    '6ee2a4ca67b054bbfd3315bf85230577',
  ]);
});

test('a map has the latest offset of each key, until it is full', () => {
  const map = new OffsetMap(OffsetMap.bytesFor(1000), SECRET);
  const put = (key: number, offset: number): boolean => {
    const bytes = utf8Encode(`key ${key}`);
    return map.put(bytes, 0, bytes.length, offset);
  };
  const latest = (key: number): number => {
    const bytes = utf8Encode(`key ${key}`);
    return map.latest(bytes, 0, bytes.length);
  };
  expect(map.capacity).toBeGreaterThanOrEqual(1000);
  for (let offset = 0; offset < 3 * map.capacity; offset++) {
    expect(put(offset % map.capacity, offset)).toBe(true);
  }
  expect(map.size).toBe(map.capacity);
  expect(put(map.capacity, 1)).toBe(false);
  expect(latest(map.capacity)).toBe(-1);
  for (let key = 0; key < map.capacity; key++) expect(latest(key)).toBe(2 * map.capacity + key);
  expect(put(0, 9_999)).toBe(true);
});
