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
  // In a checkout, the command's bundle is outside this package, which can have its own node_modules.
  const own = located('@relevo/connect', import.meta.url) ?? import.meta.url;
  for (const from of [resolve(directory, '_'), resolve('_'), import.meta.url, own])
    if (located(name, from) !== undefined) return createRequire(from)(name) as Drivers[Name];
  throw new FatalError(
    `the driver "${name}" is not installed; run: npm install ${name}@${VERSIONS[name]}`,
  );
}

function located(name: string, from: string): string | undefined {
  try {
    return createRequire(from).resolve(name);
  } catch {
    return undefined;
  }
}
