import { inCalls, untilCounted } from '../orders.mjs';

export async function connect({ http }) {
  async function ask(path, body) {
    const request = body && {
      method: 'POST',
      body: JSON.stringify(body),
      headers: { 'content-type': 'application/json' },
    };
    const response = await fetch(`http://${http}/v1/${path}`, request);
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return response.json();
  }
  const { paths } = await ask('openapi.json');
  const write =
    (query) =>
    ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, (some) =>
        ask(`topics/${topic}/records${query}`, {
          records: some.map(({ key, order }) => ({ key, value: order })),
        }),
      );
  const read =
    (query) =>
    ({ topic, count }) => {
      let from = 'from=earliest';
      return untilCounted(count, async () => {
        const { records, cursor } = await ask(`topics/${topic}/records?${from}&limit=1000${query}`);
        from = `cursor=${cursor}`;
        return records.length;
      });
    };
  const listing =
    (path) =>
    ({ orders }) =>
      inCalls(orders, 1, () => ask(path));
  return {
    write: write(''),
    read: read(''),
    groups: ({ topic, group, count }) =>
      untilCounted(count, async () => {
        const take = { topic, start: 'earliest', limit: 1000, waitMs: 1000 };
        const { records, token } = await ask(`groups/${group}/take`, take);
        if (records.length > 0) await ask(`groups/${group}/commit`, { token });
        return records.length;
      }),
    jobs: ({ topic, group, count }) =>
      untilCounted(count, async () => {
        const { jobs } = await ask(`queues/${group}/take`, { topic, limit: 100, waitMs: 1000 });
        const tokens = jobs.map(({ token }) => token);
        if ('/v1/queues/{queue}/accept-all' in paths)
          await ask(`queues/${group}/accept-all`, { tokens });
        else await Promise.all(tokens.map((token) => ask(`queues/${group}/accept`, { token })));
        return jobs.length;
      }),
    typedWrite: write('?encode=true'),
    typedRead: read('&decode=true'),
    async search({ topic, filter }) {
      let [cursor, scanned] = [undefined, 0];
      await untilCounted(1, async () => {
        const page = await ask(`topics/${topic}/search`, { ...filter, cursor, limit: 1000 });
        [cursor, scanned] = [page.cursor, scanned + page.scannedRecords];
        return cursor === undefined ? 1 : 0;
      });
      return scanned;
    },
    async redrive({ topic, group, count }) {
      const path = `topics/${topic}-dead/dead-letters/redrive`;
      return untilCounted(
        count,
        async () => (await ask(path, { group, execute: true })).topics[0]?.count ?? 0,
      );
    },
    listTopics: listing('topics'),
    listGroups: listing('groups'),
    listQueues: listing('queues'),
  };
}
