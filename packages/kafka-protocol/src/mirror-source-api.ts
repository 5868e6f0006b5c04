/**
 * A Relevo-specific Kafka API, with which a mirror queries its source cluster for data that the
 * standard APIs lack. It reuses SaslAuthenticate's format (opaque bytes and an error) to carry the
 * messages of `mirror_source.proto`. Its API key avoids Kafka's (below 100) and other vendors'
 * (from 10,000).
 */
import { SaslAuthenticateApi } from './gen/apis.ts';

export const MirrorSourceKafkaExtensionApi: typeof SaslAuthenticateApi = {
  ...SaslAuthenticateApi,
  key: 17_000,
};

/** Brokers announce the API only to this client id, so that no other client meets an unknown key. */
export const MIRROR_CLIENT_ID = 'relevo-mirror';
