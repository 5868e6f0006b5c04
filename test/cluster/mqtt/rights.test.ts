/** Topics have one partition, so a forbidden message would arrive before the allowed one that follows it. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { PERSISTENT, connectInbox } from '../../lib/mqtt-inbox.ts';
import { WITH_MQTT, mqttPorts } from '../../lib/mqtt-ports.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';

const files = await secureFiles();
const { password } = ADMIN;
const REFUSED = /not authorized/i;
let cluster: TestCluster, relevo: Relevo;
let connections = 0;

beforeAll(async () => {
  cluster = await TestCluster.start({
    ...WITH_MQTT,
    settings: { ...files.settings, ...LONG_TIMEOUTS, 'mqtt.topics': 'vault/#=vault' },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
  for (const topic of ['mqtt', 'vault']) await relevo.admin.createTopic({ topic, partitions: 1 });
});
afterAll(async () => {
  await relevo?.close();
  await cluster.destroy();
});

async function run(line: string, exitCode = 0): Promise<string> {
  const env = {
    RELEVO_BOOTSTRAP: cluster.bootstrap.join(),
    RELEVO_CA: files.settings['ssl.ca.location'],
    RELEVO_USER: 'admin',
    RELEVO_PASSWORD: password,
  };
  const result = await command(line.split(' '), { env });
  expect(result.exitCode, result.stdout + result.stderr).toBe(exitCode);
  return result.stdout + result.stderr;
}

async function createUser(user: string, tasks?: string): Promise<void> {
  await relevo.admin.security.setPassword({ user, password });
  if (tasks) await run(`acl allow ${user} ${tasks}`);
}

/** Each connection goes to the next broker. */
async function deviceOf(username: string, options = {}) {
  const device = await connectInbox(mqttPorts(cluster)[connections++ % 3], {
    ...files.tls,
    username,
    password,
    ...options,
  });
  onTestFinished(() => void device.client.end(true));
  return device;
}

const untilOffline = (clientId: string) =>
  until(
    `${clientId} to leave`,
    async () => (await relevo.admin.mqtt.describe(clientId)).state !== 'connected',
  );

test('a device publishes only under its user and client id, and refusals are audited', async () => {
  await createUser('anna', '--mqtt-publish up/{user}/{clientId}/#');
  const admin = await deviceOf('admin');
  await admin.subscribe('up/#');
  const pump = await deviceOf('anna', { clientId: 'pump' });
  for (const name of ['up/ben/pump', 'up/anna/fan'])
    await expect(pump.publish(name, 'no')).rejects.toThrow(REFUSED);
  const wild = await deviceOf('anna', { clientId: '+' });
  await expect(wild.publish('up/anna/pump', 'no')).rejects.toThrow(REFUSED);
  await expect(pump.subscribe('up/#')).rejects.toThrow(REFUSED);
  const { client: old } = await deviceOf('anna', { protocolVersion: 4 });
  old.publish('up/ben/pump', 'no', { qos: 1 });
  await until('the end of the 3.1.1 connection', () => !old.connected);

  await pump.publish('up/anna/pump', 'yes');
  expect(await admin.takeThrough('up/anna/pump=yes')).toHaveLength(1);
  await until('the audit event', async () => /denied.*up\/anna\/fan/.test(await run('audit anna')));
});

test('rules of topics count too, and acl why knows it', async () => {
  await createUser('ben', '--produce mqtt --mqtt-publish vault/#');
  await run('acl deny ben --produce vault --mqtt-publish doors/+');
  const ben = await deviceOf('ben');
  await ben.publish('lamps/1', 'on');
  await run('acl why ben --mqtt-publish lamps/1');
  for (const [name, denial] of [
    ['vault/1', '--produce vault'],
    ['doors/1', 'doors/+'],
  ]) {
    await expect(ben.publish(name, 'open')).rejects.toThrow(REFUSED);
    expect(await run(`acl why ben --mqtt-publish ${name}`, 1)).toContain(denial);
  }
});

