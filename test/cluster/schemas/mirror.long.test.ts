/** A mirror copies schemas and ACLs between two clusters with TLS and logins. */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { pause } from '../../lib/wait.ts';

const eventually = <Value>(read: () => Value) =>
  expect.poll(read, { timeout: 60_000, interval: 200 });
const avro = (subject: string, name: string) =>
  ({ subject, type: 'AVRO', text: `{"type":"fixed","name":"${name}","size":1}` }) as const;

async function start() {
  const cluster = await startCluster({ brokers: 1, secure: true });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap, ...cluster.credentials });
  onTestFinished(() => client.close().then(() => cluster.stop()));
  return { cluster, client, admin: client.admin };
}

async function pair() {
  const [{ cluster, client, admin: there }, { admin: here }] = await Promise.all([
    start(),
    start(),
  ]);
  for (const topic of ['shop.bills', 'shop.orders'])
    await there.createTopic({ topic, partitions: 1 });
  const tls = { ca: readFileSync(cluster.caFile, 'utf8') };
  const { username, password } = cluster.credentials.sasl;
  const source = {
    bootstrap: [...cluster.kafkaBootstrap],
    tls,
    mechanism: 'SCRAM-SHA-256',
    username,
    password,
  };
  const registry = {
    url: cluster.httpUrl,
    tls,
    authorization: `Basic ${btoa(`${username}:${password}`)}`,
  };
  const options = { topics: ['shop.bills', 'shop.orders'], refreshMs: 1000 };
  const create = (more: object, validateOnly = false) =>
    here.mirrors.create('old', { source, options, ...more }, { validateOnly });
  const promote = (topics: string[]) =>
    here.mirrors.promote('old', { topics, execute: true, quietMs: 100, timeoutMs: 20_000 });
  const status = async (part: 'warnings' | 'problems') =>
    (await here.mirrors.status('old'))[part].join('\n');
  return { there, here, client, source, registry, options, create, promote, status };
}

async function contentOf({ schemas }) {
  const versions = (await schemas.list({ deleted: true })).flatMap(
    ({ subject, versions: all, settings }) =>
      all.map(async ({ version }) => [
        await schemas.get({ subject, version, deleted: true }),
        settings.compatibility,
      ]),
  );
  return Promise.all(versions);
}

test('schemas keep their ids, and those of this cluster stay out of their way', async () => {
  const { there, here, registry, create, promote, status } = await pair();
  await there.schemas.alter({ compatibility: 'NONE' });
  for (const type of ['int32', 'int64']) {
    const [subject, syntax] = ['shop/money.proto', 'syntax = "proto3";'];
    const { version } = await there.schemas.register({
      subject,
      type: 'PROTOBUF',
      text: `${syntax} message Money { ${type} cents = 1; }`,
    });
    await there.schemas.register({
      subject: 'shop.bills-value',
      type: 'PROTOBUF',
      text: `${syntax} import "${subject}"; message Bill { Money sum = 1; }`,
      references: [{ name: subject, subject, version }],
    });
  }
  for (const subject of ['shop.bills-value', 'shop/money.proto'])
    await there.schemas.delete({ subject, version: 1 });
  expect((await create({ registry: {} }, true)).warnings.join()).toContain('--registry');
  await expect(create({ registry: { ...registry, authorization: '' } })).rejects.toThrow(
    'HTTP 401',
  );
  await expect(create({ registry: { ...registry, tls: undefined } })).rejects.toThrow(
    'certificate',
  );
  await create({ registry }, true);
  expect(await contentOf(here)).toEqual([]);
  await create({ registry });
  await eventually(() => contentOf(here)).toEqual(await contentOf(there));

  await there.schemas.register(avro('shop.orders-value', 'a'));
  await there.schemas.delete({ subject: 'shop.bills-value', version: 2 });
  await there.schemas.alter({ subject: 'shop/money.proto', compatibility: 'FULL' });
  await eventually(() => contentOf(here)).toEqual(await contentOf(there));
  await expect(here.schemas.register(avro('shop.orders-value', 'b'))).rejects.toThrow(
    'at the source',
  );

  expect((await here.schemas.register(avro('both', 'c'))).id).toBeGreaterThan(1_000_000);
  await there.schemas.register(avro('both', 'd'));
  await eventually(() => status('problems')).toMatch(
    /both version 1.*delete this version permanently/,
  );
  for (const permanent of [false, true])
    await here.schemas.delete({ subject: 'both', version: 1, permanent });
  await eventually(() => status('problems')).toBe('');

  await promote(['shop.orders']);
  const { id } = await here.schemas.register(avro('shop.orders-value', 'b'));
  await there.schemas.register(avro('shop.orders-value', 'e'));
  await promote([]);
  expect(await here.schemas.get({ subject: 'shop.orders-value' })).toMatchObject({
    id,
    version: 2,
  });
  expect(await here.schemas.register(avro('both', 'f'))).toMatchObject({ version: 2 });
});

