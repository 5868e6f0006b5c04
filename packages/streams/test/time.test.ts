import { hopping, session, streams, testDriver, tumbling } from '@relevo/streams';
import { describe, expect, test } from 'vitest';

const MINUTE = 60_000;
const NOW = Date.UTC(2030, 0);

const views =
  (options = {}, windows: unknown = tumbling('1m', { grace: '10s', late: 'late' })) =>
  () => {
    const app = streams({ id: 'shop', ...options });
    app
      .stream<string>('clicks')
      .groupBy((page) => page)
      .window(windows)
      .count('views')
      .to('out');
    return app;
  };
const clicks = (partition: number, ...timestamps: number[]) =>
  timestamps.map((timestamp) => ({ partition, timestamp, value: 'home' }));
const counts = (driver) => driver.read('out').map(({ value }) => [value.start, value.value]);

describe.each([1, 2, 3])('with the faults of seed %i', (seed) => {
  test('a slow partition delays results, and its records are not late', async () => {
    const driver = testDriver(views({ idle: false }), { partitions: 2, seed });
    await driver.send('clicks', clicks(0, 0, MINUTE, 30 * MINUTE));
    await driver.advance('1d');
    expect(counts(driver)).toEqual([]);
    await driver.send('clicks', clicks(1, 5, MINUTE + 9_999));
    expect(counts(driver)).toEqual([]);
    await driver.send('clicks', clicks(1, MINUTE + 10_000));
    expect(counts(driver)).toEqual([[0, 2]]);
    expect(driver.metrics().recordsLate).toBe(0);
  });

  test('a record is late by its own partition, although another holds its window open', async () => {
    const driver = testDriver(views(), { partitions: 2, seed, now: NOW });
    await driver.send('clicks', clicks(0, 0, 2 * MINUTE));
    await driver.send('clicks', clicks(0, 7));
    expect(driver.read('late')).toMatchObject([{ key: 'home', value: 'home', timestamp: NOW }]);
    expect(await driver.store('views').get('home', 7)).toMatchObject([{ start: 0, value: 1 }]);
  });

  test.each([
    ['live', NOW],
    ['years old', Date.UTC(2020, 0)],
  ])('a window of %s records closes on a quiet topic, with empty partitions', async (_, start) => {
    const driver = testDriver(views(), { partitions: 3, seed, now: NOW });
    await driver.send('clicks', clicks(1, start));
    await driver.advance(79_999);
    expect(counts(driver)).toEqual([]);
    await driver.advance(1);
    expect(counts(driver)).toEqual([[start, 1]]);
    await driver.send('clicks', clicks(2, start + 1));
    expect(driver.read('late')).toHaveLength(1);
  });

  test('a partition keeps its time through restarts', async () => {
    const driver = testDriver(views(), { partitions: 2, seed });
    await driver.send('clicks', clicks(0, 2 * MINUTE));
    await driver.send('clicks', clicks(0, ...Array(60).keys()));
    expect(driver.read('late')).toHaveLength(60);
  });

  test('waiting on an empty topic does not make old records late', async () => {
    const driver = testDriver(views(), { partitions: 2, seed });
    await driver.advance('1h');
    await driver.send('clicks', [...clicks(0, 0, 5 * MINUTE), ...clicks(1, 1, 5 * MINUTE)]);
    expect(counts(driver)).toEqual([[0, 2]]);
  });

  test.each([
    ['years ahead of the clock', NOW - MINUTE, [NOW * 2, NOW * 2]],
    ['minutes ahead of the clock', NOW - 5 * MINUTE, [NOW + 5 * MINUTE]],
    ['a day ahead in a replay', Date.UTC(2020, 0), [Date.UTC(2020, 0, 2)]],
  ])('a timestamp %s closes no window', async (_, start, wrong) => {
    const driver = testDriver(views(), { seed, now: NOW });
    await driver.send('clicks', clicks(0, ...wrong, start, start + 1, ...wrong, start + 2));
    expect(counts(driver)).toEqual([]);
    await driver.advance('2m');
    expect(counts(driver)).toEqual([[start, 3]]);
  });

  test('two records agree on a jump', async () => {
    const driver = testDriver(views(), { seed });
    await driver.send('clicks', clicks(0, 0, NOW, NOW + 1));
    expect(counts(driver)).toEqual([[0, 1]]);
  });

  test('results of a window are on time for the next', async () => {
    const app = streams({ id: 'shop' });
    app
      .stream<string>('clicks')
      .groupBy((page) => page)
      .window(hopping('2m', { every: '1m', grace: '30s' }))
      .count('views')
      .map(({ value }) => value)
      .groupBy(() => 'all')
      .window(tumbling('1m', { grace: 0 }))
      .reduce('most', Math.max)
      .to('out');
    const driver = testDriver(app, { partitions: 3, seed, now: NOW });
    await driver.send(
      'clicks',
      ['a', 'b', 'b', 'c', 'b'].map((value) => ({ value })),
    );
    await driver.advance('5m');
    expect(counts(driver)).toEqual([
      [NOW, 3],
      [NOW + MINUTE, 3],
    ]);
  });

  test.each([tumbling('1m', { grace: 0 }), session('1m', { grace: 0 })])(
    'more windows than fit in memory close once: $label',
    async (windows) => {
      const driver = testDriver(views({}, windows), { seed });
      const pages = Array.from({ length: 500 }, (_, index) => `page ${(index * 7) % 500}`);
      await driver.send(
        'clicks',
        [...pages, ...pages].map((value) => ({ value })),
      );
      await driver.advance('2m');
      expect(driver.read('out').map(({ key, value }) => [key, value.value])).toEqual(
        pages.sort().map((page) => [page, 2]),
      );
      expect(Math.min(...Object.values(driver.faults))).toBeGreaterThan(0);
    },
  );
});
