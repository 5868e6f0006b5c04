import { X509Certificate } from 'node:crypto';
import { mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { TlsCertificateReloader } from '@relevo/runtime/tls-certificate-reloader';
import { afterAll, expect, test, vi } from 'vitest';

vi.setConfig({ maxConcurrency: 25, testTimeout: 120_000 });

const DAY_MS = 86_400_000;
const root = await createCertificate({ subject: 'CN=root' });
const other = await createCertificate({ subject: 'CN=other' });
const intermediate = (subject, days = 100) =>
  createCertificate({ subject, days, isAuthority: true }, root);
const middle = await intermediate('CN=middle');

async function issue(options = {}, issuer = middle, chain = issuer.cert) {
  const { cert, key } = await createCertificate(
    { subject: 'CN=node', hosts: ['*.shop.test', '::1'], ...options },
    issuer,
  );
  return { certificate: cert + chain, key };
}

const validIn = (ms: number) => issue({ issuedMs: Date.now() + DAY_MS + ms });

const [first, good, expired] = [await issue(), await issue(), await issue({ days: -1 })];
const cleanups = [];
afterAll(() => cleanups.forEach((cleanup) => cleanup()));
const soon = (check) => vi.waitFor(check, 60_000);

/** The files change as Kubernetes changes them: a link to their folder is swapped. */
function follow(initial = {}, settings = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-tls-'));
  const data = join(directory, '..data');
  const contents = { ...first, ca: root.cert };
  const write = (changed) => {
    const folder = mkdtempSync(join(directory, 'version-'));
    for (const [name, text] of Object.entries(Object.assign(contents, changed)))
      if (text !== undefined) writeFileSync(join(folder, name), text);
    symlinkSync(folder, `${data}_tmp`);
    renameSync(`${data}_tmp`, data);
  };
  write(initial);
  const files = {
    certificate: join(data, 'certificate'),
    key: join(data, 'key'),
    ca: contents.ca && join(data, 'ca'),
  };
  const usual = {
    keyPassword: '',
    protocols: [],
    cipherSuites: [],
    hosts: ['a.shop.test', '::1'],
    nodeSubjects: ['CN=node'],
  };
  const renewal = new TlsCertificateReloader(
    { files, ...usual, ...settings },
    SILENT_LOGGER,
    () => undefined,
  );
  cleanups.push(
    () => renewal.close(),
    () => rmSync(directory, { recursive: true }),
  );
  const uses = ({ certificate }, authorities, reason?) =>
    soon(() => {
      expect(renewal.refusal).toEqual(reason && expect.stringContaining(reason));
      expect(renewal.material.leaf.fingerprint).toBe(new X509Certificate(certificate).fingerprint);
      expect(renewal.material.authorities.map(({ subject }) => subject).join()).toBe(authorities);
    });
  return { write, uses };
}

test.concurrent.each([
  ['(CN=node) expired', expired],
  ['(CN=old) expired', await issue({}, await intermediate('CN=old', -1))],
  ['is not valid before', await validIn(DAY_MS)],
  ['append CN=middle', await issue({}, middle, '')],
  ['append its intermediate', await issue({}, await intermediate('CN=new'), '')],
  ['host a.shop.test', await issue({ hosts: ['b.shop.test', '::1'] })],
  ['host ::1', await issue({ hosts: ['a.shop.test'] })],
  ['serverAuth', await issue({ purposes: ['clientAuth'] })],
  ['clientAuth', await issue({ purposes: ['serverAuth'] })],
  ['not in cluster.node.subjects', await issue({ subject: 'CN=billing' })],
  ['does not belong', { key: good.key }],
  ['not a whole PEM', { ...good, certificate: good.certificate.slice(0, -200) }],
  ['ENOENT', { key: undefined }],
  ['not signed by a CA', { ca: other.cert }],
  ['fails in a handshake', { ca: middle.cert }],
])('the working files stay until the new ones are repaired: %s', async (reason, change) => {
  const { write, uses } = follow();
  write(change);
  await uses(first, 'CN=root', reason);
  write({ ...good, ca: root.cert });
  await uses(good, 'CN=root');
});

test.concurrent.each(['CA', 'certificate'])(
  'a new CA and its certificate may arrive in any order: first the %s',
  async (which) => {
    const { write, uses } = follow();
    const [identity, ca] = [await issue({}, other), { ca: other.cert }];
    write(which === 'CA' ? ca : identity);
    await uses(first, 'CN=root', 'not signed');
    write(which === 'CA' ? identity : ca);
    await uses(identity, 'CN=other');
  },
);

test.concurrent('a bad certificate does not keep a CA trusted, nor a bad CA file a certificate in use', async () => {
  const { write, uses } = follow({ ca: root.cert + other.cert });
  write({ ...expired, ca: root.cert });
  await uses(first, 'CN=root', 'expired');
  write({ ...good, ca: '' });
  await uses(good, 'CN=root', 'not a whole PEM');
});

test.concurrent('with an expired certificate, the CA file is still checked, and undoing a change helps', async () => {
  const { write, uses } = follow(expired);
  write({ ca: other.cert });
  await uses(expired, 'CN=root', 'not signed');
  write({ ca: root.cert });
  await uses(expired, 'CN=root');
});

test.concurrent.each([
  ['', ''],
  ['CN=other', other.cert],
])('a node that knows neither its root nor its hosts renews too: CAs "%s"', async (names, ca) => {
  const { write, uses } = follow({ ca }, { hosts: [] });
  write(await issue({}, middle, ''));
  await uses(first, names, 'append CN=middle');
  write(await issue({ hosts: ['other.test'] }));
  await uses(first, names, 'names none of the hosts');
  write(good);
  await uses(good, names);
});

test('a certificate that came early is used when it becomes valid', async () => {
  const { write, uses } = follow();
  const early = await validIn(1700);
  write(early);
  await uses(early, 'CN=root');
  expect(Date.now()).toBeGreaterThanOrEqual(
    Date.parse(new X509Certificate(early.certificate).validFrom),
  );
});
