import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { Timers } from '@relevo/base/ports';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { RecordCursor } from '@relevo/record/records';
import { fetchedPartition } from '@relevo/rpc/gen/client/fetch';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { maxEncodedRecordBytes } from '#compiled/relay/consumed-messages';
import { BatchDecoder, consumedRecordAtBatchCursor } from '#compiled/relay/decoded-batches';
import { expect, test } from 'vitest';

const timers = { soon: (run: () => void) => void setImmediate(run) } as unknown as Timers;

test('headers are decoded only until the record is too large for any message', () => {
  const builder = new BatchBuilder();
  builder.append(null, null, Array(700_000).fill(['', null]), 0);
  const cursor = new RecordCursor(builder.build({}, crc32c));
  cursor.next();
  const record = consumedRecordAtBatchCursor(cursor, { partition: 0, leaderEpoch: 0 });
  expect(record.headers.length).toBeLessThan(700_000);
  expect(maxEncodedRecordBytes(record)).toBeGreaterThan(RPC_MESSAGE_BYTES_MAX);
});

test('an uncompressed batch of very many records is decoded in parts', async () => {
  const builder = new BatchBuilder();
  for (let index = 0; index < 50_000; index++) builder.append(null, null, NO_HEADERS, 0);
  const fetched = fetchedPartition({ batches: builder.build({}, crc32c) });
  const decoder = new BatchDecoder({ timers, codecs: compressionCodecs, crc32c });
  const [first] = (await decoder.decode(fetched, 0)).batches;
  const count = first?.records.length ?? 0;
  expect(count).toBeLessThan(50_000);
  expect(first?.nextOffset).toBe(count);
  const [rest] = (await decoder.decode(fetched, count)).batches;
  expect(rest?.records[0]?.offset).toBe(count);
  expect(rest?.records.length).toBe(50_000 - count);
});
