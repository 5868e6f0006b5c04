/**
 * In Kafka the name of a listener chooses its security protocol. Here it is only a name: no listener
 * has TLS or SASL. One that is called `SASL_SSL` starts all the same, so its owner must be told.
 */
import { CLIENT_PROTOCOLS } from './client-protocols.ts';
import type { NodeConfig } from './node-config.ts';

const PROMISES_SECURITY = /ssl|tls|sasl|scram|https|grpcs|(?<![a-z])secure/i;

/** The listeners whose names promise security, each as `listener.kafka SSL://host:port`. */
export const insecureListeners = (config: NodeConfig): string[] =>
  ['listener.grpc' as const, ...CLIENT_PROTOCOLS.map(({ listenerKey }) => listenerKey)].flatMap(
    (key) =>
      config[key]
        .filter(({ listener }) => PROMISES_SECURITY.test(listener))
        .map(({ listener, address }) => `${key} ${listener}://${address}`),
  );
