/**
 * An API of Relevo's own, with which a mirror asks its source for what Kafka's protocol lacks. It
 * borrows the layout of SaslAuthenticate, which is bytes and an error. The bytes are the messages
 * of `mirror_source.proto`. Kafka's own keys are below 100, and other vendors' begin at 10,000.
 */
import { SaslAuthenticateApi } from './gen/apis.ts';

export const MirrorSourceApi: typeof SaslAuthenticateApi = { ...SaslAuthenticateApi, key: 17_000 };

/** Brokers announce the API only to this client id, so that no other client meets an unknown key. */
export const MIRROR_CLIENT_ID = 'relevo-mirror';
