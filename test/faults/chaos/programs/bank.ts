/**
 * The applications of `--failover`. Arguments: brokers, and a prefix that makes the values of this process unique.
 * It prints the value of each acknowledged record. Like a forgotten client, it goes on trying after a refusal.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { Relevo } from '@relevo/client';

const TELLERS = 4;
const ABORT_EVERY = 7;
const PAUSE_MS = 25;

const [bootstrap, prefix] = process.argv.slice(2);
const relevo = await Relevo.connect({ bootstrap: bootstrap.split(',') });
const partitions = (await relevo.admin.listOffsets({ topic: 'ledger' })).length;
const report = (error: unknown): void => console.error(String(error));
let lastNumber = 0;

async function repeat(write: (number: number) => Promise<void>): Promise<never> {
  for (; ; await pause(PAUSE_MS)) await write(++lastNumber).catch(report);
}

for (let teller = 0; teller < TELLERS; teller++) {
  // The same ids at both sites meet whatever their earlier owners have left open.
  const producer = relevo.producer({ transactionalId: `teller-${teller}` });
  void repeat(async (number) => {
    const kind = number % ABORT_EVERY === 0 ? 'aborted' : 'transfer';
    const values = [-number, number].map((amount) => `${kind}-${prefix}-${number} ${amount}`);
    await producer.transaction(async (tx) => {
      for (const [at, value] of values.entries())
        await tx.send({ topic: 'ledger', partition: (number + at) % partitions, value });
      if (kind === 'aborted') throw new Error('aborted on purpose');
    });
    console.log(values.join('\n'));
  });
}

const plain = relevo.producer();
void repeat(async (number) => {
  const value = `note-${prefix}-${number} 0`;
  await plain.send({ topic: 'ledger', partition: number % partitions, value });
  console.log(value);
});

await relevo
  .processor({ group: 'clerks', topics: ['ledger'], from: 'earliest' })
  .run({
    handler: ({ partition, value }, { send }) => send({ topic: 'statements', partition, value }),
  })
  .catch(report);
