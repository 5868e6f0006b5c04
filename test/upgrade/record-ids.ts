/** A record with an id, for the recorded data directories. */
import type { Relevo } from '@relevo/client';
import { expect } from 'vitest';
import type { RecordedRecord } from './recorded-cluster.ts';

/** The most that a broker allows: almost 25 days. */
const RETENTION_MS = 2 ** 31 - 1;
export const LONG_IDS = {
  'http.idempotency.retention.ms': RETENTION_MS,
  'producer.id.expiration.ms': RETENTION_MS,
};
const RECORD = { topic: 'with-ids', key: null, value: 'once' };

export async function recordIds(relevo: Relevo): Promise<RecordedRecord> {
  await relevo.admin.createTopic({ topic: RECORD.topic, partitions: 2 });
  const { partition, offset, timestamp } = await relevo.producer().send({ ...RECORD, id: 1 });
  return { ...RECORD, partition, offset, timestamp, headers: [] };
}

/** The id must give its first receipt, unless the recording is so old that the id has expired. */
export async function checkIds(relevo: Relevo, records: readonly RecordedRecord[]): Promise<void> {
  for (const { partition, offset, timestamp } of records.filter(
    ({ topic }) => topic === RECORD.topic,
  )) {
    const receipt = await relevo.producer().send({ ...RECORD, id: 1 });
    if (receipt.isRepeat) expect(receipt).toMatchObject({ partition, offset, timestamp });
    else expect(Date.now() - timestamp).toBeGreaterThan(RETENTION_MS);
  }
}
