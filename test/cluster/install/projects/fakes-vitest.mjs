import { afterAll, beforeAll, test, vi } from 'vitest';
import fakes from './fakes.cjs';

const load = async () => ({
  ...(await import('@relevo/client')),
  ...(await import('@relevo/streams')),
  ...(await import('@relevo/testing')),
});
const restore = () => vi.useRealTimers().restoreAllMocks();
const timers = (options) => () => {
  vi.useFakeTimers(options);
  return () => vi.advanceTimersByTime(3_600_000);
};

if (process.env.LOADED_UNDER_FAKES) {
  fakes.loadedUnderFakes({ test, load, install: timers(), restore });
} else {
  fakes.besideSharedCluster({
    test,
    before: beforeAll,
    after: afterAll,
    load,
    restore,
    fakes: {
      'fake timers': timers(),
      'fake timers in the past': timers({ now: new Date('2020-01-01') }),
      mocks: fakes.mocks((object, name, value) => vi.spyOn(object, name).mockImplementation(value)),
    },
  });
}
