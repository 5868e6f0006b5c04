import { secureFiles } from '../../lib/secure-files.ts';

/** Settings for brokers that have a certificate to report on, and still serve clients without TLS. */
export const withCertificate = async (): Promise<Record<string, string>> => ({
  ...(await secureFiles()).settings,
  'listener.security.protocol.map': 'default:PLAINTEXT',
});
