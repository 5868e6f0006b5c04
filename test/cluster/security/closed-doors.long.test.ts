/** What looks closed is closed: rules, log-outs and new users, at each door of three brokers. */
import { Relevo } from '@relevo/client';
import { kafkaAclBindingOf } from '@relevo/kafka-protocol/acl-bindings';
import { CreateAclsApi } from '@relevo/kafka-protocol/gen/apis';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, basicLogin, httpClient } from '../../lib/http.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';

const files = await secureFiles();
let cluster: TestCluster, relevo: Relevo;

const at = (id: number, headers = basicLogin(ADMIN.username, ADMIN.password)) =>
  httpClient([cluster.broker(id).httpAddress], { headers });
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const status = async (id: number, headers) =>
  (await at(id, headers).send('GET /v1/session')).status;
const everywhere = (headers) => Promise.all([1, 2, 3].map((id) => status(id, headers)));
const run = (words: string[], options = {}) =>
  command(words, {
    ...options,
    env: {
      RELEVO_BOOTSTRAP: cluster.bootstrap.join(),
      RELEVO_USER: ADMIN.username,
      RELEVO_PASSWORD_FILE: files.settings['sasl.admin.password.file'],
    },
  });

beforeAll(async () => {
  const settings = {
    ...API,
    ...LONG_TIMEOUTS,
    'listener.security.protocol.map': 'default:SASL_PLAINTEXT',
    'sasl.admin.password.file': files.settings['sasl.admin.password.file'],
    'sasl.plaintext.secrets.allowed': true,
    'connection.failed.authentication.delay.ms': 1,
    'security.stale.metadata.max.ms': 15_000,
  };
  cluster = await TestCluster.start({ settings });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, sasl: ADMIN, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic: 'public', partitions: 1 });
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

const DENIAL = {
  principal: 'User:ops',
  host: '*',
  action: 'read',
  type: 'topic',
  name: 'public',
  prefixed: false,
  deny: true,
} as const;

test.each([
  [{ principal: 'User:ops ' }, /space/],
  [{ principal: 'User: ops' }, /space/],
  [{ principal: 'Role:ops\u00A0' }, /space/],
  [{ principal: 'User:\u200Bops' }, /invisible/],
  [{ principal: 'user:ops' }, /User:NAME/],
  [{ principal: 'Group:ops' }, /User:NAME/],
  [{ principal: 'User:ops*' }, /role/],
  [{ principal: 'Role:*' }, /User:\*/],
  [{ name: 'pub*' }, /prefix/],
  [{ name: '*', prefixed: true }, /prefix/],
  [{ name: 'public ' }, /no topic/],
  [{ name: 'public,private' }, /no topic/],
  [{ host: 'localhost' }, /subnet/],
  [{ host: '10.0.0.*' }, /subnet/],
  [{ host: '0.0.0.0' }, /subnet/],
  [{ host: '::ffff:10.0.0.1' }, /subnet/],
  [{ type: 'group', action: 'write' }, /"write"/],
])('a rule with %j is refused at every door', async (fields, why) => {
  const rule = { ...DENIAL, ...fields };
  const kafka = await KafkaConnection.open(cluster.broker(1).kafkaAddress);
  onTestFinished(() => kafka.close());
  await kafka.logIn(ADMIN.username, ADMIN.password);
  const binding = kafkaAclBindingOf(rule);
  const creations = [{ ...binding, resourcePatternType: binding.patternType }];
  const [ofKafka] = (await kafka.call(CreateAclsApi, { creations })).results;
  expect(ofKafka).toEqual({ errorCode: 42, errorMessage: expect.stringMatching(why) });
  const { json } = await at(2).send('PATCH /v1/security', { addRules: [rule] });
  expect(json).toMatchObject({ status: 400, detail: expect.stringMatching(why) });
  await expect(relevo.admin.security.alterAcls({ add: [rule] })).rejects.toThrow(why);
  expect(await relevo.admin.security.acls()).not.toContainEqual(rule);
});

test('a name that no rule could have is refused for a new user and in a role', async () => {
  const { security } = relevo.admin;
  await expect(security.setPassword({ user: 'ops ', password: 'pw' })).rejects.toThrow(/space/);
  await expect(security.alterRole({ role: 'banned', add: [' ops'] })).rejects.toThrow(/space/);
  await expect(security.alterRole({ role: 'banned ', add: ['ops'] })).rejects.toThrow(/space/);
  expect((await run(['acl', 'deny', 'User: ops', '--consume', 'public'])).stderr).toMatch(/space/);
});

