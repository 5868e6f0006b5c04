/** The steps of the chart's README.md that no other scenario takes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { parse } from 'yaml';
import { eventually } from '../lib/kubernetes.ts';
import { imageOf, type Release } from '../lib/release.ts';
import type { Releases } from '../lib/releases.ts';

export async function firstRelease(releases: Releases): Promise<void> {
  const release = await releases.fresh();
  release.save('image.yaml');
  assert.match(await release.type('-f image.yaml --wait'), /orders-2\.orders-brokers/);
  await enlargeDisks(release);
  await addWorkers(release);
}

/** These nodes cannot resize a volume, so only the claims change. */
async function enlargeDisks(release: Release): Promise<void> {
  const podIds = async () => (await release.pods()).map(({ metadata }) => metadata.uid);
  const before = await podIds();
  await release.type('persistence.size=50Gi');
  await release.rolledOut();
  assert.deepEqual(await podIds(), before);
  const sizes = '--output=jsonpath={.items[*].spec.resources.requests.storage}';
  assert.equal(await release.kubectl('get', 'pvc', sizes), '50Gi 50Gi 50Gi');
}

/** The pipeline needs no driver, so the workers have the brokers' image. */
async function addWorkers(release: Release): Promise<void> {
  const { repository } = imageOf('RELEVO_IMAGE');
  const sink = { kind: 'files', path: '/tmp/out', format: 'lines' };
  release.save(
    'workers.yaml',
    release.printed('# workers.yaml', { 'REGISTRY/relevo-pg': repository }),
  );
  release.save('shop.yaml', JSON.stringify({ name: 'export', topics: '${TOPIC}', sink }));
  release.save('shop.env', 'TOPIC=sales\n');
  await release.relevo('topic', 'create', 'sales');
  await release.type('-f workers.yaml');
  await eventually('the workers to read the topic that the Secret names', async () =>
    (await release.relevo('group', 'describe', 'export.connect')).includes('sales'),
  );
}

export async function forwardedConsole(releases: Releases): Promise<void> {
  const release = await releases.shared();
  await release.type('api=true');
  const command = `exec ${release.printed('port-forward').trim()} --namespace ${release.namespace}`;
  const forward = spawn('sh', ['-c', command], { stdio: ['ignore', 'ignore', 'inherit'] });
  try {
    const page = await eventually('the forwarded port', () => fetch('http://localhost:9094/'));
    assert.match(await page.text(), /\/assets\//);
    assert.equal((await fetch('http://localhost:9094/v1/topics')).status, 200);
  } finally {
    forward.kill();
  }
  await release.healthy();
}

export async function tlsAndLogins(releases: Releases): Promise<void> {
  const release = await releases.fresh();
  const { spec } = parse(release.printed('kind: Certificate', { shop: release.namespace }));
  const authority = await createCertificate({ subject: 'CN=Test CA' });
  const { cert, key } = await createCertificate(
    { subject: 'CN=orders', hosts: spec.dnsNames },
    authority,
  );
  release.save('ca.crt', authority.cert);
  release.save('tls.crt', cert);
  release.save('tls.key', key);
  release.save('image.yaml');
  await release.type(`secret generic ${spec.secretName}`);
  await release.type('auth.adminSecret');
  assert.match(await release.relevo('acl', 'list'), /billing/);

  const anonymous = {
    bootstrap: `${release.host}:9093`,
    tls: { ca: authority.cert },
    logLevel: 'silent',
  } as const;
  const password = readFileSync(join(release.folder, 'password'), 'utf8').trim();
  const relevo = await Relevo.connect({ ...anonymous, sasl: { username: 'admin', password } });
  assert.equal((await relevo.admin.describeCluster()).brokers.length, 3);
  await relevo.close();
  await assert.rejects(Relevo.connect(anonymous), /log ?in/);
}
