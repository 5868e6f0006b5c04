/** The profile `secure` of docker-compose.yml, with the commands of deploy/README.md. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { basicLogin, httpClient } from '../../lib/http.ts';
import { composeOf } from './lib/compose.ts';
import { assertEngine } from './lib/engine.ts';

const compose = composeOf(`relevo-secure-${process.pid}`);

beforeAll(assertEngine);
afterAll(() => compose('--profile secure down --volumes --timeout 0'), 60_000);

test('one command starts a cluster that needs TLS and a login, and later ones keep its secrets', async () => {
  expect(await compose('--profile secure run --rm secure')).toContain('secure-3:9093');
  const ca = await compose('exec -T secure-1 cat /var/lib/relevo-secret/ca.pem');
  const password = await compose('exec -T secure-1 cat /var/lib/relevo-secret/admin-password');
  await compose('--profile secure run --rm secure topic create orders');

  const anonymous = { bootstrap: 'localhost:19191', tls: { ca }, logLevel: 'silent' } as const;
  await expect(Relevo.connect(anonymous)).rejects.toThrow(/log ?in/);
  const sasl = { username: 'admin', password: password.trim() };
  const relevo = await Relevo.connect({ ...anonymous, sasl });
  onTestFinished(() => relevo.close());
  const receipt = await relevo.producer().send({ topic: 'orders', value: 'paid' });
  expect(receipt).toMatchObject({ offset: 0 });

  const api = httpClient(['localhost:19181'], { ca });
  expect((await api.send('GET /')).text).toContain('/assets/');
  expect(await api.send('GET /v1/topics')).toMatchObject({ status: 401 });
  await api.ok('GET /v1/topics', undefined, basicLogin('admin', sasl.password));
}, 180_000);
