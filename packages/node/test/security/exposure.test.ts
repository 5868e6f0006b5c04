/** Settings that look closed and are open. They are only parsed, so nothing listens. */
import { resolveConfig } from '#compiled/config/node-config';
import { describe, expect, test } from 'vitest';

const MAP = 'listener.security.protocol.map';
const MINIMAL = {
  'cluster.id': 'c',
  'node.id': 1,
  'log.dir': 'd',
  'controller.quorum.voters': '9@h:1',
};
const SECRET = { 'cluster.secret.file': 's' };
const SECURE = { ...SECRET, 'ssl.certificate.location': 'c', 'sasl.admin.password.file': 'p' };

const starting = (settings, environment?) => () =>
  resolveConfig({ file: { ...MINIMAL, ...settings }, environment });

describe('the name of a listener', () => {
  const kafka = (name, protocol) => ({
    ...SECURE,
    [MAP]: `default:PLAINTEXT,${name}:${protocol}`,
    'listener.kafka': `${name}://127.0.0.1:9092`,
  });

  test.for(['listener.grpc', 'listener.kafka', 'listener.mqtt'])(
    'is refused in %s if it promises what is not set up',
    (key) => {
      const names = `SASL_SSL ssl SASL_PLAINTEXT TLS mtls grpcs https mqtts wss scram oauth secure
        EXTERNAL_SSL internalTls clients-tls13 secureClients AUTHENTICATED in_ssl nodeTLS`;
      for (const name of names.split(/\s+/)) {
        expect(starting({ [key]: `${name}://127.0.0.1:1` }), name).toThrow(
          `${key}: the name "${name}" promises`,
        );
      }
    },
  );

  test('is accepted if it promises nothing', () => {
    const names = `PLAINTEXT inside insecure unsecured no_tls NON-SSL nossl withoutTls noAuth
      no-mtls noScram non_encrypted no-oauth unauthenticated accesslog authors grpcserver`;
    for (const name of names.split(/\s+/))
      expect(starting({ 'listener.kafka': `${name}://127.0.0.1:1` }), name).not.toThrow();
  });

  test.for([
    ['SASL_SSL', 'PLAINTEXT', 'TLS and a login'],
    ['SASL_SSL', 'SSL', 'a login'],
    ['SASL_SSL', 'SASL_PLAINTEXT', 'TLS'],
    ['mtls', 'SSL', 'a login'],
  ])('%s cannot be mapped to %s', ([name, protocol, missing]) => {
    expect(starting(kafka(name, protocol))).toThrow(`promises ${missing}, which`);
  });

  test('is accepted if it keeps its promise, or during the transition to that', () => {
    expect(starting(kafka('secure', 'SSL'))).not.toThrow();
    expect(starting(kafka('SSL', 'SASL_SSL'))).not.toThrow();
    const transition = { 'security.transition': 'accept' };
    expect(starting({ ...kafka('SASL_SSL', 'SASL_SSL'), ...transition })).not.toThrow();
  });

  test('counts although listener.any replaces the listener', () => {
    const shared = { 'listener.any': '127.0.0.1:1', 'listener.mqtt': 'mqtts://127.0.0.1:2' };
    expect(starting(shared)).toThrow(/"mqtts" promises TLS.* default:SASL_SSL /);
    expect(starting({ ...shared, ...SECURE, [MAP]: 'default:SASL_SSL' })).not.toThrow();
  });

  test.for(['listener.http', 'listener.any'])('cannot be given in %s', (key) => {
    expect(starting({ [key]: 'https://127.0.0.1:1' })).toThrow('must be host:port');
  });
});

describe('without a cluster secret', () => {
  const FAR = { 'listener.grpc': '192.0.2.1:9093' };

  test.for([
    FAR,
    { 'listener.grpc': 'broker-1:9093' },
    { 'listener.grpc': '127.0.0.1.example.org:9093' },
    { 'listener.grpc': '0.0.0.0:9093', 'advertised.grpc': 'localhost:9093' },
    { 'listener.any': '[::]:9093', 'advertised.grpc': 'localhost:9093' },
    { 'listener.grpc': 'a://127.0.0.1:1,b://192.0.2.1:2', 'cluster.listener.names': 'a,b' },
    { ...FAR, 'process.roles': 'controller', 'node.id': 9 },
  ])('%j is refused', (settings) => {
    expect(starting(settings)).toThrow(/cluster\.secret\.file.*cluster\.auth\.required=false/);
  });

  test.for([
    {},
    { 'listener.grpc': 'LOCALHOST:9093' },
    { 'listener.grpc': '[::1]:9093' },
    { 'listener.grpc': 'nodes://127.0.1.1:1,clients://192.0.2.1:2' },
    { 'listener.kafka': '0.0.0.0:9092', 'listener.http': '0.0.0.0:9094' },
  ])('%j is accepted, because no other machine reaches the internal services', (settings) => {
    expect(starting(settings)).not.toThrow();
  });

  test('a node starts once it is protected, is being protected, or is meant to be open', () => {
    expect(starting({ ...FAR, ...SECRET })).not.toThrow();
    expect(starting({ ...FAR, ...SECRET, 'cluster.auth.required': 'auto' })).not.toThrow();
    const certificates = { 'ssl.certificate.location': 'c', 'ssl.ca.location': 'ca' };
    const subjects = { [MAP]: 'default:SSL', 'cluster.node.subjects': 'CN=node' };
    expect(starting({ ...FAR, ...certificates, ...subjects })).not.toThrow();
    expect(starting(FAR, { RELEVO_CLUSTER_AUTH_REQUIRED: 'false' })).not.toThrow();
  });
});
