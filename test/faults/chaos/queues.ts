/** Eight workers share a queue with two partitions: under faults, and without faults against one worker. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import type { Figures } from '../../lib/figures.ts';
import { pause, until } from '../../lib/wait.ts';
import { deliveriesOf } from './deliveries.ts';
import type { Delivery } from './deliveries.ts';
import { TIMEOUT_MS, drain, leaderOf, sendUnderFaults } from './fault-rounds.ts';
import type { FaultPlan, Feed, Input } from './fault-rounds.ts';
import { anomalyFigures, prefixed } from './figures.ts';
import type { Context } from './figures.ts';
import { Fleet } from './fleet.ts';
import { clockMs } from './group-events.ts';
import { withJava, withSdk } from './programs.ts';
import { checkQueue } from './queue-checker.ts';
import type { DeadLetter } from './queue-checker.ts';
import { TopicReader, writeEnds } from './topic-reader.ts';
import type { TextRecord, Topic } from './topic-reader.ts';

const WORKERS = 8;
const PARTITIONS = 2;
const KEYS = 1000;
const ATTEMPTS = 5;
const groupOf = (topic: string): string => `${topic}-workers`;
const deadLettersOf = (topic: string): Topic => ({ topic: `${topic}-dead-letters`, partitions: 2 });
/** For the last answers to reach the workers. Later ones count as unknown. */
const ANSWERS_MS = 1000;
/** The jobs last eight workers a minute. */
const SCALING = { jobs: 100_000, jobsPerSend: 1000, workMs: 5, warmUpMs: 3000, measuredMs: 5000 };

type Client = 'sdk' | 'java';

interface Options {
  readonly client: Client;
  readonly jobs: number;
  readonly faults: number;
  readonly ordering: 'none' | 'key';
  readonly instances?: number;
  readonly feed?: Feed;
}

export async function queues(
  context: Context,
  { client, jobs, faults, ordering, instances = WORKERS, feed = sendUnderFaults }: Options,
): Promise<Figures> {
  const { relevo, topic, say } = context;
  const [group, dead] = [groupOf(topic), deadLettersOf(topic)];
  await relevo.admin.createTopic({ topic, partitions: PARTITIONS, replicationFactor: 3 });
  await relevo.admin.createTopic({ ...dead, replicationFactor: 3 });
  await relevo.admin.queues.alter({
    group,
    mustExist: false,
    set: {
      'share.auto.offset.reset': 'earliest',
      'share.ordering': ordering,
      'share.delivery.count.limit': String(ATTEMPTS),
      'share.retry.backoff.ms': '20',
      'share.record.lock.duration.ms': String(TIMEOUT_MS),
      'share.session.timeout.ms': String(TIMEOUT_MS),
      'errors.deadletterqueue.topic.name': dead.topic,
    },
  });
  const input = Array.from({ length: jobs }, (_, id) => jobOf(id));
  const finished = async (): Promise<number> => {
    const { partitions } = await relevo.admin.queues.describe(group);
    return partitions.reduce((sum, { startOffset }) => sum + Math.max(0, startOffset), 0);
  };
  const fleet = startWorkers(context, { client, group, size: instances, workMs: 1 });
  try {
    const sent = await feed(context, { faults, input, fleet, finished, roles: rolesOf(context) });
    input.length = sent;
    const healedMs = clockMs();
    const stuck = await drain(context, sent, finished);
    const drainMs = clockMs() - healedMs;
    const deliveries = await stopWorkers(fleet);

    await writeEnds(relevo, dead);
    const deadLetters = (await new TopicReader(relevo, dead, 'read_committed').all()).map(
      deadLetterOf,
    );
    const isOrdered = ordering === 'key';
    const keys = input.map(({ key }) => key);
    const { endings, anomalies } = checkQueue({
      keys,
      attemptsMax: ATTEMPTS,
      isOrdered,
      deliveries,
      deadLetters,
    });
    const prefix = isOrdered ? 'ordered' : 'queue';
    const figures = {
      jobs: sent,
      faults,
      deliveries: deliveries.length,
      deliveriesUnderFaults: deliveries.filter(({ endMs }) => endMs < healedMs).length,
      acknowledgementsRefused: deliveries.filter(({ outcome }) => outcome === 'refused').length,
      acknowledgementsUnknown: deliveries.filter(({ outcome }) => outcome === 'unknown').length,
      ...endings,
      deadLetteredByFaults: deadLetters.filter(({ id }) => canSucceed(id)).length,
      drainMs,
      crashes: fleet.exits,
      stuck,
    };
    return { ...prefixed(prefix, figures), ...anomalyFigures(prefix, anomalies, say) };
  } finally {
    await fleet.stop();
  }
}

