import { utf8Encode } from '@relevo/base/bytes';
import { DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import { plainRecord } from '@relevo/rpc/gen/client/produce';
import { measureRecord } from '#compiled/relay/partition-writes';
import { expect, test } from 'vitest';

test('a record with a bad delivery time is refused before it shares a batch with other calls', () => {
  const check = (time: string) => (): unknown => {
    const headers = [{ key: DELIVER_AT_HEADER, value: utf8Encode(time) }];
    return measureRecord(plainRecord({ headers }), 3, 0, {
      topic: 'jobs',
      bytes: 1024,
      advice: '',
    });
  };
  expect(check('tomorrow')).toThrow('record 3 of the call: the header relevo-deliver-at');
  expect(check('60000')).not.toThrow();
});
