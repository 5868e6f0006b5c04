#!/usr/bin/env node
/**
 * `npx relevo`. In a checkout of the workspace it first rebuilds what is out of date. A package that
 * was installed from git has no bootstrap script, but the bundle of scripts/pack.mjs.
 */
import { existsSync } from 'node:fs';

const bootstrap = new URL('../../../scripts/bootstrap.mjs', import.meta.url);
const packed = new URL('../../../dist/packages/cli/bin/launch.cjs', import.meta.url);
if (existsSync(bootstrap)) {
  const { prepareFor } = await import(bootstrap.href);
  prepareFor(process.argv.slice(2));
  await import('./launch.cjs');
} else if (existsSync(packed)) {
  await import(packed.href);
} else {
  process.stderr.write(
    'relevo: this package was installed without its build; install it again with --ignore-scripts=false\n',
  );
  process.exitCode = 1;
}
