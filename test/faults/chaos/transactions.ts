/** Three instances copy a topic in transactions, while brokers and instances are killed and frozen. */
import type { Relevo } from '@relevo/client';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import type { Figures } from '../../lib/figures.ts';
import type { Command } from '../../interop/install.ts';
import { checkCopy } from './copy-checker.ts';
import { TIMEOUT_MS, anyOf, drain, leaderOf, sendUnderFaults } from './fault-rounds.ts';
import type { FaultPlan, Feed } from './fault-rounds.ts';
import { anomalyFigures } from './figures.ts';
import type { Context } from './figures.ts';
import { Fleet } from './fleet.ts';
import { clockMs } from './group-events.ts';
import { kafkaTool, withJava, withLibrdkafka, withSdk } from './programs.ts';
import { TopicReader, writeEnds } from './topic-reader.ts';
import type { Topic } from './topic-reader.ts';

const INSTANCES = 3;
const KEYS = 1000;
/** The input has another number of partitions, so the transactions of all instances interleave in each of these. */
const outputOf = (topic: string): Topic => ({ topic: `${topic}-output`, partitions: 5 });
const groupOf = (topic: string): string => `${topic}-copy`;

export const TRANSACTION_SETTINGS = {
  'group.consumer.session.timeout.ms': TIMEOUT_MS,
  'group.min.session.timeout.ms': TIMEOUT_MS,
  'group.initial.rebalance.delay.ms': 0,
};

interface Options {
  readonly client: 'sdk' | 'java' | 'librdkafka' | 'copier';
  readonly records: number;
  readonly faults: number;
  readonly instances?: number;
  readonly feed?: Feed;
}

export async function transactions(
  context: Context,
  { client, records, faults, instances = INSTANCES, feed = sendUnderFaults }: Options,
): Promise<Figures> {
  const { cluster, relevo, topic, say } = context;
  const output = outputOf(topic);
  // A copier reads one partition.
  const partitions = client === 'copier' ? instances : context.partitions;
  await relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  await relevo.admin.createTopic({ ...output, replicationFactor: 3 });
  const input = Array.from({ length: records }, (_, id) => ({
    key: `k${id % KEYS}`,
    value: String(id),
  }));
  const finished = async (): Promise<number> => {
    const group = await relevo.admin.describeGroup(groupOf(topic));
    return group.partitions.reduce((sum, { offset }) => sum + (offset ?? 0), 0);
  };
  const command = commandsOf(client, context);
  const fleet = new Fleet({ name: client, size: instances, directory: cluster.directory, command });
  try {
    // Only a reader during the faults can see a record before its transaction is decided.
    const live = new TopicReader(relevo, output, 'read_committed');
    const sent = await feed(context, { faults, input, fleet, finished, roles: rolesOf(context) });
    input.length = sent;
    const [underFaults, healedMs] = [live.records.length, clockMs()];
    const stuck = await drain(context, sent, finished);
    const drainMs = clockMs() - healedMs;
    await fleet.stop();

    await writeEnds(relevo, output);
    const committed = await new TopicReader(relevo, output, 'read_committed').all();
    const written = await new TopicReader(relevo, output, 'read_uncommitted').all();
    return {
      transactionRecords: sent,
      transactionFaults: faults,
      transactionRecordsUnderFaults: underFaults,
      transactionAbortedRecords: written.length - committed.length,
      transactionDrainMs: drainMs,
      // Kafka's clients end when they are fenced. The SDK's processor must go on.
      [client === 'sdk' ? 'transactionCrashes' : 'transactionRestarts']: fleet.exits,
      transactionStuck: stuck,
      ...anomalyFigures('transaction', checkCopy(input, committed), say),
      ...anomalyFigures('liveReader', checkCopy(input, await live.all()), say),
    };
  } finally {
    await fleet.stop();
  }
}

const rolesOf = ({ relevo, topic }: Context): FaultPlan['roles'] => ({
  'leader of the input': () => leaderOf(relevo, topic),
  'leader of the output': () => leaderOf(relevo, outputOf(topic).topic),
  ...coordinatorRoles(relevo, groupOf(topic)),
});

export const coordinatorRoles = (relevo: Relevo, group: string): FaultPlan['roles'] => ({
  'group coordinator': () => leaderOf(relevo, GROUPS_TOPIC, group),
  'transaction coordinator': async () => {
    const { transactions: all } = await relevo.admin.transactions.list();
    const chosen = anyOf(all.filter(({ state }) => state === 'Ongoing')) ?? anyOf(all);
    return leaderOf(relevo, TRANSACTIONS_TOPIC, chosen?.transactionalId);
  },
});

function commandsOf(
  client: Options['client'],
  { cluster, topic }: Context,
): (slot: number) => Command {
  const [output, group] = [outputOf(topic), groupOf(topic)];
  const common = [topic, output.topic, group, String(TIMEOUT_MS)];
  if (client === 'sdk')
    return () => [...withSdk('processor.ts'), cluster.bootstrap.join(','), ...common];
  if (client !== 'copier') {
    const program = client === 'java' ? withJava('Processor') : withLibrdkafka('processor.py');
    return (slot) => [...program, cluster.kafka, ...common, `${group}-${slot}`];
  }
  // It ends at the offset that was the last one when it started. The fleet then starts it again.
  const copier = kafkaTool('TransactionalMessageCopier');
  return (slot) => [
    ...copier,
    `--broker-list=${cluster.kafka}`,
    `--input-topic=${topic}`,
    `--input-partition=${slot}`,
    `--output-topic=${output.topic}`,
    `--consumer-group=${group}`,
    `--transactional-id=${group}-${slot}`,
    `--transaction-timeout=${TIMEOUT_MS}`,
    '--enable-random-aborts',
  ];
}
