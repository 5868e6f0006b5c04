/** `relevo transaction`, and `consume` on topics with transactions, against a broker started by `relevo start`. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Relevo } from '@relevo/client';
import { relevo as run, type Outcome } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

const LONG_WAIT = { timeout: 30_000 };

let cluster: StartedCluster;
let client: Relevo;
beforeAll(async () => {
  cluster = await StartedCluster.start(1);
  client = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await client.admin.createTopic({ topic: 'orders', partitions: 1 });
});
afterAll(async () => {
  await client.close();
  await cluster.destroy();
});

const relevo = (line: string): Promise<Outcome> =>
  run(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap } });

async function ok(line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await relevo(line);
  if (exitCode !== 0) throw new Error(`"${line}" ended with ${exitCode}: ${stderr}`);
  return stdout;
}

test('an operator finds the transaction that blocks readers, and aborts it', async () => {
  const producer = client.producer({ transactionalId: 'shop', transactionTimeoutMs: 600_000 });
  for (const value of ['a', 'b', 'c'])
    await producer.transaction((tx) => tx.send({ topic: 'orders', value }));
  const open = producer.transaction(async (tx) => {
    await tx.send({ topic: 'orders', value: 'open' });
    await client.producer().send({ topic: 'orders', value: 'plain' });
    expect(await ok('consume orders')).toBe('a\nb\nc\n');
    expect(await ok('consume orders --isolation read_uncommitted')).toBe('a\nb\nc\nopen\nplain\n');
    for (const more of ['', ' --last 1', ' --from 7']) {
      const { stderr } = await relevo(`consume orders${more}`);
      expect(stderr).toContain('open transaction in orders-0 at offset 6');
    }
    for (const more of ['--max 1', '--until 6', '--isolation read_uncommitted']) {
      expect((await relevo(`consume orders ${more}`)).stderr).toBe('');
    }
    expect(await ok('transaction producers orders')).toContain('from offset 6');
    expect(await ok('transaction list --state Ongoing')).toMatch(/shop +Ongoing/);
    expect(await ok('transaction list --older-than 1h')).toBe('no transactions found\n');
    expect(await ok('transaction describe shop')).toMatch(/partitions +orders-0/);
    expect(JSON.parse(await ok('transaction find-hanging --json'))).toEqual([]);
    // It does not hang.
    expect(await relevo('transaction abort --topic orders -p 0 --start-offset 6')).toMatchObject({
      exitCode: 1,
    });
    expect(JSON.parse(await ok('transaction abort shop --json'))).toMatchObject({
      transactionalId: 'shop',
    });
  });
  await expect(open).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
  await expect.poll(() => ok('consume orders'), LONG_WAIT).toBe('a\nb\nc\nplain\n');
  expect(await ok('consume orders --last 3')).toBe('b\nc\nplain\n');
  expect(await ok('consume orders --from 5 --until 7')).toBe('');
});

test('control characters of an id do not reach the terminal', async () => {
  await client.producer({ transactionalId: 'a\u001B[2Jb' }).transaction(() => undefined);
  expect(await ok('transaction list')).toContain('a\\u001b[2Jb');
});

test.each([
  ['transaction describe nobody', 1, 'nobody'],
  ['transaction abort', 2, 'either a transactional id'],
  ['transaction abort shop --topic orders', 2, 'either a transactional id'],
  ['transaction list --older-than soon', 2, '--older-than soon'],
])('%s fails with a message', async (line, exitCode, text) => {
  const outcome = await relevo(line);
  expect(outcome.exitCode).toBe(exitCode);
  expect(outcome.stderr).toContain(text);
});
