/** The settings of TLS, logins and rights. They have Kafka's names if Kafka has them. */
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import { z } from 'zod';
import { parsePrincipalMappingRules } from './principal-rules.ts';
import {
  booleanSettingSchema,
  integerRangeSettingSchema,
  listSettingSchema,
  millisecondsSettingSchema,
  oneOfSettingSchema,
  textSettingSchema,
} from './setting-types.ts';
import type { SettingDefinitions, SettingValues } from './setting-types.ts';

export type SaslMechanismName = (typeof SCRAM_MECHANISMS)[number] | 'PLAIN' | 'OAUTHBEARER';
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

export const parseSemicolonSeparatedList = (setting: string): string[] =>
  setting
    .split(/(?<!\\);/)
    .map((name) => name.trim())
    .filter((name) => name !== '');

export const securitySettingDefinitions = {
  'listener.security.protocol.map': {
    schema: listSettingSchema(mapped, MAP_ERROR).default([]),
    text:
      '`NAME:PROTOCOL` for the listeners of gRPC, Kafka and MQTT, with PLAINTEXT, SSL, ' +
      'SASL_PLAINTEXT or SASL_SSL. A listener without a name is `default`, and `listener.http` is ' +
      '`http`. One that is named after a protocol needs no entry.',
  },
  'security.transition': {
    schema: oneOfSettingSchema('none', 'accept', 'prefer').default('none'),
    text:
      'For the rolling restarts that secure a running cluster. With `accept` and `prefer`, ' +
      'listeners also serve clients without TLS or a login. With `accept`, this node still ' +
      'connects to other nodes without TLS.',
  },
  'security.stale.metadata.max.ms': {
    schema: millisecondsSettingSchema(1000).default(30_000),
    text:
      'A node that cannot confirm its metadata with the controllers for this long may have missed ' +
      'a revocation. It then serves only the admin of `sasl.admin.password.file`.',
  },
  'ssl.certificate.location': {
    schema: file,
    text:
      "A PEM file with the node's certificate, followed by those of intermediate CAs. It is read " +
      'again when it changes.',
  },
  'ssl.key.location': {
    schema: file,
    text: "A PEM file with the node's private key.",
    defaultText: 'the file of the certificate',
  },
  'ssl.key.password': {
    schema: textSettingSchema().default(''),
    text: "The password of the node's private key, if the key is encrypted. It is never shown.",
  },
  'ssl.key.password.file': {
    schema: file,
    text:
      "A file with the password of the node's private key, in place of `ssl.key.password`. It is " +
      'read at the start.',
  },
  'ssl.ca.location': {
    schema: file,
    text: 'A PEM file with the CAs that sign the certificates of nodes and clients.',
    defaultText: 'the public CAs that Node.js trusts',
  },
  'ssl.enabled.protocols': {
    schema: listSettingSchema(z.enum(['TLSv1.2', 'TLSv1.3'], VERSION_ERROR), VERSION_ERROR).default(
      [],
    ),
    text: 'The versions of TLS for listeners and between nodes: TLSv1.2, TLSv1.3 or both.',
    defaultText: 'both',
  },
  'ssl.cipher.suites': {
    schema: listSettingSchema(z.string().min(1, SUITE_ERROR), SUITE_ERROR)
      // OpenSSL and librdkafka separate cipher suites by colons, so accept that too.
      .transform((names) => names.flatMap((name) => name.split(':')))
      .default([]),
    text:
      "The cipher suites, with Java's or OpenSSL's names. A version of TLS is off if the list has " +
      'no suite for it.',
    defaultText: 'those of Node.js',
  },
  'ssl.client.auth': {
    schema: oneOfSettingSchema('none', 'requested', 'required').default('none'),
    text:
      'Whether clients of SSL listeners log in with a certificate. With `requested`, those without ' +
      'one are anonymous.',
  },
  'ssl.principal.mapping.rules': {
    schema: textSettingSchema()
      .refine(
        (rules) => parsePrincipalMappingRules(rules) !== undefined,
        'must be rules such as RULE:^CN=([^,]*).*$/$1/L or DEFAULT, separated by commas',
      )
      .default('DEFAULT'),
    text:
      "Kafka's rules that make the name of a user from the subject of its certificate. DEFAULT is " +
      'the whole subject.',
  },
  'cluster.node.subjects': {
    schema: withSemicolons.default(''),
    text:
      "The subjects of the nodes' certificates, separated by semicolons. Only callers with one of " +
      'them may use the internal services.',
  },
  'sasl.enabled.mechanisms': {
    schema: listSettingSchema(mechanism, MECHANISM_ERROR).optional(),
    text: 'How clients of SASL listeners may log in.',
    defaultText: 'SCRAM-SHA-256, SCRAM-SHA-512, PLAIN, and OAUTHBEARER if it is configured',
  },
  'sasl.admin.password.file': {
    schema: file,
    text:
      'A file with the password of the user `admin`, who may do everything. Only its owner may ' +
      'write it, and only its group may also read it.',
  },
  'sasl.plaintext.secrets.allowed': {
    schema: booleanSettingSchema.default(false),
    text: 'Whether passwords and tokens are accepted on connections without TLS. SCRAM sends neither.',
  },
  'sasl.oauthbearer.jwks.endpoint.url': {
    schema: textSettingSchema()
      .refine(
        (url) => /^(https?|file):/.test(url) && URL.canParse(url) && new URL(url).username === '',
        'must be an https, http or file URL without a user',
      )
      .default(''),
    text: 'Where the identity provider publishes the keys that sign its tokens.',
  },
  'sasl.oauthbearer.jwks.endpoint.ca.location': {
    schema: file,
    text: 'A PEM file with the CAs that are trusted for `sasl.oauthbearer.jwks.endpoint.url`, and for nothing else.',
    defaultText: 'the public CAs that Node.js trusts',
  },
  'sasl.oauthbearer.jwks.endpoint.refresh.ms': {
    schema: millisecondsSettingSchema(1000).default(300_000),
    text:
      "How often the identity provider's signing keys are loaded again. A token with an unknown " +
      'key loads them at once.',
  },
  'sasl.oauthbearer.expected.issuer': {
    schema: textSettingSchema().default(''),
    text: 'The claim `iss` that tokens must have. Required for OAUTHBEARER.',
  },
  'sasl.oauthbearer.expected.audience': {
    schema: listSettingSchema(
      z.string().min(1, 'must not be empty'),
      'must be names, separated by commas',
    ).default([]),
    text: 'The audience of a token must have one of these. Required for OAUTHBEARER.',
  },
  'sasl.oauthbearer.audience.claim.name': {
    schema: textSettingSchema().default('aud'),
    text: "The claim with the audience. Amazon Cognito's access tokens need `client_id`.",
  },
  'sasl.oauthbearer.sub.claim.name': {
    schema: textSettingSchema().default('sub'),
    text: 'The claim with the name of the user.',
  },
  'sasl.oauthbearer.roles.claim.name': {
    schema: textSettingSchema().default(''),
    text: 'The claim with the roles of the user, for example `groups` or `realm_access.roles`.',
  },
  'connections.max.reauth.ms': {
    schema: millisecondsSettingSchema(0).default(0),
    text: "Kafka's clients must log in again after this time. 0: only when their token expires.",
  },
  'connection.failed.authentication.delay.ms': {
    schema: integerRangeSettingSchema(0, 10_000).default(100),
    text: 'A failed login is answered after this time, and so is the next one of that user from that address.',
  },
  'acl.mode': {
    schema: oneOfSettingSchema('off', 'learn', 'enforce').optional(),
    text:
      '`enforce`: clients need rights. `learn`: everything is allowed, and the audit log records ' +
      'what would be denied.',
    defaultText:
      '`off` without logins, `learn` during a `security.transition`, otherwise `enforce`',
    scope: 'cluster',
  },
  'super.users': {
    schema: withSemicolons
      .refine(
        (users) =>
          parseSemicolonSeparatedList(users).every(
            (user) => /^(User|Role):./.test(user) && !/, *(User|Role):/.test(user),
          ),
        'must be User:NAME or Role:NAME, separated by semicolons',
      )
      .default(''),
    text: 'Who may do everything: `User:NAME` or `Role:NAME`, separated by semicolons.',
  },
  'allow.everyone.if.no.acl.found': {
    schema: booleanSettingSchema.default(false),
    text: 'Whether everybody may use a resource that no rule names. That includes the cluster itself.',
  },
  'proxy.trusted.addresses': {
    schema: listSettingSchema(range, RANGE_ERROR).default([]),
    text:
      'The IP addresses or ranges of load balancers. Rights, quotas and the audit log believe only ' +
      'their headers of the PROXY protocol.',
  },
  'mirror.aws.identity.hosts': {
    schema: listSettingSchema(host, HOST_ERROR).default([]),
    text:
      'The hosts of Amazon MSK at which mirrors may log in with the AWS identity of this machine. ' +
      '`*.` stands for any subdomain.',
  },
} satisfies SettingDefinitions;

export type SecurityConfig = SettingValues<typeof securitySettingDefinitions>;

/** The settings that are paths of files. */
export const SECURITY_FILE_SETTINGS = [
  'ssl.certificate.location',
  'ssl.key.location',
  'ssl.ca.location',
  'sasl.admin.password.file',
  'ssl.key.password.file',
  'sasl.oauthbearer.jwks.endpoint.ca.location',
] as const;

/** Descriptions and messages show `REDACTED_VALUE` in place of the values of these settings. */
export const SECRET_SETTINGS: ReadonlySet<string> = new Set(['ssl.key.password']);
export const REDACTED_VALUE = '[hidden]';
