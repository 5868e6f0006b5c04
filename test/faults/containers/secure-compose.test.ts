/** The profile `secure` of docker-compose.yml, with the commands of deploy/README.md. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { basicLogin, httpClient } from '../../lib/http.ts';
import { printedIn } from '../../lib/printed.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { composeOf, shellOf } from './lib/compose.ts';
import { assertEngine } from './lib/engine.ts';

const PROJECT = `relevo-secure-${process.pid}`;
const compose = composeOf(PROJECT);
const home = storeDirectory();
const type = (text: string) => shellOf(PROJECT)(printedIn('deploy/README.md', text), home);

beforeAll(assertEngine);
afterAll(() => compose('--profile secure down --volumes --timeout 0'), 60_000);

test('one command starts a cluster that needs TLS and a login, and later ones keep its secrets', async () => {
  expect(await type('run --rm secure')).toContain('secure-3:9093');
  expect(await type('>ca.pem')).toContain('localhost:19193');
  const ca = readFileSync(join(home, 'ca.pem'), 'utf8');
  const password = readFileSync(join(home, 'admin-password'), 'utf8');
  expect(await compose('--profile secure run --rm secure topic list')).toContain('orders');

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

  await type('secure down');
  expect((await compose('--profile secure ps -q')).trim()).toBe('');
}, 300_000);
