/**
 * The folder `secure/` of `relevo start --secure`. Only the owner can read its keys and passwords.
 *
 *     ca.pem, ca.key                 the CA
 *     broker.pem, broker.key         for all brokers; a start renews them before they expire
 *     admin-password
 *     kcat.conf, client.properties   written at each start, because they have absolute paths
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SecurityOptions } from '@relevo/client';
import { createCertificate, type CertificateAndKey } from '@relevo/runtime/certificate-authority';
import type { ConnectionFlags } from '../printed-commands.ts';
import { readPemFile, readSecretFile } from '../security/secret-input.ts';
import { quoteForShell } from '@relevo/base/shell-words';
import { createOwnerOnlyFileIfAbsent } from './secret-file.ts';

const RENEWAL_MS = 30 * 86_400_000;
const PASSWORD = 'admin-password';

export const secureLocalBrokerSettings = (hasApi: boolean): Readonly<Record<string, string>> => ({
  'listener.security.protocol.map': hasApi ? 'default:SASL_SSL,http:SASL_SSL' : 'default:SASL_SSL',
  'ssl.certificate.location': 'secure/broker.pem',
  'ssl.key.location': 'secure/broker.key',
  'ssl.ca.location': 'secure/ca.pem',
  'sasl.admin.password.file': `secure/${PASSWORD}`,
});

export class LocalClusterSecurityFiles {
  readonly #folder: string;

  constructor(dataDirectory: string) {
    this.#folder = join(dataDirectory, 'secure');
  }

  /** Creates the admin password and TLS certificates if needed, and writes config files for Kafka clients. */
  async prepare(kafkaAddresses: readonly string[]): Promise<void> {
    mkdirSync(this.#folder, { recursive: true });
    createOwnerOnlyFileIfAbsent(this.#path(PASSWORD));
    const hasAuthority = this.#hasFreshCertificate('ca.pem');
    if (!hasAuthority)
      this.#writeCertificateAndKey(
        'ca',
        await createCertificate({ subject: 'CN=Relevo local CA' }),
      );
    if (!hasAuthority || !this.#hasFreshCertificate('broker.pem')) {
      const authority = {
        cert: this.#certificate('ca.pem'),
        key: readPemFile(this.#path('ca.key'), 'PRIVATE KEY'),
      };
      const hosts = ['localhost', '127.0.0.1', '::1'];
      this.#writeCertificateAndKey(
        'broker',
        await createCertificate({ subject: 'CN=broker', hosts }, authority),
      );
    }
    const [ca, password] = [this.#path('ca.pem'), this.#password()];
    const common = [
      `bootstrap.servers=${kafkaAddresses.join(',')}`,
      'security.protocol=SASL_SSL',
      'sasl.mechanism=SCRAM-SHA-256',
    ];
    this.#writeSecret('kcat.conf', [
      ...common,
      'sasl.username=admin',
      `sasl.password=${password}`,
      `ssl.ca.location=${ca}`,
    ]);
    this.#writeSecret(
      'client.properties',
      [
        ...common,
        `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password=${JSON.stringify(password)};`,
        'ssl.truststore.type=PEM',
        `ssl.truststore.location=${ca}`,
      ].map(forJava),
    );
  }

  adminLogin(): SecurityOptions {
    return {
      tls: { ca: this.#certificate('ca.pem') },
      sasl: { username: 'admin', password: this.#password() },
    };
  }

  /** Returns a shell `export` command that sets the variables with which the CLI logs in as the admin. */
  exportLine(): string {
    return `export RELEVO_CA=${quoteForShell(this.#path('ca.pem'))} RELEVO_USER=admin RELEVO_PASSWORD_FILE=${quoteForShell(this.#path(PASSWORD))}`;
  }

  /** The options with which a command logs in as the admin. */
  loginOptions(): ConnectionFlags {
    return { ca: this.#path('ca.pem'), user: 'admin', 'password-file': this.#path(PASSWORD) };
  }

  browserLine(): string {
    return `Log in as admin, with the password in ${this.#path(PASSWORD)}. A browser warns unless it trusts ${this.#path('ca.pem')}.`;
  }

  /** Returns lines to print that show how the SDK, kcat and Kafka's tools log in to this cluster. */
  instructions(bootstrap: string): string[] {
    const read = (name: string): string =>
      `readFileSync(${JSON.stringify(this.#path(name))}, "utf8")`;
    return [
      'Clients need TLS and a login. The SDK:',
      '  await Relevo.connect({',
      `    bootstrap: "${bootstrap}",`,
      `    tls: { ca: ${read('ca.pem')} },`,
      `    sasl: { username: "admin", password: ${read(PASSWORD)}.trim() },`,
      '  });',
      `kcat:          -F ${quoteForShell(this.#path('kcat.conf'))}`,
      `Kafka's tools: --command-config ${quoteForShell(this.#path('client.properties'))}`,
      '',
    ];
  }

  #path(name: string): string {
    return join(this.#folder, name);
  }

  #password(): string {
    return readSecretFile(this.#path(PASSWORD), 'password');
  }

  #certificate(name: string): string {
    return readPemFile(this.#path(name), 'CERTIFICATE');
  }

  #hasFreshCertificate(name: string): boolean {
    return (
      existsSync(this.#path(name)) &&
      Date.parse(new X509Certificate(this.#certificate(name)).validTo) > Date.now() + RENEWAL_MS
    );
  }

  #writeCertificateAndKey(name: string, { cert, key }: CertificateAndKey): void {
    this.#writeSecret(`${name}.key`, [key.trim()]);
    writeFileSync(this.#path(`${name}.pem`), cert);
  }

  #writeSecret(name: string, lines: readonly string[]): void {
    writeFileSync(this.#path(name), `${lines.join('\n')}\n`, { mode: 0o600 });
  }
}

/** Escapes backslashes and non-ASCII characters for a Java properties file, which is read as Latin-1. */
const forJava = (line: string): string =>
  line
    .replaceAll('\\', '\\\\')
    .replaceAll(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
