/** Kafka 4.3 has stored these batches, and kcat has read the expected records from it. */
import { decodeRecords } from '@relevo/record/records';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import { verifyCrc } from '@relevo/record/validate';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { expect, test } from 'vitest';
import { rewriteUnstorableBatches } from '#compiled/storable-batches';

const STORED = {
  before1970:
    'AAAAAAAAAAAAAABIAAAAAAJODNK0AAAAAAAB////////8GD/////////////////////AAAAAAAAAAAAAhYAzw8ABGswBHYwABQAAAIEazEEdjEA',
  gzip: 'AAAAAAAAAAAAAABgAAAAAAJswiklAAEAAAAB////////7HgAAAGixhbhl///////////AAAAAAAAAAAAAh+LCAAAAAAAAAMTYWBgYMk2YCkzYJBj2Hdl+8MbGUws2YYsZYYMAMw85rMbAAAA',
  logAppendTime:
    'AAAAAAAAAAAAAAA8AAAAAAKJTnu2AAgAAAAA////////7HgAAAGixhbh3v//////////AAAAAAAAAAAAARQAAAAEazAEdjAA',
  farHorizon:
    'AAAAAAAAAAQAAAA8AAAAAAJTEBe1AAAAAAABAAABosYW8V8AAAGixhbxX///////////AAAAAAAAAAAAARQAAAAEdTIEdjIAAAAAAAAAAAwAAABDAAAAAAJGQOg4AEAAAAABfOZt86ia9kMAAAGixhbzcf//////////AAAAAAAAAAAAASIAo4ugqJyUtub5AQAEdTYBAAAAAAAAAAASAAAAOwAAAAACK2VkXgAAAAAAAQAAAaLGFvT4AAABosYW9Pj//////////wAAAAAAAAAAAAESAAAAAmsEdjkA',
  nanoseconds:
    'AAAAAAAAAAAAAAA8AAAAAAJa2zXqAAAAAAAAGPX7GqO6VAAY9fsao7pUAP//////////AAAAAAAAAAAAARQAAAAEazAEdjAA',
};

async function converted(stored: string) {
  const reads = [{ kind: 'records', batches: Buffer.from(stored, 'base64') }];
  await rewriteUnstorableBatches(reads, { codecs: compressionCodecs, crc32c });
  return Buffer.from(reads[0].batches);
}

test.each([
  ['before1970', '0:-5000:k0:v0 1:-4000:k1:v1'],
  ['gzip', '0:-5000:k0:v0 1:1798619718039:k1:v1'],
  ['logAppendTime', '0:1798619718110:k0:v0'],
  ['farHorizon', '4:1798619722079:u2:v2 12:1798619722609:u6: 18:1798619723000:k:v9'],
])('the batch "%s" keeps its records and timestamps', async (name, expected) => {
  const text = (bytes) => Buffer.from(bytes ?? []).toString();
  const found = [];
  for (let rest = await converted(STORED[name]); rest.length > 0;) {
    const header = readBatchHeader(rest);
    const { sizeInBytes, compression } = header;
    expect(verifyCrc(rest, 0, sizeInBytes, crc32c)).toBe(true);
    const plain = await compressionCodecs.decompress(
      compression,
      rest.subarray(BATCH_OVERHEAD, sizeInBytes),
      1000,
    );
    for (const { offset, timestamp, key, value } of decodeRecords(rest, 0, header, plain))
      found.push(`${offset}:${timestamp}:${text(key)}:${text(value)}`);
    rest = rest.subarray(sizeInBytes);
  }
  expect(found.join(' ')).toBe(expected);
});

test('neither damage nor a rounded timestamp gets a new CRC', async () => {
  for (const stored of [STORED.nanoseconds, STORED.before1970.replace('djEA', 'djIA')])
    expect((await converted(stored)).toString('base64')).toBe(stored);
});