test('retained, live and replayed messages follow the rules of the moment', async () => {
  await createUser(
    'cleo',
    '--mqtt-subscribe home/a --mqtt-subscribe home/b --mqtt-subscribe home/z',
  );
  const admin = await deviceOf('admin');
  const round = async (payload: string) => {
    for (const name of ['a', 'b', 'c', 'z']) await admin.publish(`home/${name}`, payload, true);
  };
  const session = { ...PERSISTENT, clientId: 'panel' };
  await round('kept');
  const panel = await deviceOf('cleo', session);
  await panel.subscribe('home/#');
  await admin.publish('home/z', 'end');
  expect((await panel.takeThrough('home/z=end')).toSorted()).toEqual([
    'home/a=kept',
    'home/b=kept',
    'home/z=end',
    'home/z=kept',
  ]);

  await run('acl revoke cleo --mqtt-subscribe home/a');
  await round('live');
  expect(await panel.takeThrough('home/z=live')).toEqual(['home/b=live', 'home/z=live']);

  await panel.client.endAsync();
  await untilOffline('panel');
  await round('later');
  await run('acl deny cleo --mqtt-subscribe +/b');
  expect(await (await deviceOf('cleo', session)).takeThrough('home/z=later')).toEqual([
    'home/z=later',
  ]);
});

test('a will needs its right at the connect, and when it is sent', async () => {
  await createUser('dora', '--mqtt-publish gone/lost --mqtt-publish gone/kept');
  const admin = await deviceOf('admin');
  await admin.subscribe('gone/#');
  const withWill = (clientId: string) =>
    deviceOf('dora', { clientId, will: { topic: `gone/${clientId}`, payload: 'bye', qos: 1 } });
  await expect(withWill('never')).rejects.toThrow(REFUSED);
  const devices = [await withWill('lost'), await withWill('kept')];
  await run('acl revoke dora --mqtt-publish gone/lost');
  for (const { client } of devices) {
    client.stream.destroy();
    await untilOffline(client.options.clientId);
  }
  expect(await admin.takeThrough('gone/kept=bye')).toHaveLength(1);
});

test('a shared subscription needs its group, and a message goes to a member that may read it', async () => {
  await createUser('emil', '--mqtt-subscribe jobs/open');
  const session = { ...PERSISTENT, clientId: 'worker' };
  const [emil, admin] = [await deviceOf('emil', session), await deviceOf('admin')];
  await expect(emil.subscribe('$share/crew/jobs/#')).rejects.toThrow(REFUSED);
  await run('acl allow emil --group crew');
  for (const member of [emil, admin]) await member.subscribe('$share/crew/jobs/#');
  for (const job of ['1', '2', '3', '4']) {
    await admin.publish('jobs/closed', job);
    await admin.takeThrough(`jobs/closed=${job}`);
  }
  await admin.client.unsubscribeAsync('$share/crew/jobs/#');
  await admin.publish('jobs/closed', '5');
  await admin.publish('jobs/open', '6');
  expect(await emil.takeThrough('jobs/open=6')).toHaveLength(1);

  await run('acl revoke emil --group crew');
  await until('the end of the connection', () => !emil.client.connected);
  await deviceOf('emil', session);
  expect((await relevo.admin.mqtt.describe('worker')).subscriptions).toEqual([]);
});

test('a session belongs to its user, and a connection ends with the user', async () => {
  for (const user of ['finn', 'gus']) await createUser(user, '--mqtt-subscribe mail');
  const session = { ...PERSISTENT, clientId: 'phone' };
  const finn = await deviceOf('finn', session);
  await finn.subscribe('mail');
  await expect(deviceOf('gus', session)).rejects.toThrow(REFUSED);
  await until('the audit event', async () => /another user/.test(await run('audit gus')));
  await finn.client.endAsync();
  await (await deviceOf('admin')).publish('mail', 'hello');
  await expect(deviceOf('gus', { clientId: 'phone' })).rejects.toThrow(REFUSED);
  const back = await deviceOf('finn', session);
  await back.takeThrough('mail=hello');
  await relevo.admin.security.deleteUser({ user: 'finn' });
  await until('the end of the connection', () => !back.client.connected);
});

