/** The JSON calls between brokers, which a rolling upgrade relies on. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../lib/paths.ts';

const modules = await Promise.all(
  readdirSync(join(ROOT, 'packages/node/src/peers/calls')).map(
    (file) => import(join(ROOT, 'packages/node/dist/peers/calls', file.replace(/ts$/, 'js'))),
  ),
);

export const CALLS = modules
  .flatMap(Object.values)
  .filter((value) => typeof value.name === 'string' && 'request' in value);

export const callEntries = (): string[] =>
  CALLS.flatMap((call) =>
    ['head', 'request', 'response'].flatMap(
      (part) => call[part]?.describe?.(`call ${call.name} ${part}`) ?? [],
    ),
  );
