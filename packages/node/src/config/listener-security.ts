/**
 * Finds the security protocol of each listener. As in Kafka, that is its entry in
 * `listener.security.protocol.map`, or else its name. While no security setting is configured,
 * all listeners are plaintext, and exposure-rules.ts refuses a name such as `SASL_SSL`.
 */
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';
import { CLIENT_PROTOCOLS } from './client-protocols.ts';
import type { ProtocolsConfig } from './client-protocols.ts';
import { DEFAULT_LISTENER } from './listener-addresses.ts';
import type { GrpcListenerSettings } from './listener-addresses.ts';
import type { AclMode, SaslMechanismName, SecurityConfig } from './security-config.ts';

export interface ListenerSecurity {
  readonly hasTls: boolean;
  readonly login: 'none' | 'sasl' | 'certificate';
  /** Whether clients that do not log in are accepted as anonymous, instead of being refused. */
  readonly isLoginOptional: boolean;
}

/** The settings that the security of listeners depends on. `NodeConfig` documents each. */
export interface ListenerSecuritySettings
  extends SecurityConfig, ProtocolsConfig, GrpcListenerSettings {
  readonly 'listener.any': string;
  readonly 'cluster.listener.names': readonly string[];
  readonly 'cluster.auth.required': boolean | 'auto';
}

const HTTP_LISTENER = 'http';
const PROTOCOL = /^(SASL_)?(PLAINTEXT|SSL)$/;

export function listenerSecurityOf(config: SecurityConfig, listener: string): ListenerSecurity {
  const protocol = securityProtocolOf(config, listener) ?? 'PLAINTEXT';
  const clientAuth = protocol === 'SSL' ? config['ssl.client.auth'] : 'none';
  const hasSasl = protocol.startsWith('SASL_');
  return {
    hasTls: protocol.endsWith('SSL'),
    login: hasSasl ? 'sasl' : clientAuth === 'none' ? 'none' : 'certificate',
    isLoginOptional:
      config['security.transition'] !== 'none' || !(hasSasl || clientAuth === 'required'),
  };
}

export const httpListenerName = (config: ListenerSecuritySettings): string =>
  config['listener.any'] === 'none' ? HTTP_LISTENER : DEFAULT_LISTENER;

/** Returns the listeners of gRPC and of the other client protocols. */
export const clientListeners = (
  config: ListenerSecuritySettings,
): (AdvertisedListener & ListenerSecurity)[] =>
  ['listener.grpc' as const, ...CLIENT_PROTOCOLS.map(({ listenerKey }) => listenerKey)].flatMap(
    (key) => config[key].map((one) => ({ ...one, ...listenerSecurityOf(config, one.listener) })),
  );

export const hasAuthentication = (config: ListenerSecuritySettings): boolean =>
  clientListeners(config).some(({ login }) => login !== 'none');

/**
 * Returns the security settings of the HTTP API. The API requires authentication if any client
 * listener does, so that clients cannot use it to bypass authentication. `/metrics` on the same
 * port may still be open.
 */
export function httpApiSecurity(config: ListenerSecuritySettings): ListenerSecurity {
  const own = listenerSecurityOf(config, httpListenerName(config));
  if (own.login !== 'none' || !hasAuthentication(config)) return own;
  return { ...own, login: 'sasl', isLoginOptional: config['security.transition'] !== 'none' };
}

export function aclModeOf(config: ListenerSecuritySettings): AclMode {
  const withLogins = config['security.transition'] === 'none' ? 'enforce' : 'learn';
  return config['acl.mode'] ?? (hasAuthentication(config) ? withLogins : 'off');
}

export function saslMechanismsOf(config: SecurityConfig): readonly SaslMechanismName[] {
  const tokens =
    config['sasl.oauthbearer.jwks.endpoint.url'] === '' ? [] : ['OAUTHBEARER' as const];
  return config['sasl.enabled.mechanisms'] ?? [...SCRAM_MECHANISMS, 'PLAIN', ...tokens];
}

/**
 * Returns the listener's security protocol, such as SASL_SSL. Undefined if the listener needs an
 * entry in `listener.security.protocol.map`, and has none.
 */
export function securityProtocolOf(config: SecurityConfig, listener: string): string | undefined {
  const map = config['listener.security.protocol.map'].map((entry) =>
    entry.toUpperCase().split(/ *: */),
  );
  const isConfigured =
    map.length > 0 ||
    config['sasl.enabled.mechanisms'] !== undefined ||
    config['ssl.certificate.location'] +
      config['sasl.admin.password.file'] +
      config['sasl.oauthbearer.jwks.endpoint.url'] !==
      '';
  if (!isConfigured) return 'PLAINTEXT';
  const name = listener.toUpperCase();
  return map.find(([mapped]) => mapped === name)?.[1] ?? PROTOCOL.exec(name)?.[0];
}

