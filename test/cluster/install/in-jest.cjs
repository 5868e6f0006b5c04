/** A user's test under jest, which loads CommonJS. */
const { refusal, roundTrip } = require('./program.cjs');

test('writes and reads records', async () => {
  const read = await roundTrip(process.env.BROKER, 'jest');
  expect(read).toEqual(['none', 'gzip', 'snappy', 'lz4', 'zstd']);
});

test('errors have the class that the package exports', async () => {
  expect(await refusal()).toBe('INVALID_ARGUMENT');
});