/** Confirmed accepts per second. Each worker does one job at a time. */
export async function queueScaling(context: Context, client: Client): Promise<Figures> {
  const { relevo, topic } = context;
  const { jobs, jobsPerSend, workMs, warmUpMs, measuredMs } = SCALING;
  await relevo.admin.createTopic({ topic, partitions: PARTITIONS, replicationFactor: 3 });
  const producer = relevo.producer();
  for (let sent = 0; sent < jobs; sent += jobsPerSend) {
    await producer.send(
      Array.from({ length: jobsPerSend }, (_, at) => ({
        topic,
        partition: at % PARTITIONS,
        value: `${sent + at} 0 accept`,
      })),
    );
  }
  await producer.close();

  const rateOf = async (size: number): Promise<number> => {
    const group = `${groupOf(topic)}-${size}`;
    await relevo.admin.queues.alter({
      group,
      mustExist: false,
      set: { 'share.auto.offset.reset': 'earliest' },
    });
    const fleet = startWorkers(context, { client, group, size, workMs });
    try {
      await fleet.ready();
      await until('each worker to do a job', () =>
        fleet.eventsFiles.every((file) => statSync(file).size > 0),
      );
      const fromMs = clockMs() + warmUpMs;
      await pause(warmUpMs + measuredMs);
      const counted = (await stopWorkers(fleet)).filter(
        ({ outcome, endMs }) =>
          outcome === 'confirmed' && endMs >= fromMs && endMs < fromMs + measuredMs,
      );
      return (counted.length * 1000) / measuredMs;
    } finally {
      await fleet.stop();
    }
  };
  const [one, eight] = [await rateOf(1), await rateOf(WORKERS)];
  return {
    oneWorkerJobsPerSecond: one,
    eightWorkersJobsPerSecond: eight,
    workersSpeedup: one > 0 ? eight / one : 0,
  };
}

/** Of 199 jobs, one is rejected, one always fails, one fails twice and two fail once. A prime spreads them over all keys. */
const PLANS = {
  every: 199,
  doomed: ['0 reject', '1000 accept'],
  flaky: ['2 accept', '1 accept', '1 accept'],
};

const canSucceed = (id: number): boolean => id % PLANS.every >= PLANS.doomed.length;

/** Two jobs in a row have the same key, so the second one must wait even when workers are idle. */
function jobOf(id: number): Input {
  const plan = [...PLANS.doomed, ...PLANS.flaky][id % PLANS.every] ?? '0 accept';
  return { key: `k${Math.floor(id / 2) % KEYS}`, value: `${id} ${plan}` };
}

const rolesOf = ({ relevo, topic }: Context): FaultPlan['roles'] => ({
  'leader of the jobs': () => leaderOf(relevo, topic),
  'leader of the dead letters': () => leaderOf(relevo, deadLettersOf(topic).topic),
  'group coordinator': () => leaderOf(relevo, GROUPS_TOPIC, groupOf(topic)),
  'share coordinator': () => leaderOf(relevo, SHARE_STATE_TOPIC, groupOf(topic)),
});

function startWorkers(
  { cluster, topic }: Context,
  { client, group, size, workMs }: { client: Client; group: string; size: number; workMs: number },
): Fleet {
  const program = client === 'sdk' ? withSdk('worker.ts') : withJava('Worker');
  const brokers = client === 'sdk' ? cluster.bootstrap.join(',') : cluster.kafka;
  return new Fleet({
    name: group,
    size,
    directory: cluster.directory,
    command: (_, eventsFile) => [...program, brokers, topic, group, String(workMs), eventsFile],
  });
}

async function stopWorkers(fleet: Fleet): Promise<readonly Delivery[]> {
  await pause(ANSWERS_MS);
  await fleet.stop();
  return fleet.eventsFiles
    .filter(existsSync)
    .flatMap((file) => deliveriesOf(readFileSync(file, 'utf8')));
}

function deadLetterOf({ value, headers }: TextRecord): DeadLetter {
  const header = (name: string): string => Buffer.from(new Map(headers).get(name) ?? []).toString();
  return {
    id: Number(value?.split(' ')[0]),
    attempts: Number(header(DEAD_LETTER_HEADERS.attempts)),
    reason: header(DEAD_LETTER_HEADERS.reason),
  };
}