/**
 * Returns a message for each combination of security settings that cannot work, or that would
 * protect less than it seems to.
 */
export function securityConfigErrors(config: ListenerSecuritySettings): string[] {
  const unmapped = new Set(
    clientListeners(config)
      .map(({ listener }) => listener)
      .filter((name) => securityProtocolOf(config, name) === undefined),
  );
  if (unmapped.size > 0) {
    return [...unmapped].map(
      (name) =>
        `the listener "${name}" has no security protocol: add ${name}:SASL_SSL (or SSL, SASL_PLAINTEXT, PLAINTEXT) to listener.security.protocol.map`,
    );
  }
  return [...tlsRules(config), ...loginRules(config)].flatMap(([isBroken, message]) =>
    isBroken ? [message] : [],
  );
}

type Rules = readonly (readonly [isBroken: boolean, message: string])[];

function tlsRules(config: ListenerSecuritySettings): Rules {
  const all = [...clientListeners(config), listenerSecurityOf(config, httpListenerName(config))];
  const ofNodes = new Set(
    config['cluster.listener.names'].map((name) => listenerSecurityOf(config, name).hasTls),
  );
  const hasSubjects = config['cluster.node.subjects'] !== '';
  const hasCertificateLogins = all.some(({ login }) => login === 'certificate');
  return [
    [
      all.some(({ hasTls }) => hasTls) && config['ssl.certificate.location'] === '',
      'a listener has TLS, but ssl.certificate.location is not set: set it and ssl.key.location to PEM files',
    ],
    [
      config['ssl.client.auth'] !== 'none' && !hasCertificateLogins,
      'ssl.client.auth is for listeners with the protocol SSL, and there is none: change listener.security.protocol.map, or remove it',
    ],
    [
      (hasSubjects || hasCertificateLogins) && config['ssl.ca.location'] === '',
      'callers are known by their certificates, but ssl.ca.location is not set: set it to a PEM file with the CAs that sign them',
    ],
    [
      config['ssl.key.password'] !== '' && config['ssl.key.password.file'] !== '',
      'ssl.key.password and ssl.key.password.file are both set: remove one',
    ],
    [
      ofNodes.size > 1,
      'only some listeners in cluster.listener.names have TLS: give it to all or none of them',
    ],
    [
      hasSubjects && (ofNodes.has(false) || config['security.transition'] !== 'none'),
      'cluster.node.subjects needs TLS on all of cluster.listener.names, and no security.transition: until then, use cluster.secret.file',
    ],
  ];
}

function loginRules(config: ListenerSecuritySettings): Rules {
  const secret = config['cluster.auth.required'];
  const knowsNodes =
    secret === true ||
    (secret === 'auto' && config['security.transition'] !== 'none') ||
    config['cluster.node.subjects'] !== '';
  const hasAdmin =
    config['sasl.admin.password.file'] !== '' &&
    clientListeners(config).some(({ login }) => login === 'sasl') &&
    saslMechanismsOf(config).some((mechanism) => mechanism !== 'OAUTHBEARER');
  const ofTokens = [
    'sasl.oauthbearer.jwks.endpoint.url',
    'sasl.oauthbearer.expected.issuer',
    'sasl.oauthbearer.expected.audience',
  ] as const;
  return [
    [
      hasAuthentication(config) && !knowsNodes,
      'logins need nodes that authenticate each other: set cluster.secret.file (`relevo secret create FILE` creates one) and remove cluster.auth.required, or set cluster.node.subjects',
    ],
    [
      aclModeOf(config) === 'enforce' && !hasAdmin && config['super.users'] === '',
      'with acl.mode enforce, nobody could grant rights without sasl.admin.password.file and a SASL listener, or super.users',
    ],
    [
      hasAuthentication(config) &&
        listenerSecurityOf(config, DEFAULT_LISTENER).login === 'none' &&
        config['listener.mqtt'].some(({ listener }) => listener === DEFAULT_LISTENER),
      'listener.mqtt would need no login, although other listeners do: write SASL_SSL://HOST:PORT, or PLAINTEXT://HOST:PORT for anonymous devices',
    ],
    [
      config['sasl.oauthbearer.jwks.endpoint.ca.location'] !== '' &&
        !config['sasl.oauthbearer.jwks.endpoint.url'].startsWith('https:'),
      'sasl.oauthbearer.jwks.endpoint.ca.location needs an https URL in sasl.oauthbearer.jwks.endpoint.url',
    ],
    ...ofTokens.map(
      (key) =>
        [
          saslMechanismsOf(config).includes('OAUTHBEARER') && config[key].length === 0,
          `OAUTHBEARER needs ${key}: set it`,
        ] as const,
    ),
  ];
}
