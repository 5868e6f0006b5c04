/** The drivers of other systems are optional peer dependencies. */
import { createRequire } from 'node:module';
import { dirname, resolve } from 'node:path';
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

const VERSIONS = { '@aws-sdk/client-s3': 3, 'cassandra-driver': 4, mongodb: 8, pg: 8 };

/** The oldest version of each driver that works. */
const OLDEST_VERSIONS = {
  '@aws-sdk/client-s3': '3.0.0',
  // Older versions lack FallthroughRetryPolicy.
  'cassandra-driver': '4.4.0',
  // Older versions cannot write a bigint.
  mongodb: '5.0.0',
  // Older versions never connect on Node.js 14 and later.
  pg: '8.0.3',
};

/** Loads a driver package. Searches from the pipeline file's folder, the working directory, then Relevo's folder. */
export function driver<Name extends keyof Drivers>(
  name: Name,
  { directory }: ConnectorContext,
): Drivers[Name] {
  // Also search this package's own node_modules. In a git checkout, this code runs from the CLI's
  // bundle, which is in another folder.
  const own = located('@relevo/connect', import.meta.url) ?? import.meta.url;
  const places = [resolve(directory, '_'), resolve('_'), import.meta.url, own];
  const from = places.find((each) => located(name, each) !== undefined);
  const install = `run: npm install ${name}@${VERSIONS[name]}`;
  if (from === undefined) throw new FatalError(`the driver "${name}" is not installed; ${install}`);
  const load = createRequire(from);
  const manifest = located(`${name}/package.json`, from);
  if (manifest !== undefined) {
    const { version } = load(manifest) as { version?: string };
    const oldest = OLDEST_VERSIONS[name];
    if (version !== undefined && version.localeCompare(oldest, 'en', { numeric: true }) < 0)
      throw new FatalError(
        `the driver "${name}" ${version} in ${dirname(manifest)} is too old, and ${oldest} or later is needed; ${install}`,
      );
  }
  return load(name) as Drivers[Name];
}

function located(name: string, from: string): string | undefined {
  try {
    return createRequire(from).resolve(name);
  } catch {
    return undefined;
  }
}
