/** Parses the listener addresses in settings, such as `inside://10.0.0.1:9093`. */
import { parseHostPort } from '@relevo/base/host-port';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { z } from 'zod';
import { listSettingSchema } from './setting-types.ts';

/** The name that a listener gets if its setting gives it none. */
export const DEFAULT_LISTENER = 'default';
const NAMED = /^(?:([A-Za-z0-9_-]{1,64}):\/\/)?(.+)$/;

const ADDRESSES_ERROR =
  'must be host:port, for example 127.0.0.1:9093, or a list of name://host:port';

/**
 * The schema of a listener setting: `host:port`, or several `name://host:port`, separated by commas
 * or as a list.
 */
export const namedAddressesSchema: z.ZodType<AdvertisedListener[]> = listSettingSchema(
  z.string().refine((address) => parseHostPort(NAMED.exec(address)?.[2] ?? '') !== undefined, {
    error: ADDRESSES_ERROR,
  }),
  ADDRESSES_ERROR,
).transform((addresses) =>
  addresses.map((named): AdvertisedListener => {
    const [, listener = DEFAULT_LISTENER, address] = NAMED.exec(named) ?? [];
    return { listener, address: String(address) };
  }),
);

/**
 * Whether the host is 0.0.0.0 or [::], which a node can listen on, but clients cannot connect to.
 */
export const isWildcardHost = (address: string): boolean => /^(0\.0\.0\.0|\[::\]):/.test(address);

/** Whether only this machine can reach the address. Names other than `localhost` may lead anywhere. */
export const isLoopbackAddress = (address: string): boolean =>
  /^(127(\.\d+){3}|localhost|\[::1\]):\d+$/i.test(address);

/** The gRPC settings from which other protocols derive their advertised addresses. */
export type GrpcListenerSettings = Readonly<
  Record<'advertised.grpc' | 'listener.grpc', readonly AdvertisedListener[]>
>;
