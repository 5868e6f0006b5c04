/** `relevo transaction`: shows transactions and producers, and aborts transactions that block readers (KIP-664). */
import { Command, Option } from 'commander';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { DescribedTransaction, TransactionState } from '@relevo/client';
import { TRANSACTION_STATES } from '@relevo/client/internal';
import {
  commandAction,
  integerOptionParser,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { missingBrokerAnswers, checkNoAnswerMissing } from '../partial-answers.ts';
import { parseDurationOption } from '../quantity-options.ts';
import { relevoCommandLineText } from '../suggested-command.ts';
import {
  hangingTransactionsText,
  producersTable,
  transactionText,
  transactionsTable,
} from '../transaction-view.ts';

const natural = integerOptionParser(0, Number.MAX_SAFE_INTEGER);
const partitionNumber = integerOptionParser(0, 2 ** 31 - 1);

export function transactionCommand(host: ProcessHost): Command {
  const transaction = new Command('transaction').description(
    'Show transactions and producers. Abort transactions that block read_committed consumers.',
  );
  withClusterConnectionOptions(
    transaction
      .command('list')
      .description('list the transactional ids, with their open or last transaction')
      .addOption(
        new Option('--state <state>', 'only those in this state').choices(TRANSACTION_STATES),
      )
      .option('--producer-id <n>', 'only the one with this producer id', natural)
      .addOption(olderThanOption())
      .action(commandAction(host, list)),
  );
  withClusterConnectionOptions(
    transaction
      .command('describe <transactional-id...>')
      .description('show the state, the producer and the partitions of transactions')
      .action(commandAction(host, describe)),
  );
  withClusterConnectionOptions(
    transaction
      .command('abort [transactional-id]')
      .description('abort the open transaction of an id, or a hanging transaction in one partition')
      .option('--topic <topic>', 'the topic of a hanging transaction')
      .option('-p, --partition <n>', 'its partition', partitionNumber)
      .option('--start-offset <n>', 'its first offset, from "transaction find-hanging"', natural)
      .action(commandAction(host, abort)),
  );
  withClusterConnectionOptions(
    transaction
      .command('find-hanging')
      .description(
        'find open transactions that no coordinator will end; exits with 1 if there are any',
      )
      .option('--topic <topic>', 'only in this topic')
      .addOption(olderThanOption())
      .action(commandAction(host, findHanging)),
  );
  withClusterConnectionOptions(
    transaction
      .command('producers <topic>')
      .description('show the producers of each partition, and their open transactions')
      .option('-p, --partition <n>', 'only this partition', partitionNumber)
      .action(commandAction(host, showProducers)),
  );
  return transaction;
}

const olderThanOption = (): Option =>
  new Option(
    '--older-than <duration>',
    'only transactions that have been open this long: 90s, 15m, 2h',
  );

const minOpenMsOf = (olderThan: string | undefined): number | undefined =>
  olderThan === undefined ? undefined : parseDurationOption(olderThan, '--older-than');

const listOf = <Item>(item: Item | undefined): Item[] => (item === undefined ? [] : [item]);

async function list(
  { connect, out }: CommandContext,
  {
    state,
    producerId,
    olderThan,
  }: { state?: TransactionState; producerId?: number; olderThan?: string },
): Promise<void> {
  const query = {
    states: listOf(state),
    producerIds: listOf(producerId),
    minOpenMs: minOpenMsOf(olderThan),
  };
  const { admin } = await connect();
  const { transactions, missingBrokers } = await admin.transactions.list(query);
  out.result(transactions, () =>
    transactions.length === 0
      ? 'no transactions found'
      : transactionsTable(transactions, Date.now(), out.style),
  );
  checkNoAnswerMissing(missingBrokerAnswers(missingBrokers));
}

async function describe({ connect, out }: CommandContext, ids: readonly string[]): Promise<void> {
  const { admin } = await connect();
  const found: DescribedTransaction[] = [];
  for (const id of ids) found.push(await admin.transactions.describe(id));
  out.result(found, (shown) => shown.map((each) => transactionText(each, Date.now())).join('\n\n'));
}

async function abort(
  { connect, out }: CommandContext,
  id: string | undefined,
  { topic, partition, startOffset }: { topic?: string; partition?: number; startOffset?: number },
): Promise<void> {
  if (id !== undefined && (topic ?? partition ?? startOffset) === undefined) {
    const { admin } = await connect();
    out.result(
      await admin.transactions.abort(id),
      () => `aborted the transaction of "${escapeControlCharacters(id)}"`,
    );
    return;
  }
  if (
    id !== undefined ||
    topic === undefined ||
    partition === undefined ||
    startOffset === undefined
  ) {
    throw usageError(
      'give either a transactional id, or all of --topic, --partition and --start-offset',
    );
  }
  const { admin } = await connect();
  const producer = await admin.transactions.abortHanging({ topic, partition, startOffset });
  out.result(
    producer,
    () => `aborted the transaction of producer ${producer.producerId} in ${topic}-${partition}`,
  );
}

async function findHanging(
  context: CommandContext,
  { topic, olderThan }: { topic?: string; olderThan?: string },
): Promise<ExitCode> {
  const { connect, out } = context;
  const minOpenMs = minOpenMsOf(olderThan);
  const { admin } = await connect();
  const hanging = await admin.transactions.findHanging({ topic, minOpenMs });
  out.result(hanging, () =>
    hangingTransactionsText(hanging, Date.now(), out.style, (words) =>
      relevoCommandLineText(context, words),
    ),
  );
  return hanging.length === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
}

async function showProducers(
  { connect, out }: CommandContext,
  topic: string,
  { partition }: { partition?: number },
): Promise<void> {
  const { admin } = await connect();
  const producers = await admin.transactions.producers({ topic, partitions: listOf(partition) });
  out.result(producers, () =>
    producers.length === 0
      ? 'no idempotent or transactional producers found'
      : producersTable(producers, Date.now(), out.style),
  );
}