test('an id with another meaning here is a blocker', async () => {
  const { there, here, registry, create } = await pair();
  await there.schemas.register(avro('theirs', 'a'));
  await here.schemas.register(avro('ours', 'b'));
  await expect(create({ registry })).rejects.toThrow(/theirs version 1.*id 1/);
});

test('a slow registry is spared, no record overtakes its schema, and only a broken schema of a mirrored topic blocks', async () => {
  const { here, client, create, status } = await pair();
  await using origin = await startCluster({ brokers: 1 });
  const owner = await Relevo.connect({ bootstrap: origin.bootstrap });
  onTestFinished(() => owner.close());
  const { schemas } = owner.admin;
  for (let at = 0; at < 210; at++)
    await schemas.register(avro(`s${at}`, at === 0 ? 'broken' : `n${at}`));
  const indexedMs: number[] = [];
  // The proxy gives some schemas a format that Relevo does not have.
  const proxy = createServer(({ url = '' }, response) => {
    const isIndex = url.includes('/schemas?') && url.includes('offset=0&');
    if (isIndex) indexedMs.push(performance.now());
    if (url.startsWith('/page')) return void response.end('secret');
    if (url.startsWith('/moved'))
      return void response.writeHead(302, { location: '/secret' }).end('secret');
    pause(isIndex ? 400 : 0)
      .then(() => fetch(origin.httpUrl + url))
      .then(async (answer) =>
        response
          .writeHead(answer.status)
          .end((await answer.text()).replace(/"schema":(?=[^}]*broken)/, '"schemaType":"XML",$&')),
      )
      .catch((error: Error) => response.destroy(error));
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => proxy.close().closeAllConnections());
  const url = `http://127.0.0.1:${(proxy.address() as { port: number }).port}`;
  for (const path of ['/page', '/moved'])
    await expect(create({ registry: { url: url + path } })).rejects.toThrow(
      /^(?!.*secret).*(not JSON|HTTP 302)/s,
    );
  expect((await create({ registry: { url } })).warnings.join()).toContain('s0 version 1');
  await eventually(() => status('warnings')).toContain('s0 version 1');

  // An import may use any id, so the next ids of a registry do not tell whether it has changed.
  await schemas.alter({ subject: 'shop.orders-value', mode: 'IMPORT' });
  const { id } = await schemas.register({
    ...avro('shop.orders-value', 'fresh'),
    id: 900,
    version: 1,
  });
  await client
    .producer()
    .send({ topic: 'shop.orders', value: Uint8Array.of(0, 0, 0, id >> 8, id, 1) });
  await eventually(() => here.listOffsets({ topic: 'shop.orders', at: 'latest' })).toMatchObject([
    { offset: 1 },
  ]);
  expect(await here.schemas.get({ id })).toMatchObject({ subject: 'shop.orders-value' });
  await eventually(() => indexedMs.length).toBeGreaterThan(2);
  expect(indexedMs[2] - indexedMs[1]).toBeGreaterThan(10 * 400 - 50);
  await schemas.register(avro('shop.bills-value', 'broken2'));
  await eventually(() => status('problems')).toContain('shop.bills-value version 1');
});

