/** What `--tls` gives each system, so that the load, the replication and the controllers all use TLS with the same certificate. */
import { readFileSync } from 'node:fs';
import { secureFiles } from '../../lib/secure-files.ts';

export interface Tls {
  /** Settings for Relevo's brokers. */
  readonly relevo: Readonly<Record<string, string>>;
  /** Lines for the configuration of Kafka's brokers. */
  readonly kafka: readonly string[];
  /** Options for the JVM of the load. */
  readonly java: readonly string[];
}

export async function createTls(): Promise<Tls> {
  const { settings, write } = await secureFiles();
  const {
    'ssl.key.location': key,
    'ssl.certificate.location': certificate,
    'ssl.ca.location': ca,
  } = settings;
  const keys = [key, certificate].map((file) => readFileSync(file, 'utf8')).join('\n');
  return {
    relevo: {
      'listener.security.protocol.map': 'default:SSL',
      'ssl.key.location': key,
      'ssl.certificate.location': certificate,
      'ssl.ca.location': ca,
    },
    kafka: [
      'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,SSL:SSL',
      'inter.broker.listener.name=SSL',
      'ssl.keystore.type=PEM',
      `ssl.keystore.location=${write('keys.pem', keys)}`,
      'ssl.truststore.type=PEM',
      `ssl.truststore.location=${ca}`,
    ],
    java: [`-Dca=${ca}`],
  };
}
