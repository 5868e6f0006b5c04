/** `relevo bench`: measures a running cluster from one client. */
import { Command, Option } from 'commander';
import { benchConsume } from '../bench/consume.ts';
import { BENCH_RECORD_NUMBER_BYTES, benchEndToEnd } from '../bench/end-to-end.ts';
import { benchProduce } from '../bench/produce.ts';
import { printEndToEndLatencies, printBenchResults } from '../bench/report.ts';
import { withBenchTopic, type BenchTopicOptions } from '../bench/target.ts';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { EXIT_CODES, type ExitCode } from '../exit-codes.ts';
import { quantityOptionParser } from '../quantity-options.ts';

const KIB = 1024;
const RECORD_BYTES_MAX = 1024 * KIB;
const RECORDS_MAX = Number.MAX_SAFE_INTEGER;

export function benchCommand(host: ProcessHost): Command {
  const bench = new Command('bench').description(
    'Measure a running cluster from this process. Without --topic, it uses a temporary topic.',
  );
  target(bench.command('produce'))
    .description('write records: throughput, and latency of acknowledgements')
    .addOption(records(1_000_000))
    .addOption(recordBytes(KIB, 0))
    .addOption(rate())
    .option('--keys <n>', 'number of different keys, 0 for none', integerOptionParser(0, 1e9), 0)
    .addOption(
      new Option('--acks <who>', 'acknowledgements that a write waits for')
        .choices(['all', 'leader', 'none'])
        .default('all'),
    )
    .addOption(
      new Option('--compression <codec>', 'compression of batches')
        .choices(['none', 'gzip', 'snappy', 'lz4', 'zstd'])
        .default('none'),
    )
    .option(
      '--linger <ms>',
      'how long a batch waits for more records (default: until earlier ones are acknowledged, at most 15; 5 with --acks none)',
      quantityOptionParser(0, 60_000, 'ms'),
    )
    .option(
      '--batch-bytes <n>',
      'maximum size of a batch',
      quantityOptionParser(KIB, 16 * KIB * KIB, 'bytes'),
      64 * KIB,
    )
    .action(commandAction(host, produce));
  target(bench.command('consume'))
    .description(
      'read a topic from its beginning; without --topic, a temporary topic is filled first',
    )
    .addOption(records(1_000_000))
    .addOption(recordBytes(KIB, 0))
    .action(commandAction(host, consume));
  target(bench.command('end-to-end'))
    .description('latency from sending a record to receiving it, at a steady rate')
    .option('--rate <n>', 'records per second', integerOptionParser(1, 10_000_000), 1000)
    .option('--duration <s>', 'how long to measure', quantityOptionParser(1, 86_400, 's'), 10)
    .option(
      '--warm-up <s>',
      'time before the measurement starts',
      quantityOptionParser(0, 3600, 's'),
      2,
    )
    .option(
      '--one-at-a-time <n>',
      'instead of a rate: send n records, each when the one before has arrived',
      integerOptionParser(1, RECORDS_MAX),
    )
    .addOption(recordBytes(100, BENCH_RECORD_NUMBER_BYTES))
    .option(
      '--linger <ms>',
      'how long a batch waits for more records',
      quantityOptionParser(0, 60_000, 'ms'),
      0,
    )
    .action(commandAction(host, endToEnd));
  return bench;
}

const target = (command: Command): Command =>
  withClusterConnectionOptions(command)
    .option('-t, --topic <topic>', 'use this existing topic and keep its records')
    .option(
      '-p, --partitions <n>',
      'partitions of the temporary topic',
      integerOptionParser(1, 100_000),
      6,
    )
    .option(
      '-r, --replication-factor <n>',
      'replicas of the temporary topic',
      integerOptionParser(1, 32_767),
    )
    .option('--keep', 'do not delete the temporary topic');

const records = (preset: number): Option =>
  new Option('-n, --records <n>', 'number of records')
    .argParser(integerOptionParser(1, RECORDS_MAX))
    .default(preset);

const recordBytes = (preset: number, min: number): Option =>
  new Option('-s, --record-bytes <n>', 'size of a value')
    .argParser(quantityOptionParser(min, RECORD_BYTES_MAX, 'bytes'))
    .default(preset);

const rate = (): Option =>
  new Option('--rate <n>', 'records per second (default: as fast as possible)').argParser(
    integerOptionParser(1, 100_000_000),
  );

interface ProduceOptions extends BenchTopicOptions {
  readonly records: number;
  readonly recordBytes: number;
  readonly rate?: number;
  readonly keys: number;
  readonly acks: 'all' | 'leader' | 'none';
  readonly compression: 'none' | 'gzip' | 'snappy' | 'lz4' | 'zstd';
  readonly linger?: number;
  readonly batchBytes: number;
}

/** Printed after a benchmark without --rate, so that its high latencies are not blamed on the cluster. */
const QUEUEING =
  'latency at full load is mostly queueing: records wait in the client until the cluster takes them; ' +
  'for the latency of your load, set --rate, or use "relevo bench end-to-end"';

const produce = (context: CommandContext, options: ProduceOptions): Promise<ExitCode> =>
  withBenchTopic(context, options, async (relevo, topic) => {
    const { rate: ratePerS = Infinity, linger: lingerMs } = options;
    const load = { ...options, topic, ratePerS, lingerMs };
    const figures = await benchProduce(context, relevo, load);
    printBenchResults(context, figures);
    if (options.rate === undefined) context.out.note(QUEUEING);
    return figures.failed === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
  });

interface ConsumeOptions extends BenchTopicOptions {
  readonly records: number;
  readonly recordBytes: number;
}

const consume = (context: CommandContext, options: ConsumeOptions): Promise<ExitCode> =>
  withBenchTopic(context, options, async (relevo, topic) => {
    if (options.topic === undefined) {
      context.out.note('writing records …');
      await benchProduce(context, relevo, { ...FILLING, ...options, topic });
      context.out.note('reading them …');
    }
    printBenchResults(context, await benchConsume(context, relevo, topic, options.records));
    return EXIT_CODES.ok;
  });

const FILLING = {
  keys: 0,
  ratePerS: Infinity,
  acks: 'all',
  compression: 'none',
  batchBytes: 64 * KIB,
} as const;

interface EndToEndOptions extends BenchTopicOptions {
  readonly rate: number;
  readonly duration: number;
  readonly warmUp: number;
  readonly oneAtATime?: number;
  readonly recordBytes: number;
  readonly linger: number;
}

const endToEnd = (context: CommandContext, options: EndToEndOptions): Promise<ExitCode> =>
  withBenchTopic(context, options, async (relevo, topic) => {
    const figures = await benchEndToEnd(context, relevo, {
      topic,
      ratePerS: options.rate,
      durationMs: options.duration * 1000,
      warmUpMs: options.warmUp * 1000,
      oneAtATime: options.oneAtATime,
      recordBytes: options.recordBytes,
      lingerMs: options.linger,
    });
    printEndToEndLatencies(context, figures);
    return EXIT_CODES.ok;
  });
