/** The command line against a broker with TLS, logins and rights. */
import { execFileSync } from 'node:child_process';
import { PassThrough } from 'node:stream';
import { Relevo } from '@relevo/client';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';

const LONG_WAIT = { timeout: 30_000 };
const files = await secureFiles();
const CA = files.settings['ssl.ca.location'];
let cluster: TestCluster;
let withCertificates: string;

type Options = NonNullable<Parameters<typeof relevo>[1]>;
/** As the admin, unless the line has --user. All users have the same password. */
const run = (line: string | string[], options: Options = {}) =>
  relevo(typeof line === 'string' ? line.split(' ') : line, {
    ...options,
    env: {
      RELEVO_BOOTSTRAP: cluster.bootstrap.join(),
      RELEVO_CA: CA,
      RELEVO_USER: 'admin',
      RELEVO_PASSWORD: ADMIN.password,
      ...options.env,
    },
  });
const NOBODY = { env: { RELEVO_USER: '', RELEVO_PASSWORD: '' } };

async function ok(line: string | string[], options?: Options): Promise<string> {
  const { exitCode, stdout, stderr } = await run(line, options);
  expect(exitCode, `${String(line)}: ${stdout}${stderr}`).toBe(0);
  return stdout;
}

const createUser = (name: string) =>
  ok(`user create ${name} --new-password-file -`, { stdin: ADMIN.password });

/** A real shell splits the printed commands into words. */
async function runPrinted(text: string): Promise<void> {
  for (const [line] of text.matchAll(/relevo acl .*/g)) {
    const words = execFileSync('sh', ['-c', `printf '%s\\n' ${line}`], { encoding: 'utf8' });
    await ok(words.trim().split('\n').slice(1));
  }
}

async function clientOf(username: string): Promise<Relevo> {
  const client = await Relevo.connect({
    bootstrap: cluster.bootstrap,
    ...files.admin,
    sasl: { ...ADMIN, username },
  });
  onTestFinished(() => client.close());
  return client;
}

beforeAll(async () => {
  cluster = await TestCluster.create({
    brokers: 1,
    listeners: ['SSL'],
    settings: {
      ...files.settings,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
      'listener.security.protocol.map': 'default:SASL_SSL,http:SSL',
      'ssl.client.auth': 'required',
    },
    settingsOf: (id, at) => {
      withCertificates = at(id, 'SSL');
      return { 'listener.grpc': `default://${at(id)},SSL://${withCertificates}` };
    },
  });
  cluster.broker(1).start();
  // As in a container: without a CA or a login.
  const env = { RELEVO_LISTENER_HTTP: cluster.broker(1).httpAddress };
  await vi.waitFor(
    async () => expect((await relevo(['health'], { env })).stderr).toBe(''),
    LONG_WAIT,
  );
  await ok('topic create orders --partitions 1');
  await ok('topic create invoices --partitions 1');
  await ok('produce orders', { stdin: 'one\n' });
});
afterAll(() => cluster.destroy());

test('commands with connections of their own log in too', async () => {
  expect(await ok('__complete consume ord')).toBe('orders\ttopic\n');
  expect(await ok('log dirs orders')).toContain('orders');
  expect(await ok('cluster status --json')).not.toContain('"version":null');
  await ok(`health --http ${cluster.broker(1).httpAddress} --ca ${CA}`);
});

test('a certificate logs in, and one of another CA is not trusted', async () => {
  const { cert, key } = await createCertificate({ subject: 'CN=shop' }, files.authority);
  const line = `acl why --produce orders -b ${withCertificates} --tls-cert ${files.write('shop.pem', key + cert)}`;
  expect((await run(line, NOBODY)).stdout).toContain('CN=shop lacks 1 right');
  const other = files.write('other.pem', (await createCertificate({ subject: 'CN=Other' })).cert);
  expect((await run(`doctor --ca ${other}`)).stdout).toMatch(/-> .*unknown CA.*--ca\)\n/);
  expect(
    (await run(`health --http ${cluster.broker(1).httpAddress} --ca ${other}`)).stderr,
  ).toContain('not accepted');
});

test('a generated password can be typed, until it is changed', async () => {
  const password = (await ok('user create anna')).trim();
  const typed = () =>
    run('topic list --user anna', { ...NOBODY, tty: true, stdin: `${password}\r` });
  expect(await typed()).toMatchObject({ exitCode: 0, stderr: 'Password of anna: \n' });
  expect((await run('user create anna')).stderr).toContain('exists already');
  await ok('user password anna');
  expect((await typed()).exitCode).toBe(1);
  await ok('user delete anna');
  expect((await run('user password anna')).stderr).toContain('no user "anna"');
});

