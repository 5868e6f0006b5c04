import { expect, test } from 'vitest';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { parseWriteReceiptToken, writeReceiptTokensOf } from '@relevo/record/receipt-token';

const PLACE = { topic: 'orders.eu', topicId: 'AAAAAAAAAAAAAAAAAAA-_Q', partition: 3 };
const ANSWER = { baseOffset: 2 ** 40, leaderEpoch: 7, logAppendTimeMs: -1 };

function tokenOf(key: string | null, value: string | null, header = 'h'): string {
  const builder = new BatchBuilder();
  builder.append(key, value, [['name', Buffer.from(header)]], 1000);
  return writeReceiptTokensOf(
    { ...PLACE, bytes: builder.build({}, crc32c) },
    ANSWER,
    crc32c,
  ).join();
}

test('the format of tokens does not change, because users store them', () => {
  const token = tokenOf('k', 'v');
  expect(token).toMatchInlineSnapshot(
    `"r1:orders.eu:AAAAAAAAAAAAAAAAAAA-_Q:3:1099511627776:7:c4c356cb:c8fa8b6f:0cc7cb62"`,
  );
  expect(parseWriteReceiptToken(token)).toMatchObject({
    ...PLACE,
    offset: 2 ** 40,
    leaderEpoch: 7,
  });
});

test('a token with a changed, missing or extra character is invalid', () => {
  const token = tokenOf('k', 'v');
  for (let at = 0; at < token.length; at++) {
    for (const typed of ['', '0', '9', 'a', ':', `0${token[at]}`]) {
      const changed = token.slice(0, at) + typed + token.slice(at + 1);
      expect(parseWriteReceiptToken(changed) !== undefined).toBe(changed === token);
    }
  }
});

test('the checksum of a record covers key, value and headers, and null is not empty', () => {
  const tokens = [tokenOf('', ''), tokenOf(null, ''), tokenOf('', null), tokenOf('', '', 'x')];
  expect(new Set(tokens.map((token) => parseWriteReceiptToken(token)?.recordCrc)).size).toBe(4);
});
