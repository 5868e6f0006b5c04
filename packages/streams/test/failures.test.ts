/** Time limits, retries, and a function as the policy for errors. */
import { UnrecoverableError } from '@relevo/client';
import { expect, test } from 'vitest';
import { drive, numbers, values } from './drive.ts';

const never = new Promise(() => undefined);

test('a call that never ends is aborted and tried again, and then follows onError', async () => {
  const signals = [];
  const call = (value, { signal, attempt }) => {
    if (value === 0 && attempt === 1) throw new Error('busy');
    if (value !== 1) return Promise.resolve([value, attempt]);
    signals.push(signal);
    return never;
  };
  const options = { concurrency: 1, timeout: 5, retry: { attempts: 2, initialMs: 1 } };
  const driver = drive(
    (app) => app.stream('in').mapAsync(call, options).to('out'),
    { onError: { deadLetterTopic: 'dead' } },
    {},
  );
  await driver.send('in', numbers(3));
  expect(values(driver)).toEqual([
    [0, 2],
    [2, 1],
  ]);
  expect(signals.map(({ reason }) => reason.name)).toEqual(['TimeoutError', 'TimeoutError']);
  expect(driver.read('dead')[0].headers['dead-letter.error']).toMatch(/timeout of 5ms/);
});

test('by default, a call that fails for a while is not given up', async () => {
  const call = (_, { attempt }) => (attempt < 3 ? Promise.reject(new Error('down')) : attempt);
  const driver = drive((app) => app.stream('in').mapAsync(call).to('out'), { onError: 'skip' }, {});
  await driver.send('in', numbers(1));
  expect(values(driver)).toEqual([3]);
});

test('an UnrecoverableError skips the retries', async () => {
  const call = (_, { attempt }) => Promise.reject(new UnrecoverableError(`attempt ${attempt}`));
  const driver = drive(
    (app) =>
      app
        .stream('in')
        .mapAsync(call, { retry: { attempts: 3, initialMs: 1 } })
        .to('out'),
    { onError: { deadLetterTopic: 'dead' } },
    {},
  );
  await driver.send('in', numbers(1));
  expect(driver.read('dead')[0].headers['dead-letter.error']).toMatch(/attempt 1/);
});

test('calls are aborted when the application stops', async () => {
  const signals = [];
  const call = async (value, { signal }) => {
    if (value === 0) throw new Error('broken');
    signals.push(signal);
    return never;
  };
  await expect(
    drive((app) => app.stream('in').mapAsync(call, { retry: { attempts: 1 } })).send(
      'in',
      numbers(2, 2),
    ),
  ).rejects.toThrow('broken');
  expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
});

const repeating = (app) =>
  app
    .stream('in')
    .map((count) => 'x'.repeat(count))
    .to('out');

test('a function chooses the policy for each failure', async () => {
  const seen = [];
  const onError = (error, { step, key, value, topic, offset }) => {
    seen.push([step, key, String(value), topic, offset]);
    return error instanceof RangeError ? { deadLetterTopic: 'dead' } : 'skip';
  };
  const driver = drive(repeating, { onError, deadLetterTopics: ['dead'] }, {});
  await driver.send(
    'in',
    [Buffer.from('{'), -1, 1].map((value) => ({ key: 'k', value })),
  );
  expect([values(driver), values(driver, 'dead')]).toEqual([['x'], [-1]]);
  expect(seen).toEqual([
    ['read', 'k', '{', 'in', 0],
    ['map', 'k', '-1', 'in', 1],
  ]);
});

test.each([
  [/onError returned 'stop'/, () => 'stop'],
  [/its result must be/, () => undefined],
  [/returned a promise/, async () => 'skip'],
  [/Invalid count.*onError failed too/, () => JSON.parse('')],
  [/add "dead" to the option deadLetterTopics/, () => ({ deadLetterTopic: 'dead' })],
])('the application stops with %s', async (message, onError) => {
  await expect(drive(repeating, { onError }).send('in', { value: -1 })).rejects.toThrow(message);
});