/** The text is `USER [!]ACTION TYPE NAME[*]`. */
function rule(text: string) {
  const [user, action, type, name] = text.split(' ');
  const prefixed = /.\*$/.test(name);
  return {
    principal: `User:${user}`,
    host: '*',
    deny: action[0] === '!',
    action: action.replace('!', ''),
    type,
    prefixed,
    name: prefixed ? name.slice(0, -1) : name,
  } as never;
}

test('ACLs follow, without opening other topics or removing rules of this cluster', async () => {
  const { there, here, options, source, create, promote, status } = await pair();
  const alter = ({ security }, part: string, texts: string[]) =>
    security.alterAcls({ [part]: texts.map(rule) });
  const expectRules = (texts: string[]) =>
    eventually(async () => new Set(await here.security.acls())).toEqual(new Set(texts.map(rule)));
  const same = [
    'ann write topic shop.*',
    'ann !all topic shop.secret',
    'ann write transactionalId tx*',
    'ann read group app*',
    'bob read group billing',
    'cy read topic shop.orders',
  ];
  const others = [
    'ann alter cluster kafka-cluster',
    'eve read topic hr',
    'eve read group *',
    'eve write transactionalId hr',
  ];
  const ours = ['dan read topic shop.bills'];
  await alter(there, 'add', [...same, ...others, ...ours, 'bob all topic *']);
  await there.security.setPassword({ user: 'bob', password: 'secret' });
  await alter(here, 'add', ours);
  await here.createTopic({ topic: 'payroll', partitions: 1 });
  expect((await create({}, true)).warnings.join()).toMatch(/new password here: bob.*--acls/);
  const withAcls = { options: { ...options, acls: true } };
  const asBob = await create(
    { ...withAcls, source: { ...source, username: 'bob', password: 'secret' } },
    true,
  );
  expect(asBob.warnings.join()).toContain('may not describe the source cluster');
  expect(asBob.blockers.join()).toContain('does not show its ACLs');
  expect((await create(withAcls)).warnings.join()).toContain('instead: User:bob may all topic *');
  await expectRules([...same, ...ours, 'bob all topic shop.bills', 'bob all topic shop.orders']);

  await alter(here, 'add', ['bob read group billing']);
  await alter(there, 'remove', [...ours, 'bob all topic *', 'bob read group billing']);
  await expectRules([...same, ...ours]);
  await here.createTopic({ topic: 'shop.local', partitions: 1 });
  await eventually(() => status('warnings')).toContain(
    'own topics: User:ann may write topic shop.*',
  );
  await promote(['shop.orders']);
  await alter(there, 'remove', ['cy read topic shop.orders']);
  await eventually(() => status('warnings')).toContain('promoted: User:cy');
  await expectRules([...same, ...ours]);
  await alter(there, 'add', ['ann !write topic shop.*', 'fay read topic shop.or*']);
  await expectRules([...same, ...ours, 'ann !write topic shop.bills']);
  const changes = [];
  for await (const event of here.security.audit())
    if (event.user === 'mirror:old') changes.push(event.operation);
  expect(changes).toEqual(expect.arrayContaining(['alterSecurity']));
});

test('a version that only the rejoined site has moves beside its saved records', async () => {
  const { there, here, registry, create, promote } = await pair();
  const subject = 'shop.orders-value';
  await there.schemas.alter({ compatibility: 'NONE' });
  await there.schemas.register(avro(subject, 'Shared'));
  await create({ registry });
  await promote([]);
  const own = await here.schemas.register(avro(subject, 'Own'));
  const { id, version } = await there.schemas.register(avro(subject, 'Theirs'));

  await here.mirrors.rejoin('old', {}, { execute: true, endDrill: true });
  await eventually(() => here.schemas.get({ subject, version })).toMatchObject({ id });
  const saved = (await here.schemas.list()).find((one) => one.subject !== subject).subject;
  expect(saved).toMatch(/^stranded\..*\.shop\.orders-value$/);
  expect(await here.schemas.get({ subject: saved, version })).toMatchObject({
    id: own.id,
    text: expect.stringContaining('Own'),
  });
});
