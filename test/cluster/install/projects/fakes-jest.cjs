const fakes = require('./fakes.cjs');

const load = () => ({
  ...require('@relevo/client'),
  ...require('@relevo/streams'),
  ...require('@relevo/testing'),
});
const restore = () => jest.useRealTimers().restoreAllMocks();
const timers = (options) => () => {
  jest.useFakeTimers(options);
  return () => jest.advanceTimersByTime(3_600_000);
};

if (process.env.LOADED_UNDER_FAKES) {
  const install = () => {
    jest.useFakeTimers();
    // Jest applies these to the packages in node_modules too.
    for (const name of ['fs', 'node:fs', 'node:fs/promises', 'node:os', 'node:net', 'node:crypto'])
      jest.doMock(name);
  };
  fakes.loadedUnderFakes({ test, load, install, restore });
} else {
  fakes.besideSharedCluster({
    test,
    before: beforeAll,
    after: afterAll,
    load,
    restore,
    fakes: {
      'fake timers': timers(),
      'fake timers in the future': timers({ now: new Date('2040-01-01') }),
      mocks: fakes.mocks((object, name, value) =>
        jest.spyOn(object, name).mockImplementation(value),
      ),
    },
  });
}
