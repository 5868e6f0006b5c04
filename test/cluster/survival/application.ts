import type { startPostgres } from '../../lib/servers/postgres.ts';
import type { Model } from './model.ts';
import type { Site } from './site.ts';

/** What lies outside the clusters, and outlives them. */
export interface Outside {
  readonly postgres: Awaited<ReturnType<typeof startPostgres>>;
  readonly directory: string;
}

export interface Application {
  setUp(site: Site): Promise<unknown>;
  /** Gives it inputs, whether it runs or not. */
  write(site: Site, ids: number[]): Promise<unknown>;
  /** Works until `stopped` resolves. */
  run(site: Site, stopped: Promise<unknown>): Promise<unknown>;
  output(site: Site): unknown;
  expected(model: Model): unknown;
  /** Does what the error of `run` tells an operator to do. Throws if it is another error. */
  followAdvice?(site: Site, message: string): unknown;
  /** Whether a cluster has not known something that the application had told another. */
  hasForgotten?(): boolean;
}

export const idOf = ({ value }): number => JSON.parse(String(value)).id;
