import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import {
  ConsumedRecordsCodec,
  consumedRecord,
  consumedRecords,
} from '@relevo/rpc/gen/client/fetch';
import type { ConsumedRecord } from '@relevo/rpc/gen/client/fetch';
import { recordHeader } from '@relevo/rpc/gen/client/produce';
import { groupRecordsIntoMessages } from '#compiled/relay/consumed-messages';
import { describe, expect, test } from 'vitest';

const record = (offset: number, bytes: number): ConsumedRecord =>
  consumedRecord({ offset, value: new Uint8Array(bytes) });

describe('records in messages', () => {
  test('are all sent, in order, in messages below the limit', () => {
    const records = Array.from({ length: 60 }, (_, offset) => record(offset, 700 * 1024));
    records.splice(30, 0, record(30, RPC_MESSAGE_BYTES_MAX - 200));
    const { messages, tooLarge } = groupRecordsIntoMessages(records, 'orders-0');
    expect(tooLarge).toBeUndefined();
    expect(messages.flat()).toEqual(records);
    expect(messages.length).toBe(61);
    for (const message of messages) {
      const encoded = ConsumedRecordsCodec.encode(consumedRecords({ records: message }));
      expect(encoded.length).toBeLessThanOrEqual(RPC_MESSAGE_BYTES_MAX);
    }
  });

  test('share a message if they are small', () => {
    const records = Array.from({ length: 1_000 }, (_, offset) => record(offset, 1_000));
    expect(groupRecordsIntoMessages(records, 'orders-0').messages.length).toBe(2);
    expect(groupRecordsIntoMessages([], 'orders-0').messages).toEqual([]);
  });

  test('are reported if too large for any message, headers included', () => {
    const headers = [recordHeader({ key: 'h', value: new Uint8Array(RPC_MESSAGE_BYTES_MAX) })];
    const large = consumedRecord({ offset: 7, headers });
    const { messages, tooLarge } = groupRecordsIntoMessages(
      [record(6, 1), large, record(8, 1)],
      'orders-0',
    );
    expect(messages.flat().map(({ offset }) => offset)).toEqual([6]);
    expect(tooLarge).toMatchObject({ kind: 'tooLarge', code: 'MESSAGE_TOO_LARGE' });
    expect(tooLarge?.message).toMatch(/orders-0 offset 7: .* start at offset 8 to skip it/);
  });
});
