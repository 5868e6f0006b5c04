import * as runner from 'node:test';
import fakes from './fakes.cjs';

const { mock } = runner;
const test = (name, work, timeout) => runner.test(name, { timeout }, work);
const load = async () => ({
  ...(await import('@relevo/client')),
  ...(await import('@relevo/streams')),
  ...(await import('@relevo/testing')),
});
const restore = () => mock.reset();
/** The date starts at 0. */
const timers = () => {
  mock.timers.enable();
  return () => mock.timers.tick(3_600_000);
};

if (process.env.LOADED_UNDER_FAKES) {
  // These fakes do not reveal the real timers, and a module of Node.js that loads under them keeps them.
  for (const name of ['node:http2', 'node:https', 'node:child_process']) await import(name);
  fakes.loadedUnderFakes({ test, load, install: timers, restore, worksMeanwhile: false });
} else {
  fakes.besideSharedCluster({
    test,
    before: (work, timeout) => runner.before(work, { timeout }),
    after: (work, timeout) => runner.after(work, { timeout }),
    load,
    restore,
    fakes: {
      'fake timers': timers,
      mocks: fakes.mocks((object, name, value) => mock.method(object, name, value)),
    },
  });
}
