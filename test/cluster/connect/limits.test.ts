/** Limits on the time and the attempts of transforms and webhooks, and sinks that are slow on purpose. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { stringHeaders } from '@relevo/client';
import { expect, test } from 'vitest';
import { freePorts } from '../../lib/ports.ts';
import { until } from '../../lib/wait.ts';
import { movingAddress, serve } from './by-hand.ts';
import { connectStage } from './stage.ts';

const stage = connectStage({ 'group.stall.ms': 1_000 });
writeFileSync(
  join(stage.directory, 'own.cjs'),
  `exports.transform = (record) => globalThis.transform(record);
   exports.source = ({ values }) => ({
     async *read() { yield { records: values.map((value) => ({ value })) }; },
   });`,
);
const TRANSFORM = './own.cjs#transform';

/** Starts a webhook sink for these values. `answer` returns a status, or nothing to leave the request open. */
async function webhook(name, values, { sink = {}, answer = (_body) => 204, ...settings }) {
  const bodies: string[] = [];
  const respond = async (request, response) => {
    const body = await text(request);
    bodies.push(body);
    const status = answer(body);
    if (status !== undefined) response.writeHead(status).end();
  };
  const port = await serve((request, response) => void respond(request, response));
  await stage.write(
    name,
    values.map((value) => ({ value, headers: { trace: 'original' } })),
  );
  const worker = await stage.start({
    name,
    topics: name,
    sink: { kind: 'http', url: `http://127.0.0.1:${port}`, ...sink },
    onError: { deadLetterTopic: `${name}-failed` },
    ...settings,
  });
  /** Waits until all records are committed, and returns the dead letters. */
  const letters = async () => {
    await until('the commit', () => worker.statuses.at(-1)?.position === `offset ${values.length}`);
    const all = await stage.read(`${name}-failed`);
    return all.map((each) => ({ value: String(each.value), ...stringHeaders(each) }));
  };
  return { ...worker, port, bodies, letters };
}

test('a transform that is too slow follows onError, and what it does later changes nothing', async () => {
  const late = [];
  globalThis.transform = (record) => {
    if (record.value === 'b')
      return new Promise((resolve, reject) => late.push({ record, resolve, reject }));
    for (const [at, { record: earlier, resolve, reject }] of late.entries()) {
      earlier.headers[0][1].fill(33);
      earlier.headers.push(['late', 'yes']);
      if (at === 0) resolve({ ...earlier, value: 'late' });
      else reject(new Error('late'));
    }
    return record;
  };
  const { bodies, letters } = await webhook('late', ['a', 'b', 'c'], {
    transform: TRANSFORM,
    transformTimeout: '50ms',
    transformAttempts: 2,
    sink: { batch: 3 },
  });
  const [letter, ...others] = await letters();
  expect(letter).toMatchObject({ value: 'b', trace: 'original' });
  expect(letter['dead-letter.error']).toContain('has not returned in 50 ms');
  expect([letter.late, others, late.length]).toEqual([undefined, [], 2]);
  expect(bodies.flatMap((body) => JSON.parse(body).map(({ value }) => value))).toEqual(['a', 'c']);
});

test('without a dead-letter topic, a source stops at a transform that is too slow', async () => {
  globalThis.transform = () => new Promise(() => undefined);
  const { ended } = await stage.start({
    name: 'slow-in',
    source: { kind: './own.cjs#source', values: ['a'] },
    transform: TRANSFORM,
    transformTimeout: '50ms',
  });
  await expect(ended).rejects.toThrow('has not returned in 50 ms');
});

test('a source stops at a timestamp in seconds', async () => {
  globalThis.transform = (record) => ({ ...record, timestamp: 1_700_000_000 });
  const source = { kind: './own.cjs#source', values: ['a'] };
  const { ended } = await stage.start({ name: 'seconds-in', source, transform: TRANSFORM });
  await expect(ended).rejects.toThrow('looks like seconds');
});

test('a pipeline does not keep its state in a topic that lets it expire', async () => {
  await stage.write('fleeting.connect-status', []);
  const document = { name: 'fleeting', source: { kind: './own.cjs#source', values: ['a'] } };
  const refusal = await (await stage.start(document)).ended.catch((error) => error);
  expect(refusal?.message).toContain('"fleeting.connect-status" already exists');
  await stage.follow(refusal);
  await stage.start(document);
  expect(await stage.read('fleeting', 1)).toHaveLength(1);
});

test('the outage of a service that a transform calls uses up no attempts', async () => {
  const [closed] = await freePorts(1);
  const outages = [
    () => fetch(`http://127.0.0.1:${closed}`),
    () => Promise.reject(Object.assign(new Error('busy'), { status: 429 })),
    () => Promise.reject(Object.assign(new Error('down'), { response: { statusCode: 503 } })),
  ];
  globalThis.transform = (record) => outages.shift()?.() ?? record;
  const { bodies, letters } = await webhook('outage', ['a'], { transform: TRANSFORM });
  expect([await letters(), bodies]).toEqual([[], ['a']]);
});

