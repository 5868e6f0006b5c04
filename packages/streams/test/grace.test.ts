import { hopping, session, tumbling, within } from '@relevo/streams';
import { expect, test } from 'vitest';

test.each([
  ['tumbling', (options) => tumbling('1m', options)],
  ['hopping', (options) => hopping('1m', { every: '1s', ...options })],
  ['session', (options) => session('1m', options)],
  ['within', (options) => within('1m', options)],
])('%s needs a grace, which may be 0', (_, windowWith) => {
  for (const options of [undefined, {}, { late: 'late' }, { grace: undefined }])
    expect(() => windowWith(options)).toThrow(/needs a grace.*grace: '10s'.*grace: 0/);
  expect(windowWith({ grace: 0 }).graceMs).toBe(0);
});
