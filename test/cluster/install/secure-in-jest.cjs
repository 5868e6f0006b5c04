/** Uses the libraries for certificates and tokens, which the bundle loads only when they are needed. */
const { generateKeyPairSync, sign } = require('node:crypto');
const { writeFileSync } = require('node:fs');
const { pathToFileURL } = require('node:url');
const { Relevo } = require('@relevo/client');
const { startCluster } = require('@relevo/testing');

test('a secure cluster takes a password and a token', async () => {
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  writeFileSync('jwks.json', JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] }));
  const claims = { iss: 'tests', aud: 'relevo', sub: 'billing', exp: Date.now() / 1000 + 600 };
  const signed = [{ alg: 'RS256' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  const value = `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`;
  const token = { mechanism: 'oauthbearer', oauthBearerProvider: () => Promise.resolve({ value }) };

  const settings = {
    'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL('jwks.json').href,
    'sasl.oauthbearer.expected.issuer': claims.iss,
    'sasl.oauthbearer.expected.audience': claims.aud,
  };
  const cluster = await startCluster({ brokers: 1, secure: true, settings });
  const { bootstrap, credentials } = cluster;
  try {
    for (const [user, sasl] of Object.entries({ admin: credentials.sasl, billing: token })) {
      const relevo = await Relevo.connect({ bootstrap, ...credentials, sasl });
      const answer = await relevo.admin.security.why({ produce: 'orders' });
      await relevo.close();
      expect(answer).toMatchObject({ user, mode: 'enforce' });
    }
  } finally {
    await cluster.stop();
  }
}, 30_000);
