/** The settings of TLS, logins and rights. They have Kafka's names if Kafka has them. */
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import { z } from 'zod';
import { principalRules } from './principal-rules.ts';
import { boolean, integer, list, milliseconds, oneOf, text } from './setting-types.ts';
import type { Fields } from './setting-types.ts';

export type Mechanism = (typeof SCRAM_MECHANISMS)[number] | 'PLAIN' | 'OAUTHBEARER';
export type AclMode = 'off' | 'learn' | 'enforce';

const file = z.string({ error: 'must be the path of a file' }).default('');

const MAP_ERROR =
  'must be NAME:PROTOCOL for each listener, with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, for example default:SASL_SSL';
const mapped = z.string().regex(/^[\w-]+ *: *(SASL_)?(PLAINTEXT|SSL)$/i, MAP_ERROR);
const MECHANISM_ERROR =
  'must be some of SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER, separated by commas';
const mechanism = z
  .string()
  .toUpperCase()
  .pipe(z.enum([...SCRAM_MECHANISMS, 'PLAIN', 'OAUTHBEARER'], MECHANISM_ERROR));
const VERSION_ERROR =
  'must be TLSv1.2, TLSv1.3, or both with a comma between them; older versions are not supported';
const SUITE_ERROR = 'must be names of cipher suites, separated by commas';
const RANGE_ERROR = 'must be IP addresses or ranges, for example 192.0.2.7,198.51.100.0/24';
const range = z.union([z.ipv4(), z.ipv6(), z.cidrv4(), z.cidrv6()], { error: RANGE_ERROR });
const HOST_ERROR = 'must be host names, for example *.shop.abc123.c2.kafka.eu-west-1.amazonaws.com';
const host = z
  .string()
  .toLowerCase()
  .regex(/^(\*\.)?[\w.-]+$/, HOST_ERROR);

/**
 * The schema of a list of names. Semicolons separate them, because the subjects of certificates
 * contain commas.
 */
const withSemicolons = z
  .union([z.string(), z.array(z.string())], { error: 'must be names, separated by semicolons' })
  .transform((given) => (Array.isArray(given) ? given.join(';') : given));

export const namesIn = (setting: string): string[] =>
  setting
    .split(/(?<!\\);/)
    .map((name) => name.trim())
    .filter((name) => name !== '');

export const securityFields: Fields<SecurityConfig> = {
  'listener.security.protocol.map': list(mapped, MAP_ERROR).default([]),
  'security.transition': oneOf('none', 'accept', 'prefer').default('none'),
  'security.stale.metadata.max.ms': milliseconds(1000).default(30_000),
  'ssl.certificate.location': file,
  'ssl.key.location': file,
  'ssl.key.password': text().default(''),
  'ssl.key.password.file': file,
  'ssl.ca.location': file,
  'ssl.enabled.protocols': list(
    z.enum(['TLSv1.2', 'TLSv1.3'], VERSION_ERROR),
    VERSION_ERROR,
  ).default([]),
  'ssl.cipher.suites': list(z.string().min(1, SUITE_ERROR), SUITE_ERROR)
    // OpenSSL and librdkafka separate cipher suites by colons, so accept that too.
    .transform((names) => names.flatMap((name) => name.split(':')))
    .default([]),
  'ssl.client.auth': oneOf('none', 'requested', 'required').default('none'),
  'ssl.principal.mapping.rules': text()
    .refine(
      (rules) => principalRules(rules) !== undefined,
      'must be rules such as RULE:^CN=([^,]*).*$/$1/L or DEFAULT, separated by commas',
    )
    .default('DEFAULT'),
  'cluster.node.subjects': withSemicolons.default(''),
  'sasl.enabled.mechanisms': list(mechanism, MECHANISM_ERROR).optional(),
  'sasl.admin.password.file': file,
  'sasl.plaintext.secrets.allowed': boolean.default(false),
  'sasl.oauthbearer.jwks.endpoint.url': text()
    .refine(
      (url) => /^(https?|file):/.test(url) && URL.canParse(url) && new URL(url).username === '',
      'must be an https, http or file URL without a user',
    )
    .default(''),
  'sasl.oauthbearer.jwks.endpoint.ca.location': file,
  'sasl.oauthbearer.jwks.endpoint.refresh.ms': milliseconds(1000).default(300_000),
  'sasl.oauthbearer.expected.issuer': text().default(''),
  'sasl.oauthbearer.expected.audience': list(
    z.string().min(1, 'must not be empty'),
    'must be names, separated by commas',
  ).default([]),
  'sasl.oauthbearer.audience.claim.name': text().default('aud'),
  'sasl.oauthbearer.sub.claim.name': text().default('sub'),
  'sasl.oauthbearer.roles.claim.name': text().default(''),
  'connections.max.reauth.ms': milliseconds(0).default(0),
  'connection.failed.authentication.delay.ms': integer(0, 10_000).default(100),
  'acl.mode': oneOf('off', 'learn', 'enforce').optional(),
  'super.users': withSemicolons
    .refine(
      (users) =>
        namesIn(users).every(
          (user) => /^(User|Role):./.test(user) && !/, *(User|Role):/.test(user),
        ),
      'must be User:NAME or Role:NAME, separated by semicolons',
    )
    .default(''),
  'allow.everyone.if.no.acl.found': boolean.default(false),
  'proxy.trusted.addresses': list(range, RANGE_ERROR).default([]),
  'mirror.aws.identity.hosts': list(host, HOST_ERROR).default([]),
};

