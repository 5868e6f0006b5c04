/** What `npm run chaos` can run. `test/rules/jobs.test.ts` requires a job for each mode, client and connector. */
import { readdirSync } from 'node:fs';

/** Each mode is an option, such as `--groups`. Its value lists what `--client` accepts. */
export const CLIENTS_OF = {
  groups: [],
  transactions: ['sdk', 'java', 'librdkafka', 'copier'],
  queues: ['sdk', 'java'],
  streams: [],
  connectors: [],
  mqtt: [],
  archive: [],
  scale: ['sdk', 'java'],
  busy: [],
  zones: [],
  mirror: [],
  failover: [],
} as const;

export const MODES = Object.keys(CLIENTS_OF) as (keyof typeof CLIENTS_OF)[];

/** The scenarios of `--connectors`. */
export const SUBJECTS: readonly string[] = readdirSync(
  new URL('connectors', import.meta.url),
).flatMap((file) => /^(.+)\.subject\.ts$/.exec(file)?.[1] ?? []);
