import type { Application, Outside } from '../application.ts';

/** An input's time is its id, so a window is open at each event. */
const WINDOW_MS = 5;
const PRICE = 3;
const windowOf = (id: number) => Math.floor(id / WINDOW_MS);
const revenueOf = (ids: number[]) => ids.reduce((sum, id) => sum + id * PRICE, 0);
const add = (a: number, b: number) => a + b;

/** Joins sales with a table of prices, and sums them in all and by window. It always keeps its state directory. */
export function stream({ directory }: Outside): Application {
  const startMs = windowOf(Date.now() - 60_000) * WINDOW_MS;
  return {
    async setUp(site) {
      await site.create(['sales', 'prices', 'totals', 'windows'], 1);
      await site.write('prices', [0], () => ({ key: 'tea', value: `${PRICE}` }));
    },
    write: (site, ids) => site.write('sales', ids, (id) => ({ timestamp: startMs + id })),
    run({ relevo, libraries }, stopped) {
      const { streams, tumbling } = libraries.streams;
      const app = streams({ id: 'shop', stateDir: directory, idle: false });
      const prices = app.table<number>('prices', { timestamp: () => 0 });
      const revenues = app
        .stream<{ id: number }>('sales')
        .keyBy((): string => 'tea')
        .join(prices, ({ id }, price) => id * price)
        .groupByKey();
      revenues.reduce('total', add).to('totals');
      revenues
        .window(tumbling(WINDOW_MS, { grace: 0 }))
        .reduce('window', add)
        .to('windows');
      return Promise.all([app.run(relevo), stopped.then(() => app.close())]);
    },
    output: async (site) => ({
      totals: await site.read('totals'),
      windows: (await site.read('windows')).map(({ value }) => value),
    }),
    expected: ({ kept }) => ({
      totals: kept.map((_, at) => revenueOf(kept.slice(0, at + 1))),
      windows: [...new Set(kept.map(windowOf))]
        .slice(0, -1)
        .map((closed) => revenueOf(kept.filter((id) => windowOf(id) === closed))),
    }),
  };
}