test('a denied subnet keeps a client out, and "acl why" says so', async () => {
  await relevo.admin.security.setPassword({ user: 'near', password: 'pw' });
  await relevo.admin.security.allow({ user: 'near', consume: 'public' });
  const read = async () =>
    (await at(3, basicLogin('near', 'pw')).send('GET /v1/topics/public/records')).status;
  const acl = (verb: string, host: string) =>
    run(['acl', ...verb.split(' '), 'near', '--consume', 'public', '--host', host]);
  expect(await acl('deny', '10.0.0.0/8')).toMatchObject({ exitCode: 0 });
  expect(await read()).toBe(200);
  await acl('deny', '127.0.0.0/8');
  expect(await read()).toBe(403);
  expect((await acl('why', '10.1.2.3')).stdout).toContain('--host 10.0.0.0/8');
  expect((await acl('why', '10.0.0.0/8')).stderr).toContain('one IP address');
  await acl('revoke --denial', '127.0.0.0/8');
  expect(await read()).toBe(200);
});

test.each(['HTTP', 'SDK', 'command'])('%s: of three who create a user, one wins', async (door) => {
  const user = `raced-by-${door}`;
  const create = {
    HTTP: (id, password) => at(id).ok('POST /v1/security/users', { user, password }),
    SDK: (_, password) => relevo.admin.security.createUser({ user, password }),
    command: async (_, stdin) => {
      const done = await run(['user', 'create', user, '--new-password-file', '-'], { stdin });
      if (done.exitCode !== 0) throw new Error(done.stderr);
    },
  }[door];
  const outcomes = await Promise.allSettled([1, 2, 3].map(async (id) => create(id, `pw${id}`)));
  const taken = expect.stringContaining('exists already');
  expect(outcomes.flatMap((one) => one.reason?.message ?? [])).toEqual([taken, taken]);
  await expect(create(1, 'later')).rejects.toThrow('exists already');
  expect(await Promise.all([1, 2, 3].map((id) => status(id, basicLogin(user, `pw${id}`))))).toEqual(
    outcomes.map((one) => (one.status === 'fulfilled' ? 200 : 401)),
  );
});

test('a log-out needs no right, and ends one session with its streams at every broker', async () => {
  await relevo.admin.security.setPassword({ user: 'reader', password: 'pw' });
  await relevo.admin.security.allow({ user: 'reader', consume: 'public' });
  const withPassword = at(1, basicLogin('reader', 'pw'));
  const logIn = async () => bearer((await withPassword.ok('POST /v1/session')).token);
  const [earlier, ended, later] = [await logIn(), await logIn(), await logIn()];
  await relevo.producer().send({ topic: 'public', value: 'one' });
  const events = at(2, ended).events('/v1/topics/public/events?from=earliest');
  await events.next();

  await at(1, ended).ok('DELETE /v1/session');
  expect(await everywhere(ended)).toEqual([401, 401, 401]);
  expect(JSON.stringify(await Array.fromAsync(events))).toContain('logged out');
  for (const other of [earlier, later]) expect(await everywhere(other)).toEqual([200, 200, 200]);
  expect((await withPassword.send('DELETE /v1/session')).status).toBe(400);
});

test("a broker that was down at the admin's log-out never takes that token", async () => {
  const logIn = async (id = 1) => bearer((await at(id).ok('POST /v1/session')).token);
  const [ended, kept] = [await logIn(), await logIn()];
  await cluster.broker(3).stop();
  await until('broker 3 to be fenced', async () =>
    (await relevo.admin.describeCluster()).brokers.some(({ id, fenced }) => id === 3 && fenced),
  );
  await at(1, ended).ok('DELETE /v1/session');
  for (const id of [1, 2]) await cluster.broker(id).kill();

  cluster.broker(3).start();
  const seen = new Set<number>();
  await until('a refusal', async () => seen.add(await status(3, ended)).has(401), { everyMs: 200 });
  expect(seen).toEqual(new Set([503, 401]));
  // The admin can still use the console while the controllers are down.
  expect(await status(3, await logIn(3))).toBe(200);

  for (const id of [1, 2]) cluster.broker(id).start();
  await cluster.ready();
  expect(await everywhere(ended)).toEqual([401, 401, 401]);
  expect(await everywhere(kept)).toEqual([200, 200, 200]);
});
