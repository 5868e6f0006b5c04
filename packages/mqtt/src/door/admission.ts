/**
 * Handles an MQTT CONNECT: determines the client id, authenticates the client, and negotiates the
 * session's parameters. The functions throw to refuse the connection.
 */
import { Buffer } from 'node:buffer';
import { ApiError } from '@relevo/base/errors';
import type { Random } from '@relevo/base/ports';
import type { MqttConfig } from '@relevo/node/config/mqtt-config';
import { authenticationError } from '@relevo/services/security/authenticator';
import type { UnauthenticatedClient, Authenticator } from '@relevo/services/security/authenticator';
import type { AuthenticatedLogin } from '@relevo/services/security/revocable-auth-session-tracker';
import { validateMqttClientId } from '../services/connections.ts';
import type { MqttConnectRequest } from '../services/device.ts';
import type { ConnectPacket } from './decode.ts';
import { MqttRefusalError } from './reasons.ts';
import { MQTT_UNANSWERED_REQUESTS_MAX } from './request-budget.ts';
import { MQTT_TOPIC_ALIASES_MAX } from './topic-aliases.ts';
import type { MqttPacketProperties } from './wire.ts';

const JWT = /^ey[\w-]+\.[\w-]+\.[\w-]*$/;

export function resolveMqttClientId(
  { clientId, version, cleanStart }: ConnectPacket,
  random: Random,
): string {
  const problem = validateMqttClientId(clientId);
  if (problem !== undefined) throw new MqttRefusalError('clientIdInvalid', problem);
  if (clientId !== '') return clientId;
  if (version === '3.1')
    throw new MqttRefusalError('clientIdInvalid', 'MQTT 3.1 needs a client id');
  if (version === '3.1.1' && !cleanStart)
    throw new MqttRefusalError('clientIdInvalid', 'a persistent session needs a client id');
  return `auto-${Buffer.from(random.bytes(9)).toString('hex')}`;
}

/** Authenticates a CONNECT packet. A listener without SASL ignores user and password. */
export async function authenticateMqttConnect(
  logins: Authenticator,
  applicant: UnauthenticatedClient,
  { user = '', password, properties }: ConnectPacket,
): Promise<AuthenticatedLogin> {
  const refused = (why: string): ApiError =>
    logins.refused(applicant, 'PLAIN', authenticationError(why));
  if (properties.authenticationMethod !== undefined) {
    const { message } = refused(
      'enhanced authentication is not supported: send a password, or a token as the password',
    );
    throw new MqttRefusalError('badAuthenticationMethod', message);
  }
  if (password === undefined || applicant.security.login !== 'sasl')
    return logins.implicit(applicant);
  if (!logins.acceptsSecrets(applicant))
    throw refused(
      'passwords and tokens need TLS: turn it on, or set sasl.plaintext.secrets.allowed',
    );
  const secret = Buffer.from(password).toString();
  const mechanisms = logins.mechanisms(applicant);
  const isToken =
    mechanisms.includes('OAUTHBEARER') &&
    (JWT.test(secret) || mechanisms.every((name) => name === 'OAUTHBEARER'));
  try {
    return await (isToken
      ? logins.logInWithToken(applicant, secret)
      : logins.logInWithPassword(applicant, user, secret));
  } catch (error) {
    throw error instanceof ApiError && !error.retriable
      ? new MqttRefusalError('badUserOrPassword', error.message)
      : error;
  }
}

export const cappedSessionExpiry = (seconds: number, config: MqttConfig): number =>
  Math.min(seconds, Math.floor(config['mqtt.session.expiry.max.ms'] / 1000));

/** Negotiates a CONNECT. Returns the session's parameters (`request`), and the properties for CONNACK (`told`). */
export function negotiateMqttConnect(
  connect: ConnectPacket,
  clientId: string,
  config: MqttConfig,
): { readonly request: MqttConnectRequest; readonly told: MqttPacketProperties } {
  const { version, cleanStart, will } = connect;
  const unstated = version === '5' ? 0xffff : config['mqtt.inflight.max'];
  const { sessionExpirySeconds = 0, receiveMaximum = unstated } = connect.properties;
  const asked = version !== '5' && !cleanStart ? Infinity : sessionExpirySeconds;
  const expirySeconds = cappedSessionExpiry(asked, config);
  return {
    request: { version, cleanStart, expirySeconds, receiveMaximum, will },
    told: {
      assignedClientId: clientId === connect.clientId ? undefined : clientId,
      sessionExpirySeconds: expirySeconds === asked ? undefined : expirySeconds,
      receiveMaximum: MQTT_UNANSWERED_REQUESTS_MAX,
      topicAliasMaximum: MQTT_TOPIC_ALIASES_MAX,
      maximumPacketSize: config['mqtt.packet.max.bytes'],
    },
  };
}
