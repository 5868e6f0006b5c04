import type { Application } from '../application.ts';

const OUTPUTS = ['debits', 'credits'];

/** Writes one debit and one credit for each transfer, in a transaction with its offset. */
export const pipeline = (): Application => ({
  setUp: (site) => site.create(['transfers', ...OUTPUTS]),
  write: (site, ids) => site.write('transfers', ids),
  run({ relevo }, stopped) {
    const processor = relevo.processor({
      group: 'ledger',
      topics: ['transfers'],
      from: 'earliest',
    });
    return Promise.all([
      processor.run({
        handler({ key, value }, { send }) {
          for (const topic of OUTPUTS) send({ topic, key, value });
        },
      }),
      stopped.then(() => processor.close()),
    ]);
  },
  output: (site) => Promise.all(OUTPUTS.map((topic) => site.ids(topic))),
  expected: ({ kept }) => [kept, kept],
});
