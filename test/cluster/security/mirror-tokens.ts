/** An identity provider that gives the client "ann" short-lived tokens. */
import { generateKeyPairSync, sign } from 'node:crypto';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { onTestFinished } from 'vitest';
import { BROKER, secureFiles } from '../../lib/secure-files.ts';
import { PASSWORD } from './mirror-source.ts';

const LIFETIME_S = 4;

const encoded = (part: object) => Buffer.from(JSON.stringify(part)).toString('base64url');

/** The scope of a request becomes the audience of its token. */
export async function startProvider() {
  const files = await secureFiles();
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const header = { alg: 'ES256', kid: 'one' };
  const issued: string[] = [];
  const server = createServer(
    await createCertificate(BROKER, files.authority),
    (request, response) => {
      void text(request).then((body) => {
        const form = new URLSearchParams(body);
        const isKnown = request.headers.authorization === `Basic ${btoa(`ann:${PASSWORD}`)}`;
        if (
          !isKnown ||
          request.method !== 'POST' ||
          form.get('grant_type') !== 'client_credentials'
        )
          return response.writeHead(401).end(PASSWORD);
        const iat = Math.floor(Date.now() / 1000);
        const claims = {
          iss: 'provider',
          sub: 'ann',
          aud: form.get('scope'),
          iat,
          exp: iat + LIFETIME_S + 1,
        };
        const signed = `${encoded(header)}.${encoded(claims)}`;
        const signature = sign('sha256', Buffer.from(signed), {
          key: privateKey,
          dsaEncoding: 'ieee-p1363',
        });
        issued.push(`${signed}.${signature.toString('base64url')}`);
        return response.end(
          JSON.stringify({ access_token: issued.at(-1), expires_in: LIFETIME_S }),
        );
      });
    },
  );
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => server.close().closeAllConnections());
  const keys = [{ ...publicKey.export({ format: 'jwk' }), ...header }];
  return {
    issued,
    brokerSettings: {
      'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(
        files.write('jwks', JSON.stringify({ keys })),
      ).href,
      'sasl.oauthbearer.expected.issuer': 'provider',
      'sasl.oauthbearer.expected.audience': 'kafka',
    },
    properties: {
      'sasl.mechanism': 'OAUTHBEARER',
      'sasl.oauthbearer.token.endpoint.url': `https://127.0.0.1:${(server.address() as AddressInfo).port}/token`,
      'sasl.oauthbearer.client.id': 'ann',
      'sasl.oauthbearer.client.secret': PASSWORD,
      'sasl.oauthbearer.scope': 'kafka',
      'sasl.oauthbearer.extensions': 'logicalCluster=lkc-1,identityPoolId=pool-2',
      'https.ca.location': files.settings['ssl.ca.location'],
    },
  };
}
