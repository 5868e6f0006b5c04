import { expect, test } from 'vitest';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { GIVE_BACK_JOB_ACTION } from '@relevo/client-core/work/held-job';
import type { HeldJob } from '@relevo/client-core/work/held-job';
import { PendingAcknowledgements } from '@relevo/client-core/work/pending-acknowledgements';

const RECORD = {
  partition: 0,
  leaderEpoch: 0,
  timestampMs: 0,
  key: undefined,
  value: undefined,
  headers: [],
};
const JOB: Omit<HeldJob, 'record'> = {
  origin: { acknowledge: () => undefined },
  topic: 'jobs',
  topicId: 'id',
  attempt: 1,
  leaderEpoch: 0,
  rank: 0,
  vouchedMs: 0,
  startByMs: 0,
  lockEndMs: 1000,
  renewal: 'manual',
  ended: undefined,
  onLost: undefined,
};

function acknowledged(...offsets: number[]) {
  const pending = new PendingAcknowledgements();
  const outcomes: Record<number, ErrorCode> = {};
  for (const offset of offsets) {
    const job = { ...JOB, record: { ...RECORD, offset } };
    pending.add({
      job,
      action: GIVE_BACK_JOB_ACTION,
      done: (failure) => (outcomes[offset] = failure?.code ?? 'NONE'),
    });
  }
  /** Answers the ranges of the next message, and returns them. */
  const answer = (...codes: ErrorCode[]): string[] =>
    pending.takeUnsent().map(({ id, firstOffset, lastOffset }, index) => {
      pending.answered({ id, error: ERROR_CODE_TABLE[codes[index] ?? 'NONE'].number, message: '' });
      return `${firstOffset}-${lastOffset}`;
    });
  return { pending, outcomes, answer };
}

test('neighbours are sent as a range, and one lost lock does not fail the others', () => {
  const { pending, outcomes, answer } = acknowledged(1, 2, 4);
  expect(answer('INVALID_RECORD_STATE', 'NONE')).toEqual(['1-2', '4-4']);
  expect(answer('INVALID_RECORD_STATE', 'NONE')).toEqual(['1-1', '2-2']);
  expect(outcomes).toEqual({ 1: 'INVALID_RECORD_STATE', 2: 'NONE', 4: 'NONE' });
  expect(pending.size).toBe(0);
});

test('a throttled acknowledgement is repeated later, until its lock ends', () => {
  const { pending, outcomes, answer } = acknowledged(1, 3);
  answer('THROTTLED', 'THROTTLED');
  expect(answer()).toEqual([]);
  pending.retryThrottled();
  expect(answer('NONE', 'THROTTLED')).toEqual(['1-1', '3-3']);
  pending.retryThrottled();
  pending.failExpired(1000, { code: 'INVALID_RECORD_STATE', message: '' });
  expect(outcomes).toEqual({ 1: 'NONE', 3: 'INVALID_RECORD_STATE' });
  expect(pending.size).toBe(0);
});
