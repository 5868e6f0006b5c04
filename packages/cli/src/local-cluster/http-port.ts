/** Finds the HTTP addresses of a local cluster's brokers, from their config files and the environment. */
import { httpListenerName, listenerSecurityOf } from '@relevo/node/config/listener-security';
import type { ProcessHost } from '../context.ts';
import { readBrokerConfigIfValid, type LocalBroker, type LocalCluster } from './layout.ts';

export function httpUrlOf({ configFile, http }: LocalBroker, env: ProcessHost['env']): string {
  const config = readBrokerConfigIfValid(configFile, env);
  const hasTls =
    config !== undefined && listenerSecurityOf(config, httpListenerName(config)).hasTls;
  return `${hasTls ? 'https' : 'http'}://${http}`;
}

/** Returns lines to print with the web console's URL or, if the console is off, how to enable it. */
export function webConsoleUrlLines(
  { brokers, secure }: LocalCluster,
  env: ProcessHost['env'],
): string[] {
  const serving = brokers.find(
    ({ configFile }) => readBrokerConfigIfValid(configFile, env)?.['http.api'],
  );
  if (serving === undefined) {
    const tls = secure ? ' and ",http:SASL_SSL" to its listener.security.protocol.map' : '';
    return [
      `The console and the HTTP API are off: to change that, add "http.api: true" to each broker-*.yaml${tls}, and start again.`,
    ];
  }
  const url = httpUrlOf(serving, env).replace('127.0.0.1', 'localhost');
  return [`Console and HTTP API: ${url}/`, ...(secure ? [`  ${secure.browserLine()}`] : [])];
}
