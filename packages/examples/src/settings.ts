/** Settings of both services, from environment variables. */
import { z } from 'zod';

export interface ExampleAppSettings {
  /** Addresses (host:port) of some brokers. Default: localhost:9093. */
  readonly RELEVO_BOOTSTRAP: readonly string[];
  /** The topic that the services write and read. Default: messages. */
  readonly TOPIC: string;
  /** Used when the topic is created: 1 to 10,000. Default: 6. */
  readonly PARTITIONS: number;
  /** Used when the topic is created: 1 to 50. Default: 3. */
  readonly REPLICATION_FACTOR: number;
  /** Consumers with the same group share the messages. Default: none, so each consumer gets all messages. */
  readonly GROUP?: string | undefined;
  /** Address for HTTP. Default: 127.0.0.1. */
  readonly HOST: string;
  /** Port for HTTP; 0: any free port. Default: 8080. */
  readonly PORT: number;
  /** After this time without an acknowledgement, the request fails with 503, ms. Default: 5,000. */
  readonly DELIVERY_TIMEOUT_MS: number;
}

const ADDRESS = /^(?:\[[^\]\s]+\]|[^:[\]\s/]+):(\d{1,5})$/;
const TOPIC_NAME = /^(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}$/;
const DAY_MS = 86_400_000;

/** An integer setting. It needs digits, so that an empty variable is an error and not 0. */
const integer = (min: number, max: number, byDefault: number): z.ZodType<number> => {
  const error = `must be an integer from ${min} to ${max}`;
  return z
    .string()
    .regex(/^\d{1,15}$/, { error, abort: true })
    .transform(Number)
    .pipe(z.number().min(min, { error }).max(max, { error }))
    .default(byDefault);
};

const isAddress = (address: string): boolean => {
  const port = Number(ADDRESS.exec(address)?.[1]);
  return port >= 1 && port <= 65_535;
};

const schema: z.ZodType<ExampleAppSettings> = z.object({
  RELEVO_BOOTSTRAP: z
    .string()
    .default('localhost:9093')
    .transform((text) => text.split(',').map((address) => address.trim()))
    .refine((addresses) => addresses.every(isAddress), {
      error: 'must be host:port, or several separated by commas',
    }),
  TOPIC: z
    .string()
    .regex(TOPIC_NAME, { error: 'must be 1 to 249 of A-Z a-z 0-9 . _ - and not . or ..' })
    .default('messages'),
  PARTITIONS: integer(1, 10_000, 6),
  REPLICATION_FACTOR: integer(1, 50, 3),
  // Empty means none, because compose files cannot leave a variable out.
  GROUP: z
    .string()
    .max(255, { error: 'must be at most 255 characters' })
    .transform((group) => (group === '' ? undefined : group))
    .optional(),
  HOST: z
    .string()
    .regex(/^\S+$/, { error: 'must be a host name or an address' })
    .default('127.0.0.1'),
  PORT: integer(0, 65_535, 8080),
  DELIVERY_TIMEOUT_MS: integer(100, DAY_MS, 5_000),
});

/** EX_CONFIG of sysexits.h: a restart does not help until someone changes a setting. */
export const EXIT_CONFIGURATION = 78;

/** Invalid settings. The message is one line that lists them. */
export class SettingsError extends Error {
  override readonly name = 'SettingsError';
}

/** Throws a SettingsError that lists every invalid setting. */
export function readExampleAppSettings(
  environment: Readonly<Record<string, string | undefined>>,
): ExampleAppSettings {
  const parsed = schema.safeParse(environment);
  if (parsed.success) return parsed.data;
  const mistakes = parsed.error.issues.map(({ path, message }) => {
    const name = path.join('.');
    const given = environment[name];
    return `${name} ${message}, not ${JSON.stringify(given)}`;
  });
  throw new SettingsError(`invalid environment: ${mistakes.join('; ')}`);
}
