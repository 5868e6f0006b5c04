import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Fifo } from '@relevo/base/fifo';
import { expect, test } from 'vitest';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

test('an item that has left the queue can be collected', async () => {
  const queue = new Fifo<object>();
  const items = [1, 2, 3].map((number) => {
    const item = { number };
    queue.push(item);
    return new WeakRef(item);
  });
  queue.shift();
  // A WeakRef keeps its target until the turn ends.
  await nextTurn();
  collectGarbage();
  expect(items.map((item) => item.deref())).toEqual([undefined, { number: 2 }, { number: 3 }]);
  expect(queue.clear()).toEqual([{ number: 2 }, { number: 3 }]);
});
