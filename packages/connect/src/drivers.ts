/** The drivers of other systems are optional peer dependencies. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import type * as S3 from '@aws-sdk/client-s3';
import type * as Cassandra from 'cassandra-driver';
import type * as MongoDb from 'mongodb';
import type * as Pg from 'pg';
import type { ConnectorContext } from './connector.ts';
import { FatalError } from './errors.ts';

interface Drivers {
  '@aws-sdk/client-s3': typeof S3;
  'cassandra-driver': typeof Cassandra;
  mongodb: typeof MongoDb;
  pg: typeof Pg;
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
