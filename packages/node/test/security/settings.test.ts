import { SILENT_LOGGER } from '@relevo/base/ports';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { brokerConfigEntries } from '@relevo/kafka-server/broker-settings';
import { aclModeOf, listenerSecurityOf } from '#compiled/config/listener-security';
import { resolveConfig } from '#compiled/config/node-config';
import { resolveNodeSettings } from '#compiled/config/live-node-settings';
import { checkNoSettingConflicts } from '#compiled/config/setting-checks';
import { describeSettings } from '#compiled/config/setting-descriptions';
import { warnOfUnauthenticatedListeners } from '#compiled/security/listener-audience';
import { expect, test } from 'vitest';

const MAP = 'listener.security.protocol.map';
const SECURE = {
  [MAP]: 'default:SASL_SSL',
  'ssl.certificate.location': 'c',
  'sasl.admin.password.file': 'p',
  'cluster.secret.file': 's',
};

function configWith(settings) {
  const all = {
    'cluster.id': 'c',
    'node.id': 1,
    'log.dir': 'd',
    'controller.quorum.voters': '1@h:1',
    ...settings,
  };
  return resolveConfig({ file: JSON.parse(JSON.stringify(all)) });
}

test('the name of a listener is its protocol', () => {
  const named = { 'listener.kafka': 'SASL_SSL://127.0.0.1:9092' };
  expect(listenerSecurityOf(configWith({ ...named, ...SECURE }), 'SASL_SSL')).toEqual({
    hasTls: true,
    login: 'sasl',
    isLoginOptional: false,
  });
});

test('logins bring enforced rights, but not during the transition', () => {
  const modes = [{}, { ...SECURE, 'security.transition': 'accept' }, SECURE].map((one) =>
    aclModeOf(configWith(one)),
  );
  expect(modes).toEqual(['off', 'learn', 'enforce']);
});

test.each([
  [{ [MAP]: undefined }, '"default" has no security protocol'],
  [{ 'ssl.certificate.location': undefined }, 'ssl.certificate.location is not set'],
  [{ 'cluster.secret.file': undefined }, 'nodes that authenticate each other'],
  [{ 'cluster.auth.required': false }, 'nodes that authenticate each other'],
  [{ 'sasl.admin.password.file': undefined }, 'nobody could grant rights'],
  [{ [MAP]: 'default:SSL', 'ssl.client.auth': 'required' }, 'ssl.ca.location is not set'],
  [
    { 'sasl.oauthbearer.jwks.endpoint.url': 'https://login.example' },
    /expected.issuer.*\n.*expected.audience/,
  ],
  [{ 'ssl.enabled.protocols': 'TLSv1.2,TLSv1.1' }, 'older versions are not supported'],
  [{ 'sasl.oauthbearer.jwks.endpoint.ca.location': 'c' }, 'needs an https URL'],
  [{ 'super.users': 'User:a,User:b' }, 'semicolons'],
  [{ 'ssl.principal.mapping.rules': 'RULE:(/x/' }, 'must be rules'],
])('%j is refused', (change, reason) => {
  expect(() => configWith({ ...SECURE, ...change })).toThrow(reason);
});

test('enforce is refused if it would lock everybody out, but a node never ignores it', () => {
  const stored = { brokerSettings: new Map([[-1, new Map([['acl.mode', 'enforce']])]]) };
  expect(() =>
    checkNoSettingConflicts(configWith({}), { brokerSettings: new Map() }, stored),
  ).toThrow('nobody could grant');
  expect(aclModeOf(resolveNodeSettings(configWith({}), stored, 1).config)).toBe('enforce');
});

const OUTSIDE = {
  'cluster.secret.file': 's',
  'listener.grpc': '192.0.2.1:9093',
  'listener.kafka': '0.0.0.0:9092',
};

test.each([
  [{}, 0],
  [OUTSIDE, 1],
  [{ ...OUTSIDE, ...SECURE }, 0],
])('a node warns once if other machines need no login: %j', (settings, count) => {
  const warnings = [];
  warnOfUnauthenticatedListeners(configWith(settings), {
    ...SILENT_LOGGER,
    warn: (event) => warnings.push(event),
  });
  expect(warnings).toHaveLength(count);
});

test.each([
  [{}, 'PLAINTEXT:PLAINTEXT'],
  [SECURE, 'PLAINTEXT:SASL_SSL,default:SASL_SSL'],
  [{ ...SECURE, 'listener.kafka': 'SSL://127.0.0.1:9092' }, 'SSL:SSL,default:SASL_SSL'],
  [
    { ...SECURE, 'listener.kafka': 'FAR://127.0.0.1:9092', [MAP]: 'default:SASL_SSL,far:SSL' },
    'FAR:SSL,default:SASL_SSL',
  ],
])('Kafka clients see one map, with the protocols in effect (%#)', (settings, expected) => {
  const config = configWith({ 'listener.kafka': '127.0.0.1:9092', ...settings });
  const entries = brokerConfigEntries(
    describeSettings(config, EMPTY_IMAGE, config['node.id']),
    config,
  );
  expect(entries.filter(({ name }) => name === MAP).map(({ value }) => value)).toEqual([expected]);
});
