/** Each retriable state of a broker reaches clients as a code that they retry. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { toCodeThatClientsRetry, retriableCodeOfError } from '@relevo/kafka-server/retried-codes';
import { expect, test } from 'vitest';
import { notRetrying } from '../../lib/client-reactions.ts';

/** These are about the request, not about a state of the broker, and Kafka sends them too. */
const OF_REQUESTS = /^(UNKNOWN_TOPIC|STALE_MEMBER_EPOCH|UNSTABLE_OFFSET_COMMIT)/;
const PASSING = (Object.keys(ERROR_CODE_TABLE) as ErrorCode[]).filter(
  (code) => ERROR_CODE_TABLE[code].retriable && !OF_REQUESTS.test(code),
);

test.each([
  ['Produce', 'produce', []],
  ['Fetch', 'fetch', []],
  ['ShareFetch', 'shareFetch', []],
  ['FindCoordinator', 'findCoordinator', []],
  ['Fetch', 'oldFetch', []],
  ['JoinGroup', 'classicMember', []],
  ['ConsumerGroupHeartbeat', 'group', []],
  ['OffsetCommit', 'group', []],
  ['InitProducerId', 'transaction', []],
  // KafkaJS does not outlast a change of Kafka's coordinators here either.
  ['EndTxn', 'transaction', ['KafkaJS']],
  ['TxnOffsetCommit', 'transactionOffsets', ['KafkaJS']],
] as const)('clients retry %s in each passing state', (api, kind, exceptions) => {
  expect(PASSING).toEqual(expect.arrayContaining(['DISK_FULL', 'THROTTLED', 'SHUTTING_DOWN']));
  for (const code of PASSING) {
    const clients = notRetrying(api, toCodeThatClientsRetry(kind, code));
    expect(
      clients.filter((client) => client !== 'ruby-kafka'),
      code,
    ).toEqual(exceptions);
  }
});

// It retries no request about offsets or transactions, with any broker.
test.each([
  ['Produce', 'produce', ['STORAGE_ERROR']],
  ['Fetch', 'oldFetch', []],
  ['FindCoordinator', 'findCoordinator', []],
  ['JoinGroup', 'classicMember', []],
  // The handlers of these two replace this code, as Kafka's do.
  ['SyncGroup', 'classicMember', ['COORDINATOR_LOAD_IN_PROGRESS']],
  ['Heartbeat', 'classicMember', ['COORDINATOR_LOAD_IN_PROGRESS']],
] as const)('ruby-kafka retries %s in each passing state', (api, kind, exceptions) => {
  const codes = new Set(PASSING.map((code) => toCodeThatClientsRetry(kind, code)));
  const ending = [...codes].filter((code) => notRetrying(api, code).includes('ruby-kafka'));
  expect(ending).toEqual(exceptions);
});

test('a limit stays final, although it has the code of a freeze', () => {
  const refusal = { code: 'POLICY_VIOLATION', message: 'there are too many queues' } as const;
  expect(retriableCodeOfError('shareFetch', refusal)).toBe('POLICY_VIOLATION');
});