/** The settings that are paths of files. */
export const SECURITY_FILES = [
  'ssl.certificate.location',
  'ssl.key.location',
  'ssl.ca.location',
  'sasl.admin.password.file',
  'ssl.key.password.file',
  'sasl.oauthbearer.jwks.endpoint.ca.location',
] as const;

/** Descriptions and messages show `HIDDEN` in place of the values of these settings. */
export const SECRET_SETTINGS: ReadonlySet<string> = new Set(['ssl.key.password']);
export const HIDDEN = '[hidden]';

export interface SecurityConfig {
  /**
   * `NAME:PROTOCOL` for the listeners of gRPC, Kafka and MQTT, with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. A listener without a
   * name is `default`, and `listener.http` is `http`. One that is named after a protocol needs no entry. Default: none.
   */
  readonly 'listener.security.protocol.map': readonly string[];
  /**
   * For the rolling restarts that secure a running cluster. With `accept` and `prefer`, listeners also serve clients without
   * TLS or a login. With `accept`, this node still connects to other nodes without TLS. Default: none.
   */
  readonly 'security.transition': 'none' | 'accept' | 'prefer';
  /**
   * A node that cannot confirm its metadata with the controllers for this long may have missed a revocation. It then serves only the admin of
   * `sasl.admin.password.file`. Default: 30,000.
   */
  readonly 'security.stale.metadata.max.ms': number;
  /** A PEM file with the node's certificate, followed by those of intermediate CAs. It is read again when it changes. Default: none. */
  readonly 'ssl.certificate.location': string;
  /** A PEM file with the node's private key. Default: the file of the certificate. */
  readonly 'ssl.key.location': string;
  /**
   * The password of the node's private key, if the key is encrypted. It is never shown. Default:
   * none.
   */
  readonly 'ssl.key.password': string;
  /**
   * A file with the password of the node's private key, in place of `ssl.key.password`. It is read
   * at the start. Default: none.
   */
  readonly 'ssl.key.password.file': string;
  /** The versions of TLS for listeners and between nodes: TLSv1.2, TLSv1.3 or both. Default: both. */
  readonly 'ssl.enabled.protocols': readonly ('TLSv1.2' | 'TLSv1.3')[];
  /**
   * The cipher suites, with Java's or OpenSSL's names. A version of TLS is off if the list has no
   * suite for it. Default: those of Node.js.
   */
  readonly 'ssl.cipher.suites': readonly string[];
  /** A PEM file with the CAs that sign the certificates of nodes and clients. Default: the public CAs that Node.js trusts. */
  readonly 'ssl.ca.location': string;
  /** Whether clients of SSL listeners log in with a certificate. With `requested`, those without one are anonymous. Default: none. */
  readonly 'ssl.client.auth': 'none' | 'requested' | 'required';
  /** Kafka's rules that make the name of a user from the subject of its certificate. DEFAULT is the whole subject. Default: DEFAULT. */
  readonly 'ssl.principal.mapping.rules': string;
  /**
   * The subjects of the nodes' certificates, separated by semicolons. Only callers with one of them may use the internal
   * services. Default: none.
   */
  readonly 'cluster.node.subjects': string;
  /** How clients of SASL listeners may log in. Default: SCRAM-SHA-256, SCRAM-SHA-512, PLAIN, and OAUTHBEARER if it is configured. */
  readonly 'sasl.enabled.mechanisms'?: readonly Mechanism[] | undefined;
  /** A file with the password of the user `admin`, who may do everything. Only its owner may write it, and only its group may also read it. Default: none. */
  readonly 'sasl.admin.password.file': string;
  /** Whether passwords and tokens are accepted on connections without TLS. SCRAM sends neither. Default: false. */
  readonly 'sasl.plaintext.secrets.allowed': boolean;
  /** Where the identity provider publishes the keys that sign its tokens. Default: none. */
  readonly 'sasl.oauthbearer.jwks.endpoint.url': string;
  /**
   * A PEM file with the CAs that are trusted for `sasl.oauthbearer.jwks.endpoint.url`, and for
   * nothing else. Default: the public CAs that Node.js trusts.
   */
  readonly 'sasl.oauthbearer.jwks.endpoint.ca.location': string;
  /**
   * How often the identity provider's signing keys are loaded again. A token with an unknown key
   * loads them at once. Default: 300,000.
   */
  readonly 'sasl.oauthbearer.jwks.endpoint.refresh.ms': number;
  /** The claim `iss` that tokens must have. Required for OAUTHBEARER. Default: none. */
  readonly 'sasl.oauthbearer.expected.issuer': string;
  /** The audience of a token must have one of these. Required for OAUTHBEARER. Default: none. */
  readonly 'sasl.oauthbearer.expected.audience': readonly string[];
  /** The claim with the audience. Amazon Cognito's access tokens need `client_id`. Default: aud. */
  readonly 'sasl.oauthbearer.audience.claim.name': string;
  /** The claim with the name of the user. Default: sub. */
  readonly 'sasl.oauthbearer.sub.claim.name': string;
  /** The claim with the roles of the user, for example `groups` or `realm_access.roles`. Default: none. */
  readonly 'sasl.oauthbearer.roles.claim.name': string;
  /** Kafka's clients must log in again after this time. 0: only when their token expires. Default: 0. */
  readonly 'connections.max.reauth.ms': number;
  /** A failed login is answered after this time, and so is the next one of that user from that address. Default: 100. */
  readonly 'connection.failed.authentication.delay.ms': number;
  /**
   * `enforce`: clients need rights. `learn`: everything is allowed, and the audit log records what would be denied. Default:
   * `off` without logins, `learn` during a `security.transition`, otherwise `enforce`.
   */
  readonly 'acl.mode'?: AclMode | undefined;
  /** Who may do everything: `User:NAME` or `Role:NAME`, separated by semicolons. Default: none. */
  readonly 'super.users': string;
  /** Whether everybody may use a resource that no rule names. That includes the cluster itself. Default: false. */
  readonly 'allow.everyone.if.no.acl.found': boolean;
  /**
   * The IP addresses or ranges of load balancers. Rights, quotas and the audit log believe only their headers of the PROXY
   * protocol. Default: none.
   */
  readonly 'proxy.trusted.addresses': readonly string[];
  /** The hosts of Amazon MSK at which mirrors may log in with the AWS identity of this machine. `*.` stands for any subdomain. Default: none. */
  readonly 'mirror.aws.identity.hosts': readonly string[];
}
