/** A login in the terms of each client. Programs get it as JSON in the variable LOGIN. */
import type { SaslOptions } from '@relevo/client';
import { CONFLUENT_KAFKA, JAVA, KCAT } from './clients.ts';
import type { Client } from './clients.ts';
import type { Command } from './install.ts';

export const MECHANISMS = [
  'SCRAM-SHA-256',
  'SCRAM-SHA-512',
  'PLAIN',
  'OAUTHBEARER',
  'certificate',
] as const;

export interface Login {
  readonly mechanism: (typeof MECHANISMS)[number];
  readonly username: string;
  readonly password: string;
  /** PEM. */
  readonly ca: string;
  readonly cert?: string;
  readonly key?: string;
  /** Java and librdkafka get their tokens from the identity provider. The others are given one. */
  readonly tokenUrl?: string;
  readonly token?: string;
  /** Only KafkaJS. Default: the same for all programs. */
  readonly clientId?: string;
  /** Only sarama: SaslHandshake in version 0. */
  readonly hasOldHandshake?: boolean;
}

type Settings = Readonly<Record<string, string | undefined>>;

export function withLogin(client: Client, command: Command, login: Login): Command {
  const isLibrdkafka = client === CONFLUENT_KAFKA || client === KCAT;
  const settings =
    client === JAVA ? javaSettings(login) : isLibrdkafka ? librdkafkaSettings(login) : login;
  const allowedUrl = `JAVA_TOOL_OPTIONS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${login.tokenUrl}`;
  // Java reads its variables in the encoding of the locale.
  return ['env', 'LC_ALL=C.UTF-8', `LOGIN=${JSON.stringify(settings)}`, allowedUrl, ...command];
}

export function javaSettings({ mechanism, username, password, ...login }: Login): Settings {
  const trust = { 'ssl.truststore.type': 'PEM', 'ssl.truststore.certificates': login.ca };
  if (mechanism === 'certificate') {
    return {
      ...trust,
      'security.protocol': 'SSL',
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.certificate.chain': login.cert,
      'ssl.keystore.key': login.key,
    };
  }
  const sasl = { ...trust, 'security.protocol': 'SASL_SSL', 'sasl.mechanism': mechanism };
  const classes = 'org.apache.kafka.common.security';
  if (mechanism !== 'OAUTHBEARER') {
    const module = mechanism === 'PLAIN' ? 'plain.PlainLoginModule' : 'scram.ScramLoginModule';
    return {
      ...sasl,
      'sasl.jaas.config': `${classes}.${module} required username="${username}" password="${password}";`,
    };
  }
  return {
    ...sasl,
    'sasl.jaas.config': `${classes}.oauthbearer.OAuthBearerLoginModule required;`,
    'sasl.login.callback.handler.class': `${classes}.oauthbearer.OAuthBearerLoginCallbackHandler`,
    'sasl.login.refresh.window.factor': '0.5',
    'sasl.oauthbearer.token.endpoint.url': login.tokenUrl,
    'sasl.oauthbearer.client.credentials.client.id': username,
    'sasl.oauthbearer.client.credentials.client.secret': password,
  };
}

function librdkafkaSettings({ mechanism, username, password, ...login }: Login): Settings {
  const tls = {
    'ssl.ca.pem': login.ca,
    'ssl.certificate.pem': login.cert,
    'ssl.key.pem': login.key,
  };
  if (mechanism === 'certificate') return { ...tls, 'security.protocol': 'SSL' };
  const sasl = { ...tls, 'security.protocol': 'SASL_SSL', 'sasl.mechanism': mechanism };
  if (mechanism !== 'OAUTHBEARER')
    return { ...sasl, 'sasl.username': username, 'sasl.password': password };
  return {
    ...sasl,
    'sasl.oauthbearer.method': 'oidc',
    'sasl.oauthbearer.token.endpoint.url': login.tokenUrl,
    'sasl.oauthbearer.client.id': username,
    'sasl.oauthbearer.client.secret': password,
  };
}

export const sdkSasl = ({
  mechanism,
  username,
  password,
  token = '',
}: Login): SaslOptions | undefined =>
  (
    {
      'SCRAM-SHA-256': { mechanism: 'scram-sha-256', username, password },
      'SCRAM-SHA-512': { mechanism: 'scram-sha-512', username, password },
      PLAIN: { mechanism: 'plain', username, password },
      OAUTHBEARER: {
        mechanism: 'oauthbearer',
        oauthBearerProvider: () => Promise.resolve({ value: token }),
      },
      certificate: undefined,
    } as const
  )[mechanism];

/** The header `authorization` of gRPC. Empty: none is needed. */
export function headerOf({ mechanism, username, password, token }: Login): string {
  if (mechanism === 'OAUTHBEARER') return `Bearer ${token}`;
  return mechanism === 'PLAIN'
    ? `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`
    : '';
}