test('doctor names what a port needs, and has no false alarms with few rights', async () => {
  expect((await run('doctor', { env: { RELEVO_CA: '' } })).stdout).toContain('use --tls');
  expect((await run('doctor', NOBODY)).stdout).toContain('needs a login');
  await createUser('ben');
  await ok('role add support ben');
  for (const task of ['--consume invoices', '--monitor']) {
    await ok(`acl allow role:support ${task}`);
    expect(await ok('doctor --user ben')).not.toMatch(/^warn +(?!round-trip| )/m);
  }
  expect(await ok('audit ben --resource orders')).toBe('');
  expect(await ok('user list')).toMatch(/ben +support/);
  expect(await ok('role list')).toMatch(/support +8 +ben/);
  expect(await ok('acl list ben')).toMatch(/Role:support +allow +read +topic invoices/);
  await ok('role remove support ben');
  expect(await ok('role delete support')).toContain('0 members, 8 rules');
});

test('the commands of "why" are enough for every kind of client', async () => {
  await createUser('billing');
  await ok('acl deny billing --consume ord*');
  const why =
    'acl why billing --consume orders --produce invoices --group billing.* --transact billing.*';
  const { stdout, exitCode } = await run(why);
  expect(stdout).toContain('billing lacks 4 rights');
  expect(exitCode).toBe(1);
  await runPrinted(stdout);
  await ok(why);

  const receipt = await ok('produce invoices --user billing --receipts', { stdin: 'plain\n' });
  await ok('verify receipt', { stdin: receipt });
  for (const how of [
    '',
    ' --group billing.group --from earliest --max 1',
    ' --share billing.queue --max 1',
  ])
    expect(await ok(`consume orders --user billing${how}`)).toBe('one\n');
  const client = await clientOf('billing');
  await client
    .producer({ transactionalId: 'billing.1' })
    .transaction((tx) => tx.send({ topic: 'invoices', value: 'transacted' }));
  await processOrders(client, 'billing.');
  expect(await ok('audit billing --kind denied')).toBe('');
});

async function processOrders(client: Relevo, prefix: string): Promise<void> {
  const processor = client.processor({
    group: `${prefix}processor`,
    topics: ['orders'],
    from: 'earliest',
    transactionalIdPrefix: prefix,
  });
  await Promise.race([
    processor.run({ handler: (_, { send }) => send({ topic: 'invoices', value: prefix }) }),
    expect.poll(() => ok('consume invoices'), LONG_WAIT).toContain(prefix),
  ]);
  await processor.close();
}

test('"suggest" grants what was used, and no more', async () => {
  await createUser('shop');
  await ok('acl deny shop --group forbidden');
  await ok('config set acl.mode=learn');
  onTestFinished(async () => {
    await ok('config set acl.mode=enforce');
  });
  await expect.poll(() => ok('doctor'), LONG_WAIT).toContain('acl.mode is learn');
  const client = await clientOf('shop');
  await client.producer().transaction((tx) => tx.send({ topic: 'invoices', value: 'learned' }));
  await processOrders(client, 'shop.');
  for (const group of ['*', 'a*', "-V'$(echo)", 'forbidden'])
    await ok(`consume orders --user shop --from earliest --max 1 --group=${group}`);
  await run('topic describe last --user shop');
  await expect.poll(() => ok('audit shop --resource last'), LONG_WAIT).toContain('wouldDeny');

  const { stdout, stderr } = await run('acl suggest');
  expect(stdout).toBe(
    String.raw`relevo acl allow shop --group='-V'\''$(echo)' --right 'read:group:a*' --right describe:group:forbidden --group shop.processor ` +
      "--produce invoices --right describe:topic:last --consume orders --transact 'relevo-*' --transact 'shop.processor:*'\n",
  );
  expect(stderr).toMatch(/group \*: no command.*group forbidden: a rule forbids/s);
  await runPrinted(stdout);
  expect(await ok('acl suggest')).toBe('');
  expect((await run('acl why shop --group ab')).exitCode).toBe(1);
});

test('"audit --follow" shows a new quota', async () => {
  const [stop, stdout] = [new AbortController(), new PassThrough()];
  let seen = '';
  stdout.on('data', (chunk) => (seen += String(chunk)));
  const following = ok(`audit --kind change --from @${Date.now()} --follow`, {
    stdout,
    signal: stop.signal,
  });
  await ok('quota set * --client-id batch --bytes-in 1MiB/s --mutations 0.5');
  await ok('quota unset * --client-id batch --mutations');
  expect(JSON.parse(await ok('quota list --json'))).toEqual({
    quotas: [{ user: '', clientId: 'batch', name: 'producer_byte_rate', rate: 2 ** 20 }],
  });
  await expect.poll(() => seen, LONG_WAIT).toMatch(/^(.* change +admin .*"batch".*\n){2}$/);
  stop.abort();
  await following;
});
