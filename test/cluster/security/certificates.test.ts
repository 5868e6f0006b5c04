/** Certificates change while nodes run, and know each other by them. */
import { Relevo } from '@relevo/client';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { ADMIN, BROKER, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { basic, channelTo } from './callers.ts';

const files = await secureFiles();
const otherCa = await createCertificate({ subject: 'CN=Other CA' });
const bothCas = files.tls.ca + otherCa.cert;
let cluster: TestCluster;

async function issue(id: number, options = {}, issuer = files.authority) {
  const { cert, key } = await createCertificate({ ...BROKER, ...options }, issuer);
  return files.write(`${id}.pem`, cert + key);
}

const get = (id: number, path: string) =>
  fetch(`http://${cluster.broker(id).httpAddress}${path}`).then((answer) => answer.text(), String);

beforeAll(async () => {
  const paths = [
    await issue(1),
    await issue(2, { subject: 'CN=wrong' }),
    await issue(3, {}, otherCa),
  ];
  cluster = await TestCluster.create({
    secret: false,
    settings: { ...files.settings, ...LONG_TIMEOUTS, 'cluster.node.subjects': BROKER.subject },
    settingsOf: (id) => ({
      'ssl.certificate.location': paths[id - 1],
      'ssl.key.location': paths[id - 1],
      'ssl.ca.location': files.write(`ca-${id}.pem`, id === 3 ? bothCas : files.tls.ca),
    }),
  });
  for (const broker of cluster.brokers) broker.start();
});

afterAll(() => cluster.destroy());

test('refused nodes are accepted when their certificate, or the CA file of the others, is repaired', async () => {
  await until('the refusals', () =>
    [2, 3].every((id) =>
      cluster.broker(id).logText().includes('is not one of cluster.node.subjects'),
    ),
  );
  await issue(2);
  for (const id of [1, 2]) files.write(`ca-${id}.pem`, bothCas);
  await cluster.ready();
  const relevo = await Relevo.connect({
    ...files.admin,
    bootstrap: cluster.bootstrap,
    tls: { ca: bothCas },
  });
  await relevo.admin.createTopic({ topic: 'orders' });
  expect(await relevo.producer().send({ topic: 'orders', value: 'x' })).toMatchObject({
    offset: 0,
  });
  await relevo.close();
});

test.each([
  ['does not name the host 127.0.0.1', () => issue(1, { hosts: ['localhost'] })],
  ['is not signed by a CA', () => files.write('ca-1.pem', otherCa.cert)],
])('a node reports a bad change, and goes on serving: %s', async (reason, change) => {
  await change();
  await until('the warning', async () => (await get(1, '/readyz')).includes(reason));
  expect(await get(1, '/metrics')).toContain('\nrelevo_tls_files_refused 1\n');
  const channel = channelTo(
    cluster.broker(1).address,
    files.tls,
    basic(ADMIN.username, ADMIN.password),
  );
  const { tlsRefusal } = await channel.call(MetadataService.getNode, {}, { deadlineMs: 20_000 });
  expect(tlsRefusal).toContain(reason);
  await cluster.ready();
  await issue(1);
  files.write('ca-1.pem', bothCas);
  await until('the repair', async () =>
    (await get(1, '/metrics')).includes('\nrelevo_tls_files_refused 0\n'),
  );
});
