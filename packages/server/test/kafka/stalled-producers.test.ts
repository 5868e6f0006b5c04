import { StalledProducers } from '@relevo/server/doors/kafka/stalled-producers';
import { expect, test } from 'vitest';

test('a silent producer is woken only for 15 minutes after a start or a fencing', () => {
  let minutes = 0;
  const stalled = new StalledProducers({ monotonicMs: () => minutes * 60_000 });
  const isWoken = (atMinute: number, version = 0) => {
    let isClosed = false;
    minutes = atMinute;
    const client = { onSilence: (_, then) => then(), close: () => (isClosed = true) };
    stalled.watch({ client, version });
    return isClosed;
  };
  expect([isWoken(14), isWoken(14, 1), isWoken(15)]).toEqual([true, false, false]);
  stalled.brokerFenced();
  expect([isWoken(29), isWoken(30)]).toEqual([true, false]);
});