test('a worker that stops between two attempts makes no dead letter', async () => {
  let calls = 0;
  globalThis.transform = () => Promise.reject(new Error(`failure ${++calls}`));
  const { stop } = await webhook('stopping', ['a'], {
    transform: TRANSFORM,
    transformAttempts: 100,
  });
  await until('a second attempt', () => calls > 1);
  await stop();
  expect(await stage.read('stopping-failed')).toEqual([]);
});

test('a slow transform delivers a part of its batch, so the lag shrinks', async () => {
  globalThis.transform = (record) => new Promise((done) => setTimeout(done, 100, record));
  const values = Array.from({ length: 40 }, (_, at) => String(at));
  const { statuses, bodies, letters } = await webhook('slices', values, {
    transform: TRANSFORM,
    sink: { batch: 100 },
  });
  await letters();
  expect(bodies.flatMap((body) => JSON.parse(body).map(({ value }) => value))).toEqual(values);
  expect(statuses.some(({ lag }) => lag?.amount > 0 && lag.amount < 40)).toBe(true);
  expect(statuses.filter(({ problem }) => problem)).toEqual([]);
});

test('the brokers do not take a file that is not full for a stall', async () => {
  const sink = { kind: 'files', path: 'out', maxAge: '1h' };
  const writeOne = async () => {
    await stage.write('rolls', [{ value: 'a' }]);
    const worker = await stage.start({ name: 'rolls', topics: 'rolls', sink });
    await until('the record', () => worker.statuses.at(-1)?.records === 1);
    return worker;
  };
  await (await writeOne()).stop();
  await writeOne();
  const sinceMs = Date.now();
  await until(
    'an old record that is no stall',
    async () => {
      const [{ lag, stall }] = (await stage.relevo.admin.describeGroup('rolls.connect')).partitions;
      return Date.now() - sinceMs > 1_500 && lag === 1 && stall === undefined;
    },
    { everyMs: 200, deadlineMs: 20_000 },
  );
});

test('a request that fails or is never answered follows onError after its attempts', async () => {
  const { bodies, letters } = await webhook('attempts', ['a', 'fails', 'silent', 'b'], {
    sink: { attempts: 2, timeout: '1s' },
    answer: (body) => (body === 'silent' ? undefined : body === 'fails' ? 500 : 204),
  });
  expect(await letters()).toMatchObject([
    { value: 'fails', 'dead-letter.error': expect.stringMatching(/answered 500.*2 attempts/) },
    { value: 'silent', 'dead-letter.error': expect.stringContaining('has not answered') },
  ]);
  expect(bodies).toEqual(['a', 'fails', 'fails', 'silent', 'silent', 'b']);
});

test('of a batch, only the record that fails alone is a dead letter', async () => {
  const { bodies, letters } = await webhook('halves', ['a', 'b', 'bad', 'c', 'd'], {
    sink: { attempts: 2, batch: 5 },
    answer: (body) => (body.includes('"bad"') ? 500 : 204),
  });
  expect(await letters()).toMatchObject([{ value: 'bad' }]);
  const delivered = bodies
    .filter((body) => !body.includes('"bad"'))
    .flatMap((body) => JSON.parse(body));
  expect(delivered.map(({ value }) => value)).toEqual(['a', 'b', 'c', 'd']);
});

test('failed connections, 429 and 503 are no attempts', async () => {
  const answers = [429, 503, 204];
  const address = await movingAddress((await freePorts(1))[0]);
  const { port, bodies, letters } = await webhook('down', ['a'], {
    sink: { attempts: 1, url: `http://${address.host}` },
    answer: () => answers.shift(),
  });
  await until('a failure', () => stage.lines.some((line) => /try again.*"down"/.test(line)));
  address.moveTo(port);
  expect([await letters(), bodies]).toEqual([[], ['a', 'a', 'a']]);
});

test.each([
  [{ transform: TRANSFORM, transformTimeout: 'soon' }, /transformTimeout: use .*s/],
  [{ transform: TRANSFORM, transformTimeout: '30d' }, 'transformTimeout: use at most 24d'],
  [{ transform: TRANSFORM, transformAttempts: 0 }, 'transformAttempts: use a whole number from 1'],
  [{ transformAttempts: 2 }, 'need "transform"'],
  [{ sink: { attempts: 1.5 } }, 'attempts: use a whole number from 1'],
  [{ sink: { attempts: true } }, 'attempts: use a whole number from 1'],
  [{ sink: { timeout: '30d' } }, 'timeout: use at most 24d'],
])('%j is refused', async (settings, message) => {
  const sink = { kind: 'http', url: 'http://127.0.0.1', ...settings.sink };
  await expect(stage.pipeline({ name: 'a', topics: 'a', ...settings, sink })).rejects.toThrow(
    message,
  );
});
