/** The makers' libraries send webhooks and CloudEvents, and check what was stored. They are installed on first use. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fromNpm, required } from '../../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll } from '../../lib/http.ts';

const packages = fromNpm('', 'cloudevents@10.0.0', 'standardwebhooks@1.4.2');
const load = createRequire(join(required('senders', packages).at(-1), 'index.js'));
const { CloudEvent, HTTP, Mode, emitterFor, httpTransport } = load('cloudevents');
const { Webhook } = load('standardwebhooks');

let cluster: TestCluster, api: ReturnType<typeof clientOf>;

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: { ...API, ...LONG_TIMEOUTS } });
  api = clientOf(cluster);
});
afterAll(() => cluster.destroy());

/** The only record of a topic, as the request that it came from. */
async function storedIn(topic: string) {
  const records = await readAll(api, topic, 'values=base64');
  expect(records).toHaveLength(1);
  const [{ headers, value }] = records;
  return {
    headers: Object.fromEntries(headers.map((header) => [header.key, header.value])),
    body: Buffer.from(value, 'base64'),
  };
}

test.for([
  ['json', { data: { customer: 'Zoë', total: 12.5 } }],
  ['text', { data: 'Zoë\nhas paid', datacontenttype: 'text/plain' }],
] as const)(
  'a CloudEvent in binary mode is read back as the same event: %s',
  async ([topic, content]) => {
    await api.ok('POST /v1/topics', { name: topic, partitions: 1 });
    const event = new CloudEvent({
      type: 'com.example.order.paid',
      source: '/shop',
      subject: 'order-7',
      datacontenttype: 'application/json',
      partitionkey: 'customer-3',
      ...content,
    });
    const url = `http://${cluster.broker(1).httpAddress}/v1/topics/${topic}/records?raw=true&keepHeaders=ce-*,content-type`;
    const answer = await emitterFor(httpTransport(url), { mode: Mode.BINARY })(event);
    expect(Object.keys(JSON.parse(answer.body)), answer.body).toEqual(['receipts']);
    const { headers, body } = await storedIn(topic);
    expect(HTTP.toEvent({ headers, body: String(body) }).toJSON()).toEqual(event.toJSON());
  },
);

test("a webhook's signature fits the record, with the parameter that the warning names", async () => {
  const webhook = new Webhook(Buffer.from('the secret of this test').toString('base64'));
  // Parsing and printing this JSON would change its bytes.
  const payload = '{ "customer": "Zoë",\r\n  "city": "K\\u00f6ln", "total": 1.50 }\n';
  const now = new Date();
  const signed = {
    'webhook-id': 'msg_1',
    'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
    'webhook-signature': webhook.sign('msg_1', now, payload),
  };
  const deliver = async (topic: string, query = '') => {
    await api.ok('POST /v1/topics', { name: topic, partitions: 1 });
    return api.ok(`POST /v1/topics/${topic}/records?raw=true&${query}`, payload, signed);
  };
  const { warnings } = await deliver('unsigned');
  expect(warnings).toEqual([expect.stringContaining('?keepHeaders=')]);
  await deliver('signed', warnings[0].split('?')[1]);
  const { headers, body } = await storedIn('signed');
  expect(webhook.verify(body, headers)).toEqual(JSON.parse(payload));
});
