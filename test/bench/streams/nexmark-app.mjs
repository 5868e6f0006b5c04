/**
 * Nexmark queries in `@relevo/streams`. Arguments: QUERY BROKERS disk|memory STATE_DIR.
 *
 * A line of input starts an application with that id, which also names its output topic. At its first record, it prints the id
 * of this process. The next line closes it.
 */
import { createInterface } from 'node:readline';
import { Relevo } from '@relevo/client';
import { hopping, session, streams, tumbling } from '@relevo/streams';

const LOCAL = new Set(['OR', 'ID', 'CA']);

const QUERIES = {
  /** The bids for some auctions. */
  q2: (source) =>
    source('bids')
      .filter((bid) => bid.auction % 123 === 0)
      .map(({ auction, price }) => ({ auction, price })),

  /** Who sells in one category, in three states? */
  q3(source) {
    const sellers = source('persons')
      .filter((person) => LOCAL.has(person.state))
      .map(({ name, city, state }) => ({ name, city, state }))
      .toTable('sellers');
    return source('auctions')
      .filter((auction) => auction.category === 10)
      .keyBy((auction) => auction.seller)
      .map((auction) => auction.id)
      .join(sellers, (auction, { name, city, state }) => ({ name, city, state, auction }));
  },

  /** The auction with the most bids in each window; the oldest, if several have as many. */
  q5: (source) =>
    source('bids')
      .groupBy((bid) => bid.auction)
      .window(hopping('10s', { grace: 0, every: '2s' }))
      .count('bids')
      .groupBy((count) => count.end)
      .window(tumbling('2s', { grace: 0 }))
      .reduce('hottest', (a, b) => ((a.value - b.value || b.key - a.key) > 0 ? a : b))
      .map((hottest) => hottest.value),

  /** The number of bids in each session of a bidder. */
  q11: (source) =>
    source('bids')
      .groupBy((bid) => bid.bidder)
      .window(session('10s', { grace: 0 }))
      .count('bids'),
};

const [query, bootstrap, state, stateDir] = process.argv.slice(2);
const relevo = await Relevo.connect({ bootstrap });
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
let isFirst;

function timestamp(event) {
  if (isFirst) console.log(String(process.pid));
  isFirst = false;
  return event.dateTime;
}

for await (const id of lines) {
  isFirst = true;
  const app = streams({ id, state, stateDir, idle: false, commitInterval: '100ms' });
  QUERIES[query]((kind) => app.stream(`${query}-${kind}`, { timestamp })).to(id);
  await Promise.all([app.run(relevo), lines.next().then(() => app.close())]);
  console.log('closed');
}
await relevo.close();
