/**
 * Refuses settings that leave a node open although the operator has not said so: a listener whose
 * name promises protection that it lacks, and internal services that other machines can call.
 */
import { CLIENT_PROTOCOLS } from './client-protocols.ts';
import { DEFAULT_LISTENER, isLoopbackAddress, namedAddressesSchema } from './listener-addresses.ts';
import { listenerSecurityOf } from './listener-security.ts';
import type { ListenerSecurity, ListenerSecuritySettings } from './listener-security.ts';

type Settings = ListenerSecuritySettings & { readonly 'cluster.secret.file': string };

/** The settings as the operator wrote them, without defaults. */
type Given = Readonly<Record<string, unknown>>;

/** The words of a listener's name that promise something, and that take it back, as in `no-tls`. */
const TLS = /\b(ssl|tls)|(ssl|tls)\b|\b(https|grpcs|mqtts|wss|encrypted)\b/;
const LOGIN = /\b(sasl|oauth)|sasl\b|\b(scram|m-?tls|auth|authenticated|login)\b/;
const EITHER = /\bsecured?\b/;
const NEGATED = /\b(no|non|without)-?(ssl|m?-?tls|sasl|o?auth|scram|login|secure|encrypted)/g;

export const exposureErrors = (config: Settings, given: Given): string[] => [
  ...misleadingNames(config, given),
  ...openInternalServices(config, given),
];

function misleadingNames(config: Settings, given: Given): string[] {
  const keys = ['listener.grpc', ...CLIENT_PROTOCOLS.map(({ listenerKey }) => listenerKey)];
  return keys.flatMap((key) =>
    (namedAddressesSchema.safeParse(given[key]).data ?? []).flatMap(({ listener }) => {
      const serving = config['listener.any'] === 'none' ? listener : DEFAULT_LISTENER;
      const missing = brokenPromises(listener, listenerSecurityOf(config, serving));
      if (missing.length === 0) return [];
      return (
        `${key}: the name "${listener}" promises ${missing.join(' and ')}, which the listener lacks: ` +
        `put ${serving}:SASL_SSL into listener.security.protocol.map, and set ssl.certificate.location ` +
        'and sasl.admin.password.file (docs/operating/security.md); or choose another name'
      );
    }),
  );
}

function brokenPromises(name: string, { hasTls, login }: ListenerSecurity): string[] {
  const words = name
    .replaceAll(/[\d_]+|(?<=[a-z])(?=[A-Z])/g, '-')
    .toLowerCase()
    .replaceAll(NEGATED, '');
  const hasLogin = login !== 'none';
  const promisesTls = TLS.test(words) || (EITHER.test(words) && !hasLogin);
  return [
    ...(promisesTls && !hasTls ? ['TLS'] : []),
    ...(LOGIN.test(words) && !hasLogin ? ['a login'] : []),
  ];
}

function openInternalServices(config: Settings, given: Given): string[] {
  const isProtected = config['cluster.secret.file'] + config['cluster.node.subjects'] !== '';
  // Without a secret, `false` is the only valid value of cluster.auth.required.
  if (isProtected || given['cluster.auth.required'] !== undefined) return [];
  return config['listener.grpc']
    .filter(({ listener }) => config['cluster.listener.names'].includes(listener))
    .filter(({ address }) => !isLoopbackAddress(address))
    .map(
      ({ address }) =>
        `anybody who reaches ${address} could destroy the cluster: give all nodes the same ` +
        'cluster.secret.file (`relevo secret create FILE` creates one). While other nodes still run ' +
        'without it, also set cluster.auth.required=auto. To stay open, set cluster.auth.required=false',
    );
}
