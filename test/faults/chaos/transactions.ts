/** Three instances copy a topic in transactions, while brokers and instances are killed and frozen. */
import { GROUPS_TOPIC } from '@relevo/base/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/base/transactions-topic';
import type { Figures } from '../../lib/figures.ts';
import type { Command } from '../../interop/install.ts';
import { checkCopy } from './copy-checker.ts';
import { TIMEOUT_MS, anyOf, drain, leaderOf, sendUnderFaults } from './fault-rounds.ts';
import type { FaultPlan } from './fault-rounds.ts';
import { anomalyFigures } from './figures.ts';
import type { Context } from './figures.ts';
import { Fleet } from './fleet.ts';
import { clockMs } from './group-events.ts';
import { kafkaTool, withJava, withLibrdkafka, withSdk } from './programs.ts';
import { TopicReader, writeEnds } from './topic-reader.ts';

const GROUP = 'copy';
const INSTANCES = 3;
const KEYS = 1000;
/** The input has another number of partitions, so the transactions of all instances interleave in each of these. */
const OUTPUT = { topic: 'output', partitions: 5 };

export const TRANSACTION_SETTINGS = {
  'group.consumer.session.timeout.ms': TIMEOUT_MS,
  'group.min.session.timeout.ms': TIMEOUT_MS,
  'group.initial.rebalance.delay.ms': 0,
};

interface Options {
  readonly client: 'sdk' | 'java' | 'librdkafka' | 'copier';
  readonly records: number;
  readonly faults: number;
}

export async function transactions(
  context: Context,
  { client, records, faults }: Options,
): Promise<Figures> {
  const { cluster, relevo, topic, say } = context;
  // A copier reads one partition.
  const partitions = client === 'copier' ? INSTANCES : context.partitions;
  await relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  await relevo.admin.createTopic({ ...OUTPUT, replicationFactor: 3 });
  const input = Array.from({ length: records }, (_, id) => ({
    key: `k${id % KEYS}`,
    value: String(id),
  }));
  const finished = async (): Promise<number> => {
    const group = await relevo.admin.describeGroup(GROUP);
    return group.partitions.reduce((sum, { offset }) => sum + (offset ?? 0), 0);
  };
  const command = await commandsOf(client, context);
  const fleet = new Fleet({ name: client, size: INSTANCES, directory: cluster.directory, command });
  try {
    // Only a reader during the faults can see a record before its transaction is decided.
    const live = new TopicReader(relevo, OUTPUT, 'read_committed');
    await sendUnderFaults(context, { faults, input, fleet, finished, roles: rolesOf(context) });
    const [underFaults, healedMs] = [live.records.length, clockMs()];
    const stuck = await drain(context, records, finished);
    const drainMs = clockMs() - healedMs;
    await fleet.stop();

    await writeEnds(relevo, OUTPUT);
    const committed = await new TopicReader(relevo, OUTPUT, 'read_committed').all();
    const written = await new TopicReader(relevo, OUTPUT, 'read_uncommitted').all();
    return {
      transactionRecords: records,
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
  'leader of the output': () => leaderOf(relevo, OUTPUT.topic),
  'group coordinator': () => leaderOf(relevo, GROUPS_TOPIC, GROUP),
  'transaction coordinator': async () => {
    const { transactions: all } = await relevo.admin.transactions.list();
    const chosen = anyOf(all.filter(({ state }) => state === 'Ongoing')) ?? anyOf(all);
    return leaderOf(relevo, TRANSACTIONS_TOPIC, chosen?.transactionalId);
  },
});

async function commandsOf(
  client: Options['client'],
  { cluster, topic }: Context,
): Promise<(slot: number) => Command> {
  const common = [topic, OUTPUT.topic, GROUP, String(TIMEOUT_MS)];
  if (client === 'sdk')
    return () => [...withSdk('processor.ts'), cluster.bootstrap.join(','), ...common];
  if (client !== 'copier') {
    const program = client === 'java' ? withJava('Processor') : withLibrdkafka('processor.py');
    return (slot) => [...program, cluster.kafka, ...common, `${GROUP}-${slot}`];
  }
  // It ends at the offset that was the last one when it started. The fleet then starts it again.
  const copier = await kafkaTool('TransactionalMessageCopier');
  return (slot) => [
    ...copier,
    `--broker-list=${cluster.kafka}`,
    `--input-topic=${topic}`,
    `--input-partition=${slot}`,
    `--output-topic=${OUTPUT.topic}`,
    `--consumer-group=${GROUP}`,
    `--transactional-id=${GROUP}-${slot}`,
    `--transaction-timeout=${TIMEOUT_MS}`,
    '--enable-random-aborts',
  ];
}
