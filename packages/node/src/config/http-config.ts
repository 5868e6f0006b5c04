/** The settings of the HTTP API and the console. */
import { parseHostPort } from '@relevo/base/host-port';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { autoAdvertisedAddress } from './kafka-config.ts';
import { DEFAULT_LISTENER, isWildcardHost } from './listener-addresses.ts';
import type { GrpcListenerSettings } from './listener-addresses.ts';
import {
  GIB,
  KIB,
  MIB,
  booleanSettingSchema,
  integerRangeSettingSchema,
  listSettingSchema,
  millisecondsSettingSchema,
  textSettingSchema,
} from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

/** The listener name under which a broker registers the address of its HTTP API. */
export const HTTP_API_LISTENER_NAME = 'http:api';

const ORIGIN_ERROR = 'must be origins such as https://relevo.example.com, separated by commas';
const origin = textSettingSchema()
  .refine((given) => /^https?:\/\/[^/*@?#]+\/?$/i.test(given) && URL.canParse(given), ORIGIN_ERROR)
  .transform((given) => new URL(given).origin);

export const httpSettingDefinitions = {
  'http.api': {
    schema: booleanSettingSchema.default(false),
    text: 'Whether `listener.http` also serves the HTTP API and the console, which show and change data.',
  },
  'advertised.http': {
    schema: textSettingSchema()
      .refine(
        (given) =>
          given === 'auto' || (parseHostPort(given) !== undefined && !isWildcardHost(given)),
        'must be auto, or a host:port that browsers can reach',
      )
      .default('auto'),
    text:
      "Where browsers reach this broker's API. `auto` is `listener.http`, with the host of " +
      '`advertised.grpc` in place of a wildcard.',
  },
  'http.allowed.origins': {
    schema: listSettingSchema(origin, ORIGIN_ERROR).default([]),
    text: 'The origins of load balancers in front of the HTTP API, and of other sites whose pages may call it.',
  },
  'http.idempotency.retention.ms': {
    schema: millisecondsSettingSchema(1000).default(3_600_000),
    text: 'How long a record id or an `Idempotency-Key` is remembered; at most `producer.id.expiration.ms`.',
  },
  'http.idempotency.max.bytes': {
    schema: integerRangeSettingSchema(KIB, GIB).default(256 * MIB),
    text:
      'The memory for record ids and keys in each of the three partitions of `__relevo_idempotency`. Above it, ' +
      'new keys are refused.',
  },
} satisfies SettingDefinitions;

type HttpConfig = SettingValues<typeof httpSettingDefinitions>;

export function httpApiAddressesToAdvertise(
  config: HttpConfig & GrpcListenerSettings & { readonly 'listener.http': string },
): readonly AdvertisedListener[] {
  const { 'advertised.http': told, 'listener.http': own } = config;
  if (!config['http.api'] || own === 'none') return [];
  const address =
    told === 'auto'
      ? autoAdvertisedAddress(config['advertised.grpc'], DEFAULT_LISTENER, own)
      : told;
  return [{ listener: HTTP_API_LISTENER_NAME, address }];
}
