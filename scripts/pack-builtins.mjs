/**
 * How a published library, with all the code in its bundle, reaches Node.js. It shares its process
 * with users' tests, whose fake timers and mocks must stop neither a client nor a test cluster.
 * `Date` is left alone, because tests fake it to move the time of records and brokers.
 */
import { join } from 'node:path';
import { isBuiltin } from './pack-types.mjs';

const UNMOCKED = JSON.stringify(join(import.meta.dirname, 'unmocked.mjs'));
const TIMERS = ['Timeout', 'Interval', 'Immediate'].flatMap((kind) => [
  `set${kind}`,
  `clear${kind}`,
]);

/** Modules whose functions are kept. `http` is not one: tracers and nock are meant to see those requests. */
const KEPT = /^node:(child_process|crypto|fs|net|os|timers)(\/promises)?$/;

/** Replaces the globals that fake timers replace. */
const GLOBALS = `
  import timers from 'node:timers';
  import { performance as clock } from 'node:perf_hooks';
  import { realFunction } from ${UNMOCKED};
  ${TIMERS.map((name) => `export const ${name} = realFunction(timers, '${name}');`).join('\n')}
  export const queueMicrotask = realFunction(globalThis, 'queueMicrotask');
  const nextTick = realFunction(process, 'nextTick');
  const now = realFunction(clock, 'now').bind(clock);
  export { nextTick as 'process.nextTick', now as 'performance.now' };`;

/** Unlike `require`, this passes by `jest.mock`, and works if a user's bundler makes an ES module. */
const load = (name) => `(process.getBuiltinModule?.('${name}') ?? require('${name}'))`;

function codeOf(name) {
  if (name === 'globals') return GLOBALS;
  if (!KEPT.test(name)) return `module.exports = ${load(name)};`;
  const replaced =
    name === 'node:timers/promises'
      ? `${load('node:timers')}.setTimeout.clock?.timersPromisesModuleMethods`
      : '[]';
  return `module.exports = require(${UNMOCKED}).realModule(${load(name)}, ${replaced});`;
}

export const UNMOCKED_BUILTINS = {
  name: 'builtins',
  setup({ initialOptions, onResolve, onLoad }) {
    initialOptions.inject = ['builtin:globals'];
    onResolve({ filter: /^builtin:globals$/ }, () => ({ path: 'globals', namespace: 'builtin' }));
    onResolve({ filter: /^[^./@]/ }, ({ path, namespace, importer }) =>
      isBuiltin(path) && (namespace !== 'builtin' || importer === 'globals')
        ? { path: path.replace(/^(node:)?/, 'node:'), namespace: 'builtin' }
        : undefined,
    );
    onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
      contents: codeOf(path),
      resolveDir: import.meta.dirname,
    }));
  },
};
