/** The settings of the HTTP API and the console. */
import { parseHostPort } from '@relevo/base/host-port';
import type { ListenerAddress } from '@relevo/controller/parts/brokers';
import { autoAddress } from './kafka-config.ts';
import { DEFAULT_LISTENER, isWildcard } from './listener-addresses.ts';
import type { GrpcAddresses } from './listener-addresses.ts';
import { GIB, KIB, MIB, boolean, integer, list, milliseconds, text } from './setting-types.ts';
import type { Fields } from './setting-types.ts';

/** The listener name under which a broker registers the address of its HTTP API. */
export const API_LISTENER = 'http:api';

const ORIGIN_ERROR = 'must be origins such as https://relevo.example.com, separated by commas';
const origin = text()
  .refine((given) => /^https?:\/\/[^/*@?#]+\/?$/i.test(given) && URL.canParse(given), ORIGIN_ERROR)
  .transform((given) => new URL(given).origin);

export const httpFields: Fields<HttpConfig> = {
  'http.api': boolean.default(false),
  'advertised.http': text()
    .refine(
      (given) => given === 'auto' || (parseHostPort(given) !== undefined && !isWildcard(given)),
      'must be auto, or a host:port that browsers can reach',
    )
    .default('auto'),
  'http.allowed.origins': list(origin, ORIGIN_ERROR).default([]),
  'http.idempotency.retention.ms': milliseconds(1000).default(3_600_000),
  'http.idempotency.max.bytes': integer(KIB, GIB).default(256 * MIB),
};

export interface HttpConfig {
  /** Whether `listener.http` also serves the HTTP API and the console, which show and change data. Default: false. */
  readonly 'http.api': boolean;
  /**
   * Where browsers reach this broker's API. `auto` is `listener.http`, with the host of `advertised.grpc` in
   * place of a wildcard. Default: auto.
   */
  readonly 'advertised.http': string;
  /**
   * The origins of load balancers in front of the HTTP API, and of other sites whose pages may call
   * it. Default: none.
   */
  readonly 'http.allowed.origins': readonly string[];
  /** How long an `Idempotency-Key` is remembered; at most `producer.id.expiration.ms`. Default: 3,600,000. */
  readonly 'http.idempotency.retention.ms': number;
  /** The memory for keys in each of the three partitions of `__relevo_idempotency`. Above it, new keys are refused. Default: 256 MiB. */
  readonly 'http.idempotency.max.bytes': number;
}

export function registeredApiAddresses(
  config: HttpConfig & GrpcAddresses & { readonly 'listener.http': string },
): readonly ListenerAddress[] {
  const { 'advertised.http': told, 'listener.http': own } = config;
  if (!config['http.api'] || own === 'none') return [];
  const address =
    told === 'auto' ? autoAddress(config['advertised.grpc'], DEFAULT_LISTENER, own) : told;
  return [{ listener: API_LISTENER, address }];
}
