/**
 * Turns page views into visits. A visit ends when its visitor, the key of the records, has been away for 30 minutes.
 *
 *     npx relevo topic create page-views
 *     echo 'anna={"page":"/home"}' | npx relevo produce page-views --key-separator =
 *     npx tsx web-sessions.ts
 */
import { Relevo } from '@relevo/client';
import { session, streams } from '@relevo/streams';

interface PageView {
  readonly page: string;
}

const app = streams({ id: 'web-sessions', onError: 'skip' });
app
  .stream<PageView>('page-views')
  .groupByKey()
  .window(session('30m', { grace: '5m' }))
  .aggregate('visits', {
    initial: () => ({ views: 0, hasBought: false }),
    add: (visit, { page }) => ({
      views: visit.views + 1,
      hasBought: visit.hasBought || page === '/checkout',
    }),
    // A view that comes out of order can close the gap between two visits.
    merge: (earlier, later) => ({
      views: earlier.views + later.views,
      hasBought: earlier.hasBought || later.hasBought,
    }),
  })
  .map(({ key, start, end, value }) => ({ visitor: key, start, durationMs: end - start, ...value }))
  .to('visits');

const { RELEVO_BOOTSTRAP = 'localhost:9093' } = process.env;
const relevo = await Relevo.connect({
  bootstrap: RELEVO_BOOTSTRAP,
  waitForBrokers: true,
  connectTimeoutMs: Infinity,
});
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void Promise.all([app.close(), relevo.close({ timeoutMs: 20_000 })]));
try {
  await app.run(relevo);
} finally {
  await relevo.close();
}
