/**
 * `npm run bench -- http [--only post,search] [--rounds 3] [--mib 1024] [--quick]`
 *
 * post: 8 calls at a time with 500 records of about 200 B, over HTTP and with gRPC's `Produce.Send`.
 * search: finds 100 planted records in a topic of that size. A producer runs at full speed, in turns with and without the search.
 */
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { ProduceService, plainRecord, sendRequest } from '@relevo/rpc/gen/client/produce';
import { createIoPorts } from '@relevo/runtime/ports';
import { LONG_TIMEOUTS, TestCluster, nowMs } from '../lib/cluster.ts';
import { chosen, countOf } from '../lib/command.ts';
import { median, printFigures } from '../lib/figures.ts';
import { API, clientOf, searchAll } from '../lib/http.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    only: { type: 'string' },
    rounds: { type: 'string' },
    mib: { type: 'string' },
  },
});
const roundCount = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
const mib = countOf('mib', values.mib ?? (values.quick ? '1' : '1024'), 100_000);
const ROUND_MS = values.quick ? 100 : 3_000;
const SIZE = values.quick ? 0.02 : 1;
const SEARCH_BUDGET_MS = 3_000;
const PLANTED = 100;
const BARS = { postRatio: { least: 0.5 }, producerRatio: { least: 0.8 } };

/** Calls per second, of 8 at a time. */
async function rateOf(
  call: () => Promise<unknown>,
  isOver = (ms: number) => ms >= ROUND_MS,
): Promise<number> {
  const startMs = nowMs();
  let calls = 0;
  const loop = async () => {
    for (; !isOver(nowMs() - startMs); calls++) await call();
  };
  await Promise.all(Array.from({ length: 8 }, loop));
  return (1000 * calls) / (nowMs() - startMs);
}

async function post(cluster: TestCluster) {
  const records = Array.from({ length: 500 * SIZE }, (_, n) => ({
    key: `key-${n}`,
    value: { n, user: `user-${n}`, paid: true, items: [1, 2, 3], note: 'x'.repeat(140) },
  }));
  const api = clientOf(cluster);
  const { transport } = createIoPorts({ logger: { level: 'silent' } });
  const channels = cluster.bootstrap.map((address) => transport.dial(address));
  let turn = 0;
  const ways = {
    grpcPerS: () => {
      const plain = records.map(({ key, value }) =>
        plainRecord({ key: Buffer.from(key), value: Buffer.from(JSON.stringify(value)) }),
      );
      return channels[turn++ % 3].call(
        ProduceService.send,
        sendRequest({ topic: 'load', records: plain }),
        { deadlineMs: 30_000 },
      );
    },
    postPerS: () => api.ok('POST /v1/topics/load/records', { records }),
    keyedPostPerS: () =>
      api.ok('POST /v1/topics/load/records', { records }, { 'idempotency-key': String(turn++) }),
  };
  const rounds = [];
  for (let round = values.quick ? 0 : -1; round < roundCount; round++) {
    const rates: Record<string, number> = {};
    for (const [name, call] of Object.entries(ways))
      rates[name] = records.length * (await rateOf(call));
    if (round >= 0) rounds.push({ ...rates, postRatio: rates.postPerS / rates.grpcPerS });
  }
  return Object.fromEntries(
    Object.keys(rounds[0]).map((name) => [name, median(rounds.map((one) => one[name]))]),
  );
}

async function search(cluster: TestCluster, relevo: Relevo) {
  const api = clientOf(cluster);
  const producer = relevo.producer();
  const valueOf = (note: string) =>
    Buffer.from(JSON.stringify({ note: note.padStart(1013, 'needless hay ') }));
  const [hay, needle] = [valueOf(''), valueOf('needle!')];
  const count = 1024 * mib;
  const step = Math.ceil(count / PLANTED);
  await api.ok('POST /v1/topics', { name: 'haystack', partitions: 6 });
  for (let n = 0; n < PLANTED; n++) {
    await producer.send(
      Array.from({ length: step }, (_, at) => ({
        topic: 'haystack',
        key: `${n}-${at}`,
        value: at === (n * 7919) % step ? needle : hay,
      })),
    );
  }
  const check = (records) => {
    if (records.length !== PLANTED || new Set(records.map(({ key }) => key)).size !== PLANTED)
      throw new Error(`found ${records.length} of ${PLANTED}`);
  };
  const seconds = async (filter: object) => {
    const startMs = nowMs();
    check((await searchAll(api, 'haystack', filter)).records);
    return (nowMs() - startMs) / 1000;
  };
  const idle = {
    textS: await seconds({ text: 'needle!' }),
    celS: await seconds({ cel: 'value.note.endsWith("!")' }),
  };
  const batch = Array.from({ length: 1_000 * SIZE }, () => ({
    topic: 'load',
    value: hay.subarray(0, 200),
  }));
  const load = () => producer.send(batch);
  const [found, ratios] = [[], []];
  if (!values.quick) await rateOf(load);
  for (let cursor; ratios.length < 1_000 && (ratios.length === 0 || cursor !== undefined);) {
    const alone = await rateOf(load);
    let isOver = false;
    const searching = api
      .ok('POST /v1/topics/haystack/search', {
        text: 'needle!',
        cursor,
        budgetMs: SEARCH_BUDGET_MS,
      })
      .finally(() => (isOver = true));
    const [rate, part] = await Promise.all([rateOf(load, () => isOver), searching]);
    ratios.push(rate / alone);
    found.push(...part.records);
    ({ cursor } = part);
  }
  check(found);
  return {
    ...idle,
    found: found.length,
    requestsUnderLoad: ratios.length,
    producerRatio: median(ratios),
  };
}

export async function run(): Promise<boolean> {
  const cases = chosen('case', values.only, { post, search });
  const cluster = await TestCluster.start({ settings: { ...API, ...LONG_TIMEOUTS } });
  try {
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
    await relevo.admin.createTopic({ topic: 'load', partitions: 6 });
    for (const [name, measure] of cases) printFigures(name, await measure(cluster, relevo), BARS);
    return true;
  } finally {
    await cluster.destroy();
  }
}
