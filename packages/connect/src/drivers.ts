/** The drivers of other systems are optional peer dependencies. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import type { ConnectorContext } from './connector.ts';
import { FatalError } from './errors.ts';

interface Drivers {
  '@aws-sdk/client-s3': typeof import('@aws-sdk/client-s3');
  'cassandra-driver': typeof import('cassandra-driver');
  mongodb: typeof import('mongodb');
  pg: typeof import('pg');
}

const VERSIONS = { '@aws-sdk/client-s3': 3, 'cassandra-driver': 4, mongodb: 7, pg: 8 };

/** Looks beside the pipeline file, in the working directory, and beside Relevo. */
export function driver<Name extends keyof Drivers>(
  name: Name,
  { directory }: ConnectorContext,
): Drivers[Name] {
  for (const from of [resolve(directory, '_'), resolve('_'), import.meta.url]) {
    const load = createRequire(from);
    try {
      load.resolve(name);
    } catch {
      continue;
    }
    return load(name) as Drivers[Name];
  }
  throw new FatalError(
    `the driver "${name}" is not installed; run: npm install ${name}@${VERSIONS[name]}`,
  );
}
