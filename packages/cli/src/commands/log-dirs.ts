/** `relevo log dirs`: the sizes of the logs, as each running broker reports them. */
import { AdminService, describeLogDirsRequest } from '@relevo/rpc/gen/client/admin';
import type { DescribeLogDirsResponse } from '@relevo/rpc/gen/client/admin';
import type { CommandContext } from '../context.ts';
import { askEachBroker, type BrokerAnswer } from '../each-broker.ts';
import { EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { formatTable } from '../cli-output.ts';
import type { TerminalStyle } from '../style.ts';
import { bytesText, formatCountWithNoun } from '../units.ts';

/** The most partitions that the text output lists. JSON has all of them. */
const PARTITIONS_SHOWN = 50;

interface Replica {
  readonly broker: number;
  readonly sizeBytes: number;
  readonly unavailable: string;
}

interface PartitionSizes {
  readonly topic: string;
  readonly partition: number;
  /** The total size of all replicas of this partition. */
  readonly sizeBytes: number;
  readonly replicas: readonly Replica[];
}

type Answer = BrokerAnswer<DescribeLogDirsResponse>;

/** Prints the log sizes of these topics on each broker. An empty list means all topics. */
export async function printLogDirs(
  context: CommandContext,
  topics: readonly string[],
): Promise<ExitCode> {
  const { admin } = await context.connect();
  for (const topic of topics) await admin.describeTopic(topic);
  const { brokers } = await admin.describeCluster();
  const request = describeLogDirsRequest({ topics });
  const answers = await askEachBroker(
    context,
    brokers.toSorted((a, b) => a.id - b.id),
    AdminService.describeLogDirs,
    request,
  );
  const partitions = partitionsOf(answers);
  const { style } = context.out;
  context.out.result({ brokers: answers.map(brokerJson), partitions }, () =>
    [brokersTable(answers, style), '', partitionsTable(partitions, style)].join('\n').trimEnd(),
  );
  const silent = answers.filter(({ answer }) => answer === undefined);
  if (silent.length === 0) return EXIT_CODES.ok;
  context.out.note(`the sizes of ${formatCountWithNoun(silent.length, 'broker')} are missing`);
  return EXIT_CODES.failed;
}

/** Sums the replicas' sizes for each partition, and returns the largest partition first. */
function partitionsOf(answers: readonly Answer[]): readonly PartitionSizes[] {
  const byName = new Map<string, { topic: string; partition: number; replicas: Replica[] }>();
  for (const { id, answer } of answers) {
    for (const { topic, partitions } of answer?.topics ?? []) {
      for (const { partition, sizeBytes, unavailable } of partitions) {
        const name = `${topic}-${partition}`;
        const known = byName.getOrInsertComputed(name, () => ({ topic, partition, replicas: [] }));
        known.replicas.push({ broker: id, sizeBytes, unavailable });
      }
    }
  }
  return [...byName.values()]
    .map((each) => ({ ...each, sizeBytes: sum(each.replicas.map(({ sizeBytes }) => sizeBytes)) }))
    .toSorted((a, b) => b.sizeBytes - a.sizeBytes || compare(a, b));
}

const compare = (a: PartitionSizes, b: PartitionSizes): number =>
  a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1;

const sum = (numbers: readonly number[]): number =>
  numbers.reduce((total, each) => total + each, 0);

const sizeOf = ({ topics }: DescribeLogDirsResponse): number =>
  sum(topics.flatMap(({ partitions }) => partitions.map(({ sizeBytes }) => sizeBytes)));

const replicasOf = ({ topics }: DescribeLogDirsResponse): number =>
  sum(topics.map(({ partitions }) => partitions.length));

function brokerJson(asked: Answer): object {
  const { id, address, answer } = asked;
  if (answer === undefined) return { id, address, error: whyMissing(asked) };
  const { directory, freeBytes } = answer;
  return {
    id,
    address,
    directory,
    freeBytes,
    sizeBytes: sizeOf(answer),
    replicas: replicasOf(answer),
  };
}

const brokersTable = (answers: readonly Answer[], style: TerminalStyle): string =>
  formatTable(
    ['broker', 'replicas', 'size', 'free on disk', 'directory'],
    answers.map((asked) => {
      const { id, answer } = asked;
      if (answer === undefined) return [id, '-', '-', '-', style.red(whyMissing(asked))];
      const { directory, freeBytes } = answer;
      const size = bytesText(sizeOf(answer));
      return [id, replicasOf(answer), size, bytesText(freeBytes), directory];
    }),
    style,
  );

function whyMissing(asked: Answer): string {
  if (asked.answer !== undefined) return '';
  return `no answer from ${asked.address}: ${asked.error.message}`;
}

function partitionsTable(partitions: readonly PartitionSizes[], style: TerminalStyle): string {
  if (partitions.length === 0) return 'no partitions';
  const shown = partitions.slice(0, PARTITIONS_SHOWN);
  const drawn = formatTable(
    ['partition', 'all replicas', 'size on each broker'],
    shown.map(({ topic, partition, sizeBytes, replicas }) => [
      `${topic}-${partition}`,
      bytesText(sizeBytes),
      replicas
        .map(({ broker, sizeBytes: size, unavailable }) =>
          unavailable === ''
            ? `${broker}: ${bytesText(size)}`
            : style.red(`${broker}: ${unavailable}`),
        )
        .join(', '),
    ]),
    style,
  );
  const more = partitions.length - shown.length;
  return more === 0
    ? drawn
    : `${drawn}\n… and ${formatCountWithNoun(more, 'smaller partition')}; --json has all`;
}
