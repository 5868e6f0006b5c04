/** Other projects' clients follow a topic. They are installed on first use, and one needs Python. */
import { execFile } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { fromNpm, programFromPypi, required } from '../../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';

const PRINT_FIRST_VALUE = `
import json, sys, requests
lines = requests.get(sys.argv[1], stream=True).iter_lines(decode_unicode=True)
events = (json.loads(line[6:]) for line in lines if line.startswith("data: "))
print(json.dumps(next(event["value"] for event in events if "value" in event)))
`;

let cluster: TestCluster, api: ReturnType<typeof clientOf>;

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: { ...API, ...LONG_TIMEOUTS } });
  api = clientOf({ brokers: [cluster.broker(2)] });
});
afterAll(() => cluster.destroy());

const urlOf = (broker: number, topic: string, query = '') =>
  `http://${cluster.broker(broker).httpAddress}/v1/topics/${topic}/events?${query}`;
const write = (topic: string, value: string, partition = 0) =>
  api.ok(`POST /v1/topics/${topic}/records`, { records: [{ value, partition }] });

function follow(url: string) {
  const folder = required('eventsource', fromNpm('', 'eventsource@5.1.9')).at(-1);
  const { EventSource } = createRequire(join(folder, 'index.js'))('eventsource');
  const source = new EventSource(url);
  onTestFinished(() => source.close());
  const seen = { isReady: false, values: [], problems: [], finalStatus: undefined };
  source.addEventListener('ready', () => (seen.isReady = true));
  source.addEventListener('message', ({ data }) => seen.values.push(JSON.parse(data).value));
  source.addEventListener('problem', ({ data }) => seen.problems.push(JSON.parse(data).code));
  source.addEventListener('error', ({ code }) => {
    if (source.readyState === EventSource.CLOSED) seen.finalStatus = code;
  });
  return seen;
}

test('an EventSource resumes after a planned restart, and waits for a partition without a leader', async () => {
  await api.ok('POST /v1/topics', { name: 'orders', partitions: 3 });
  await api.ok('POST /v1/topics', { name: 'single', partitions: 3, replicationFactor: 1 });
  const { partitions } = await api.ok('GET /v1/topics/single');
  const lost = partitions.findIndex(({ leader }) => leader === 1);
  await write('single', 'kept', lost);
  const resuming = follow(urlOf(1, 'orders'));
  await until('the stream', () => resuming.isReady);
  await write('orders', 'before');
  await until('the first record', () => resuming.values.length === 1);

  await cluster.broker(1).stop();
  await write('orders', 'meanwhile');
  const waiting = follow(urlOf(2, 'single', 'from=earliest'));
  const [plain] = await Promise.all([
    api.send('GET /v1/topics/single/events'),
    until('a refusal', () => waiting.problems.length > 0 || waiting.finalStatus),
  ]);
  expect(plain.status).toBe(503);
  cluster.broker(1).start();
  await cluster.ready();
  await write('orders', 'after');
  await until('the rest', () => resuming.values.length === 3 || resuming.finalStatus);
  await until('the partition', () => waiting.values.length === 1 || waiting.finalStatus);
  expect([resuming, waiting]).toMatchObject([
    { values: ['before', 'meanwhile', 'after'], finalStatus: undefined },
    { values: ['kept'], finalStatus: undefined },
  ]);
});

test('an EventSource gives up at a deleted position', async () => {
  await api.ok('POST /v1/topics', { name: 'emptied', partitions: 1 });
  const { cursor } = await api.ok('GET /v1/topics/emptied/records');
  await write('emptied', 'gone');
  await api.ok('DELETE /v1/topics/emptied/records');
  const seen = follow(urlOf(2, 'emptied', `cursor=${cursor}`));
  await until('an answer', () => seen.isReady || seen.finalStatus);
  expect(seen).toMatchObject({ isReady: false, finalStatus: 410 });
});

test.for([
  ['letters', 'Zoë 東京'],
  ['separators', 'a\u0085b\u2028c\u2029d'],
])("Python's requests reads the text that was written: %s", async ([topic, text]) => {
  const [python] = required('requests', programFromPypi('python', 'requests==2.34.2'));
  await api.ok('POST /v1/topics', { name: topic, partitions: 1 });
  await write(topic, text);
  const { stdout } = await promisify(execFile)(
    python,
    ['-c', PRINT_FIRST_VALUE, urlOf(2, topic, 'from=earliest')],
    { env: { ...process.env, no_proxy: '*' } },
  );
  expect(JSON.parse(stdout)).toBe(text);
});
