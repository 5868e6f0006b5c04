/** The guides for those who run a cluster. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { VERSION } from '@relevo/base/version';
import { expect, test } from 'vitest';
import { operate } from '../cluster/backup/operator.ts';
import { GRPCURL } from '../interop/clients.ts';
import { required } from '../interop/install.ts';
import { ROOT } from '../lib/paths.ts';
import { freeStartPort } from '../lib/ports.ts';
import { storeDirectory } from '../lib/store-directory.ts';
import { WAIT, followGuide } from './reader.ts';
import { createTopics, valuesOf } from './records.ts';

followGuide('docs/operating/archive.md', async (reader) => {
  // Otherwise the first cluster would count as alive for a quarter of an hour.
  reader.env.RELEVO_ARCHIVE_HEARTBEAT_INTERVAL_MS = '1000';
  const first = await reader.keepRunning('start');
  reader.replace('POINT', /\d{8}-\d{6}-\w+/.exec(await reader.upTo('backup create'))[0]);
  await reader.upTo('consume');
  reader.replace('FOLDER', JSON.parse(await reader.own('relevo backup status --json')).generation);
  await first.stop();

  await reader.keepRunning('--fresh');
  reader.replace('broker.yaml', 'shop/broker-1.yaml');
  expect(await reader.upTo('verify')).toContain('intact');
  expect(await reader.upTo('drill')).toContain('passed');
  await expect.poll(() => reader.own('relevo backup folders'), WAIT).toContain('silent');
  await reader.toTheEnd();
});

followGuide('docs/operating/erasure.md', async (reader) => {
  await reader.startCluster();
  const { text } = await reader.reach('status');
  await expect.poll(() => reader.own(text), WAIT).not.toContain('problem');
  expect(await reader.own('relevo config get erasure.deadline.ms --json')).toContain('2592000000');
});

followGuide('docs/operating/failover.md', async (reader) => {
  for (const printed of [9193, 9293]) {
    const port = await freeStartPort(1);
    reader.replace(printed, port);
    reader.replace(printed - 1, port - 1);
    await reader.keepRunning('start');
  }
  expect(await reader.upTo('consume')).toBe('1\n2\n3\n4\n5\n');
});

followGuide('docs/operating/zones.md', async (reader) => {
  await reader.keepRunning('start');
  expect((await reader.upTo('doctor')).match(/its loss would lose nothing/g)).toHaveLength(3);
  expect(await reader.upTo('doctor')).toMatch(/only complete replicas.*fragile-0/);
  expect(await reader.own('relevo doctor --strict # fails')).toContain('fragile-0');
  await reader.toTheEnd();
});

followGuide('docs/operating/machines.md', async (reader) => {
  const ids = [1, 2, 3];
  const first = await freeStartPort(ids.length);
  const addressOf = (id: number, port: number) =>
    `127.0.0.1:${first + 10 * (id - 1) + port - 9093}`;
  for (const id of ids)
    for (const port of [9092, 9093, 9094])
      reader.replace(`broker-${id}:${port}`, addressOf(id, port));
  reader.replace('/var/lib/relevo', reader.home);
  reader.replace('/opt/relevo/node_modules/.bin', join(reader.home, 'bin'));
  await reader.upTo('secret create');
  const [config, unit] = [reader.take('cluster.id'), reader.take('[Service]')];
  for (const id of ids) {
    const own = config
      .replace(/(?<=^node\.id: |^log\.dir: broker-)1/gm, String(id))
      .replace('rack: a', `rack: ${'abc'[id - 1]}`)
      .replace(/(?<=^listener.*:)\d+\b(?!\.)/gm, (port) => String(Number(port) + 10 * (id - 1)));
    reader.write(`broker-${id}.yaml`, own);
    // The test takes the place of systemd.
    reader.open(/^ExecStart=(.*)/m.exec(unit)[1].replace('%i', String(id)));
  }
  await expect
    .poll(() => reader.own('relevo cluster status --check -b broker-1:9093'), WAIT)
    .toBeTruthy();
  expect((await reader.upTo('doctor')).match(/its loss would lose nothing/g)).toHaveLength(3);
});

followGuide('docs/operating/production.md', async (reader) => {
  const { cluster } = await operate(storeDirectory(), { brokers: 3 });
  reader.env.RELEVO_BOOTSTRAP = cluster.bootstrap.join();
  reader.replace('broker.yaml', cluster.broker(1).configFile);
  // The test takes the place of systemd.
  await reader.reach('systemctl kill --signal KILL relevo@3');
  await cluster.broker(3).kill();
  expect(Number(await reader.upTo('consume'))).toBe(2000);
  await reader.reach('systemctl start relevo@3');
  cluster.broker(3).start();
  expect(await reader.upTo('backup drill')).toMatch(/drill +6 +2,?000/);
  await reader.toTheEnd();
});

test('the alerts to set up before production exist', () => {
  const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
  const rules = read('deploy/observability/alerts.yml');
  for (const name of read('docs/operating/production.md').match(/Relevo[A-Z]\w+/g))
    expect(rules).toContain(`alert: ${name}\n`);
});

followGuide('docs/reference/grpc.md', async (reader) => {
  reader.install('grpcurl', `exec "${required(GRPCURL.name, GRPCURL.installation)[0]}" "$@"`);
  const { relevo } = await reader.startCluster();
  await createTopics(relevo, 'orders');
  reader.replace('2099302421', JSON.parse(await reader.upTo('InitProducerId')).producerId);
  const { text: send } = await reader.reach('Produce/Send');
  const receipts = await reader.own(send);
  expect(await reader.own(send)).toBe(receipts);
  expect(await valuesOf(relevo, 'orders')).toEqual(['paid', 'sent']);
});

followGuide('docs/operating/security.md', async (reader) => {
  reader.install('grpcurl', `exec "${required(GRPCURL.name, GRPCURL.installation)[0]}" "$@"`);
  await reader.keepRunning('start');
  expect(await reader.upTo('audit')).toContain('billing');
  expect(await reader.upTo('grpcurl')).toContain('"brokers"');
  await reader.toTheEnd();
  expect(await reader.own('relevo acl list')).toContain('devices/+/location');
});

followGuide('packages/cli/README.md', async (reader) => {
  const { relevo, cluster } = await reader.startCluster();
  await createTopics(relevo, 'orders');
  const timestamp = Date.now() - 90 * 60_000;
  await relevo.producer().send({ topic: 'orders', value: 'old', timestamp });
  await relevo.producer().send({ topic: 'orders', value: 'new' });
  await reader.own('relevo consume orders --group billing --from earliest --max 1');
  expect(await reader.upTo('--last')).toBe('old\nnew\n');
  expect(await reader.upTo('--until')).toBe('old\n');
  expect(await reader.upTo('group lag')).toContain('billing');
  for (const id of [1, 2]) reader.replace(`broker-${id}:9093`, cluster.bootstrap[0]);
  expect(await reader.upTo('topic list')).toContain('orders-copy');
  expect(await valuesOf(relevo, 'orders-copy')).toEqual(['old', 'new']);
  await reader.upTo('completion');

  const secure = (await reader.startCluster({ secure: true })).cluster;
  delete reader.env.RELEVO_BOOTSTRAP;
  reader.replace('broker-1:9093', secure.bootstrap[0]);
  reader.replace('ca.pem', secure.caFile);
  reader.replace('user=anna', 'user=admin');
  await reader.upTo('password=-', secure.credentials.sasl.password);
  const audit = await reader.keepRunning('audit');
  await reader.own('relevo topic create t --user billing --password-file billing.password # fails');
  await expect.poll(() => audit.stdout, WAIT).toContain('billing');
});

followGuide('packages/cli/README.npm.md', async (reader) => {
  // test/cluster/install/main.ts builds and installs this tarball.
  await reader.reach(`npm install ./relevo-${VERSION}.tgz`);
  await reader.keepRunning('start');
  const consumer = await reader.keepRunning('consume');
  await expect.poll(() => consumer.stdout, WAIT).toBe('paid\n');
  await reader.toTheEnd();
});