test('the sessions and wills of a deleted user end, and a new user of its name inherits none', async () => {
  await run('acl allow * --mqtt-subscribe news --mqtt-publish last/#');
  for (const user of ['hana', 'ivo']) await createUser(user);
  const admin = await deviceOf('admin');
  await admin.subscribe('last/#');
  for (const clientId of ['tablet', 'watch', 'lamp']) {
    const will = { topic: `last/${clientId}`, payload: 'bye', qos: 1 };
    const device = await deviceOf('hana', { ...PERSISTENT, clientId, will });
    await device.subscribe('news');
    if (clientId !== 'watch') await device.client.endAsync();
  }
  await relevo.admin.security.deleteUser({ user: 'hana' });
  await createUser('hana');
  for (const [user, clientId] of [
    ['ivo', 'tablet'],
    ['hana', 'watch'],
  ]) {
    await deviceOf(user, { ...PERSISTENT, clientId });
    expect(await relevo.admin.mqtt.describe(clientId)).toMatchObject({ user, subscriptions: [] });
  }
  await until('the end of the session', async () =>
    /ended.*user was deleted/.test(await run('mqtt clients lamp')),
  );
  await admin.publish('last/word', 'end');
  expect(await admin.takeThrough('last/word=end')).toHaveLength(1);
  await expect(deviceOf('ivo', { clientId: 'watch' })).rejects.toThrow(REFUSED);
  await run('acl revoke * --mqtt-subscribe news --mqtt-publish last/#');
});

test('relevo mqtt delete ends a session and its connection, and frees the client id', async () => {
  await createUser('jana');
  const session = { ...PERSISTENT, clientId: 'kiosk' };
  const admin = await deviceOf('admin');
  await admin.subscribe('kiosk');
  const kiosk = await deviceOf('admin', { ...session, will: { topic: 'kiosk', payload: 'off' } });
  await kiosk.subscribe('prices');
  await run('mqtt delete kiosk');
  await admin.takeThrough('kiosk=off');
  await until('the end of the connection', () => !kiosk.client.connected);
  await deviceOf('jana', session);
  expect((await relevo.admin.mqtt.describe('kiosk')).subscriptions).toEqual([]);
  expect(await run('mqtt delete nobody', 1)).toContain('there is no MQTT client');
});

test('relevo mqtt lists and describes clients, and escapes their ids', async () => {
  const clientId = 'meter-1\u202e';
  const meter = await deviceOf('admin', { ...PERSISTENT, clientId });
  await meter.subscribe('vault/+');
  await meter.client.endAsync();
  await untilOffline(clientId);
  await (await deviceOf('admin', { clientId: 'meter-2' })).publish('vault/1', 'x');

  const first = await run('mqtt clients meter --limit 1');
  expect(first).toMatch(
    /meter-1\S+ +offline +admin.*2 clients, 1 connected; continue with --after/s,
  );
  expect(JSON.parse(await run(`mqtt clients meter --after ${clientId} --json`))).toMatchObject({
    clients: [{ clientId: 'meter-2', state: 'connected', version: '5' }],
  });
  const described = await run(`mqtt describe ${clientId}`);
  expect(described).toMatch(/last left .* ago: .*lag +1 record.*vault\/\+ +1/s);
  expect(first + described).not.toContain('\u202e');
  expect(await run('mqtt describe nobody', 1)).toContain('there is no MQTT client');
});

test('acl suggest grants what a fleet has used while acl.mode was learn', async () => {
  await createUser('fleet');
  await run('config set acl.mode=learn');
  for (const clientId of ['car-1', 'car-2']) {
    const car = await deviceOf('fleet', { clientId });
    await until('the mode learn', () => car.subscribe('roads/#'));
    await car.publish(`cars/${clientId}`, 'here');
  }
  await expect
    .poll(() => run('acl suggest fleet'), { timeout: 30_000 })
    .toContain(
      "relevo acl allow fleet --mqtt-publish 'cars/{clientId}' --mqtt-subscribe 'roads/#'\n",
    );
});
