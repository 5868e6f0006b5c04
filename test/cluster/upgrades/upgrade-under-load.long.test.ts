/**
 * A rolling upgrade from the latest release, under the loads and checkers of the chaos runs. While one broker is alone
 * with its version, all its calls cross versions. They are recorded, so the test knows which calls it has tried.
 */
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { METADATA_VERSION, SUPPORTED_FEATURES } from '@relevo/controller/cluster/features';
import { expect, onTestFinished, test } from 'vitest';
import { checkCopy } from '../../faults/chaos/copy-checker.ts';
import { anomalyFigures, bars, isAboutSpeed, type Context } from '../../faults/chaos/figures.ts';
import { steadyGroup } from '../../faults/chaos/groups.ts';
import { mqtt } from '../../faults/chaos/mqtt.ts';
import { queues } from '../../faults/chaos/queues.ts';
import { scaleSettings, steadily } from '../../faults/chaos/scale.ts';
import { transactions } from '../../faults/chaos/transactions.ts';
import { HistoryFile } from '../../faults/history/history-file.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { printFigures, type Bars, type Figures } from '../../lib/figures.ts';
import { API, clientOf, readAll } from '../../lib/http.ts';
import { ROOT } from '../../lib/paths.ts';
import { pause, until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';
import { JAVA_CLIENTS, OPERATOR, tourBroker } from '../../upgrade/broker-tour.ts';
import { PREVIOUS_COMMIT, earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';
import { OPTIONAL_LOGINS } from '../../upgrade/security.ts';

const RECORDER = join(ROOT, 'test/upgrade/call-recorder.mjs');
/** All other calls in the surface list must cross versions in both directions. */
const NOT_BOTH_WAYS = new Set([
  // The previous release lacks these, or this version no longer makes them.
  ...['deleteRecords', 'search', 'search.v2', 'mqtt.probe', '__relevo_mqtt_retained count'],
  '__relevo_idempotency get',
  ...['admitCancellation', 'failed'].map((kind) => `__share_group_state ${kind}`),
  ...['countOffline', 'delete', 'withWill'].map((kind) => `__relevo_mqtt_sessions ${kind}`),
  // These depend on the leader of a single partition, or on timing.
  ...['audit.append', '__relevo_mqtt_retained find', '__relevo_mqtt_retained follow'],
  ...['loadShares', 'proxy.cancelAcquire', '__share_group_state pages'],
  // From level 22 on, this only repeats what a call for many keys has left open.
  '__relevo_idempotency swap',
]);
const TIMEOUT_MS = 900_000;
/** Each load sends this many records per second. */
const RATE_PER_SECOND = 20;
const RECORDS_MAX = (RATE_PER_SECOND * TIMEOUT_MS) / 1000;
const DELAYED_JOBS = 3000;
const SOME = { least: 100 };
const BARS: Bars = {
  ...bars,
  httpLost: 0,
  httpDuplicated: 0,
  httpReordered: 0,
  httpForeign: 0,
  httpRecords: SOME,
  transactionRecords: SOME,
  mqttMessages: SOME,
  orderedJobs: SOME,
  orderedDeadLettered: { least: 2 },
};

/** A load calls this when it works, and ends when it resolves. */
type Meanwhile = () => Promise<void>;

test.skipIf(!hasCommit(PREVIOUS_COMMIT) || JAVA_CLIENTS.some((found) => 'missing' in found))(
  'a rolling upgrade under transactions, queues, groups, HTTP and MQTT loses and repeats nothing',
  { timeout: TIMEOUT_MS },
  async () => {
    const context = await startPreviousRelease();
    const { cluster, relevo } = context;
    let [working, isOver] = [0, false];
    const loads = startLoads(context, async () => {
      working++;
      await until('the upgrade', () => isOver, { deadlineMs: TIMEOUT_MS });
    });
    const calls = { oldToNew: new Set<unknown>(), newToOld: new Set<unknown>() };
    /** For each broker, the length of its log before the latest start of any. */
    let linesBefore: number[] = [];
    const upgrade = async (id: number): Promise<void> => {
      expect(await cluster.broker(id).stop()).toBe(0);
      linesBefore = cluster.brokers.map((broker) => broker.logLines().length);
      // The bundle would have its own copy of the modules that the recorder watches.
      cluster.broker(id).start([`--import=${RECORDER}`, join(ROOT, 'packages/cli/dist/main.js')]);
      await cluster.ready();
      await untilHandedBack(relevo, 120_000);
    };
    const tourWhileAlone = async (id: number, sent: Set<unknown>, received: Set<unknown>) => {
      const before = linesBefore[id - 1];
      await expectDelayedJobs(cluster);
      await tourBroker(cluster, relevo, id);
      for (const { sentCall, receivedCall } of cluster.broker(id).logLines().slice(before)) {
        sent.add(sentCall);
        received.add(receivedCall);
      }
    };
    const roll = async (): Promise<void> => {
      await until('all loads to work', () => working === loads.length, { deadlineMs: 180_000 });
      await delayJobs(context);
      await upgrade(1);
      await tourWhileAlone(1, calls.newToOld, calls.oldToNew);
      await upgrade(2);
      await tourWhileAlone(3, calls.oldToNew, calls.newToOld);
      await upgrade(3);
      const latest = SUPPORTED_FEATURES.get(METADATA_VERSION)?.max;
      await until(
        'the new level',
        async () => (await relevo.admin.describeCluster()).features[0]?.level === latest,
      );
      await expectDelayedJobs(cluster);
    };
    const [figures] = await Promise.all([
      Promise.all(loads),
      roll().finally(() => (isOver = true)),
    ]);

    const missed = printFigures('upgrade', Object.assign({}, ...figures), BARS);
    expect.soft(missed.filter((figure) => !isAboutSpeed(figure))).toEqual([]);
    // A broker logs an error for each call or answer that does not fit its schema.
    const lines = cluster.brokers.flatMap((broker) => broker.logLines());
    expect.soft(lines.filter(({ level }) => level === 'error')).toEqual([]);
    const wanted = declaredCalls().filter((call) => !NOT_BOTH_WAYS.has(call));
    for (const [way, seen] of Object.entries(calls))
      expect
        .soft(
          wanted.filter((call) => !seen.has(call)),
          `calls not made, ${way}`,
        )
        .toEqual([]);
  },
);

async function startPreviousRelease(): Promise<Context> {
  const previous = earlierVersion(PREVIOUS_COMMIT);
  onTestFinished(() => previous.remove());
  const cluster = await TestCluster.create({
    listeners: ['mqtt', 'proxy'],
    settings: {
      ...scaleSettings(6),
      ...API,
      // With equal counts, a broker could coordinate something for each name.
      'offsets.topic.num.partitions': 7,
      'share.coordinator.state.topic.num.partitions': 4,
      'transaction.state.log.num.partitions': 5,
      'mqtt.topics': '$tours/#=tours',
      ...OPTIONAL_LOGINS,
      'sasl.plaintext.secrets.allowed': true,
      'super.users': `User:ANONYMOUS;User:${OPERATOR.user}`,
    },
    settingsOf: (id, at) => ({
      'listener.mqtt': at(id, 'mqtt'),
      'listener.kafka': at(id, 'proxy'),
      'kafka.proxy': at(id, 'proxy'),
    }),
  });
  onTestFinished(({ task }) => {
    const keep = task.result?.state === 'fail';
    if (keep) console.error(`the data and logs are kept in ${cluster.directory}`);
    return cluster.destroy({ keep });
  });
  const recorder = join(previous.folder, 'call-recorder.mjs');
  copyFileSync(RECORDER, recorder);
  for (const broker of cluster.brokers) broker.start([`--import=${recorder}`, previous.cli]);
  await cluster.ready(120_000);
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close());
  await relevo.admin.security.setPassword(OPERATOR);
  const history = new HistoryFile(join(cluster.directory, 'history.jsonl'));
  return {
    cluster,
    relevo,
    history,
    topic: '',
    partitions: 3,
    ratePerSecond: RATE_PER_SECOND,
    say: console.log,
  };
}

function startLoads(context: Context, meanwhile: Meanwhile): Promise<Figures>[] {
  const size = { records: RECORDS_MAX, jobs: RECORDS_MAX, faults: 0 };
  const fleet = {
    ...size,
    client: 'sdk',
    instances: 2,
    feed: steadily(RATE_PER_SECOND, meanwhile),
  } as const;
  return [
    transactions({ ...context, topic: 'input' }, fleet),
    queues({ ...context, topic: 'jobs' }, { ...fleet, ordering: 'key' }),
    steadyGroup({ ...context, topic: 'events' }, meanwhile),
    mqtt(context, { ...size, devices: 8, feed: (send) => repeat(send, meanwhile) }),
    httpWrites({ ...context, topic: 'posts' }, meanwhile),
  ];
}

/** Resolves with the number of sends. */
async function repeat(send: (index: number) => unknown, meanwhile: Meanwhile): Promise<number> {
  let [sent, isOver] = [0, false];
  await send(sent++);
  void meanwhile().finally(() => (isOver = true));
  while (!isOver) await Promise.all([send(sent++), pause(1000 / RATE_PER_SECOND)]);
  return sent;
}

/** Each write is confirmed by two brokers, as if the first answer had been lost. */
async function httpWrites(
  { cluster, relevo, topic, partitions, say }: Context,
  meanwhile: Meanwhile,
): Promise<Figures> {
  await relevo.admin.createTopic({ topic, partitions });
  const api = clientOf(cluster);
  const input = [];
  await repeat(async (index) => {
    const records = ['a', 'b', 'c', 'd'].map((key) => ({ key, value: `${key}${index}` }));
    input.push(...records);
    const write = async () => {
      const { status, text } = await until(`write ${index}`, async () => {
        const answer = await api.send(
          `POST /v1/topics/${topic}/records`,
          { records },
          { 'idempotency-key': `write-${index}` },
        );
        return answer.json?.retriable !== true && answer;
      });
      expect(status, text).toBe(200);
    };
    await write();
    await write();
  }, meanwhile);
  return {
    httpRecords: input.length,
    ...anomalyFigures('http', checkCopy(input, await readAll(api, topic)), say),
  };
}

async function delayJobs({ cluster, relevo }: Context): Promise<void> {
  await relevo.admin.createTopic({ topic: 'later', partitions: 3 });
  const job = { topic: 'later', value: 'job', deliverAt: Date.now() + 10 * TIMEOUT_MS };
  await relevo
    .producer()
    .send(Array.from({ length: DELAYED_JOBS }, (_, at) => ({ ...job, partition: at % 3 })));
  await expectDelayedJobs(cluster);
}

/** A new leader gets them from the queue's coordinator. */
async function expectDelayedJobs(cluster: TestCluster): Promise<void> {
  const api = clientOf(cluster);
  const early = [];
  // These idle queues need coordinators on several brokers, or their periodic checks go only one way.
  for (const queue of ['later-1', 'later-2', 'later-3', 'later-4']) {
    await until(`the delayed jobs of ${queue}`, async () => {
      early.push(...(await api.ok(`POST /v1/queues/${queue}/take`, { topic: 'later' })).jobs);
      const { partitions } = await api.ok(`GET /v1/queues/${queue}`);
      return partitions.reduce((sum, { delayed }) => sum + delayed, 0) === DELAYED_JOBS;
    });
  }
  expect(early).toEqual([]);
}

/** Named as by the recorder. */
function declaredCalls(): string[] {
  const surface = readFileSync(join(ROOT, 'test/rules/surface/entries.txt'), 'utf8');
  const calls = [...surface.matchAll(/^call (\S+) (?:response|request\((\w+)\))/gm)];
  expect(calls).not.toEqual([]);
  return [...new Set(calls.map(([, name, kind]) => (kind ? `${name} ${kind}` : name)))];
}
