/**
 * A part of each published library, which pack-builtins.mjs puts there. It keeps the functions of
 * Node.js as they are when the library loads, so that a user's test can fake or mock them later.
 * A function that is mocked already is looked up at each call, or the mock would outlive its test.
 */

/** The fake timers of jest, vitest and sinon know the functions that they replace. */
const behindFake = (found, name) => found?.clock?.[`_${name}`] ?? found;

/** The fake timers of node:test are bound functions. */
const isReal = (found) =>
  typeof found === 'function' &&
  !(found.mock || found.isSinonProxy || found.name.startsWith('bound '));

export function realFunction(owner, name) {
  const found = behindFake(owner[name], name);
  return isReal(found) ? found : (...args) => owner[name](...args);
}

/** `replaced`: the functions of this module that fake timers have replaced, as they list them. */
export function realModule(module, replaced = []) {
  const copy = {};
  for (const [name, { value, enumerable }] of Object.entries(
    Object.getOwnPropertyDescriptors(module),
  )) {
    const found =
      replaced.find(({ methodName }) => methodName === name)?.original ?? behindFake(value, name);
    const access = isReal(found) ? { value: found, writable: true } : { get: () => module[name] };
    Object.defineProperty(copy, name, { ...access, enumerable, configurable: true });
  }
  return copy;
}
