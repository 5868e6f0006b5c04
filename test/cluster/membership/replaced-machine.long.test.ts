/** A voter's machine is replaced by one with its id, an empty disk and another address. No other file is edited. */
import { readFileSync, writeFileSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { BrokerProcess, TestCluster } from '../../lib/cluster.ts';
import { freePorts } from '../../lib/ports.ts';

const WAIT = { timeout: 40_000, interval: 250 };

/** A machine with a copy of the broker's settings, in which only its listeners and its directory differ. */
async function machineLike(cluster: TestCluster, old: BrokerProcess, more = '') {
  const ports = await freePorts(3);
  const [address = '', httpAddress = '', kafkaAddress = ''] = ports.map(
    (one) => `127.0.0.1:${one}`,
  );
  const directory = `${old.directory}-${ports[0]}`;
  const configFile = `${directory}.yaml`;
  const text = readFileSync(old.configFile, 'utf8')
    .replace(`"${old.address}"`, `"${address}"`)
    .replace(old.httpAddress, httpAddress)
    .replace(old.kafkaAddress, kafkaAddress)
    .replace(`"${old.directory}"`, `"${directory}"`);
  writeFileSync(configFile, text + more);
  const where = {
    address,
    httpAddress,
    kafkaAddress,
    directory,
    configFile,
    logFile: `${directory}.log`,
  };
  const machine = new BrokerProcess({
    ...where,
    id: old.id,
    cli: cluster.cli,
    nodeArguments: [],
    detached: false,
  });
  onTestFinished(async () => {
    if (machine.running) await machine.kill();
  });
  machine.start();
  return machine;
}

async function start() {
  const cluster = await TestCluster.start({ settings: { 'broker.session.timeout.ms': 3000 } });
  onTestFinished(() => cluster.destroy());
  const client = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => client.close());
  await client.admin.createTopic({ topic: 'orders', assignment: [[3, 1, 2]] });
  const producer = client.producer();
  const send = () => producer.send({ topic: 'orders', value: 'one' });
  await send();
  const run = async (...words: string[]): Promise<string> =>
    (await relevo([...words, '--bootstrap', cluster.broker(1).address])).stdout;
  return { cluster, client, send, run };
}

test('it rejoins with a vote and all records, and the old machine is refused', async () => {
  const { cluster, client, send, run } = await start();
  const old = cluster.broker(3);
  await old.kill();
  await send();
  const machine = await machineLike(cluster, old);
  const whole = async (): Promise<void> => {
    await expect
      .poll(() => client.admin.describeCluster(), WAIT)
      .toMatchObject({
        voters: [{ id: 1 }, { id: 2 }, { id: 3, address: machine.address }],
        underReplicated: 0,
      });
    await expect.poll(() => run('doctor'), WAIT).toContain('3 of 3 voters respond');
  };
  await whole();

  old.start();
  expect(await old.exited()).toBe(78);
  expect(old.logText()).toContain(`another broker with id 3 is alive at ${machine.address}`);
  await whole();

  // Broker 1 restarts with the old address in its settings, and needs the new machine for a majority.
  await cluster.broker(2).kill();
  await cluster.broker(1).kill();
  cluster.broker(1).start();
  await cluster.ready();
  expect(await send()).toMatchObject({ offset: 2 });
  expect(await run('consume', 'orders')).toBe('one\none\none\n');
}, 180_000);

test('if the others cannot reach it, its log and the doctor say what to correct', async () => {
  const { cluster } = await start();
  const old = cluster.broker(3);
  await old.kill();
  const machine = await machineLike(cluster, old, `advertised.grpc: "${old.kafkaAddress}"\n`);
  const advice = `cannot reach node 3 at ${old.kafkaAddress}: correct its advertised.grpc`;
  await expect.poll(() => machine.logText(), WAIT).toContain(advice);
  expect((await relevo(['doctor', '--bootstrap', machine.address])).stdout).toContain(advice);
  expect(machine.logText().split(advice).at(-1)).not.toContain('nothing to do');
}, 120_000);
