import { producerEpoch, producerId } from '@relevo/base/ids';
import type { ErrorCode } from '@relevo/base/errors';
import { PRODUCER_EPOCH_MAX, PartitionProducer } from '@relevo/client-core/partition-producer';
import type {
  ProduceResponseRetryFields,
  PartitionProducerOptions,
} from '@relevo/client-core/partition-producer';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { HAS_FIXED_SEEDS, firstSeed } from '../../../test/lib/history-seeds.ts';
import { ModelLeader, answerOf, batchOf } from './model-leader.ts';
import type { Kind, ModelBatch, Treatment } from './model-leader.ts';

type Step = (leader: ModelLeader, a: number) => void;

const TREATMENTS: readonly Treatment[] = [
  ...(['write', 'write', 'write', 'doubt', 'lose'] as const),
  ...(['NOT_ENOUGH_REPLICAS', 'CORRUPT_MESSAGE', 'MESSAGE_TOO_LARGE'] as const),
];

/** The steps of a schedule, each with its weight. */
const WEIGHTED: readonly (readonly [number, Step])[] = [
  [6, (leader, a) => leader.add((a % 5) + 1)],
  [8, (leader, a) => leader.send((a % 5) + 1)],
  [12, (leader, a) => leader.receive(TREATMENTS[a % TREATMENTS.length] ?? 'write')],
  [12, (leader, a) => leader.answer(a % 2 === 0 ? 0 : a)],
  [2, (leader, a) => leader.break(a % 4)],
  [2, (leader) => leader.move()],
  [2, (leader) => leader.expire()],
  [1, (leader) => leader.forget()],
  [1, (leader, a) => (a === 0 ? leader.intrude() : undefined)],
];
const STEPS = WEIGHTED.flatMap(([weight, step]) => Array.from({ length: weight }, () => step));

const schedule = fc.array(fc.tuple(fc.nat(STEPS.length - 1), fc.nat(20)), {
  minLength: 50,
  maxLength: 300,
  size: 'max',
});

describe('under any schedule', () => {
  test.each([1, 5])(
    'each record is written once and in order, and its outcome is true (C1, C2): %i in flight',
    async (maxInFlight) => {
      const total = new Map<Kind | 'unknown' | 'not written', number>();
      const count = (what: Kind | 'unknown' | 'not written', by = 1): unknown =>
        total.set(what, (total.get(what) ?? 0) + by);
      await fc.assert(
        fc.property(schedule, (steps) => {
          const leader = new ModelLeader(maxInFlight);
          for (const [step, a] of steps) STEPS[step]?.(leader, a);
          leader.finish();
          leader.check();
          for (const [kind, times] of leader.counts) count(kind, times);
          for (const outcome of leader.outcomes.values()) {
            if (outcome !== 'written') count(outcome);
          }
        }),
        { numRuns: 1_000, seed: firstSeed(20261218) },
      );
      if (!HAS_FIXED_SEEDS) return;
      // Make sure that the schedules cover something.
      for (const what of [
        'written',
        'failed',
        'retry',
        'restart',
        'unknown',
        'not written',
      ] as const) {
        expect([what, (total.get(what) ?? 0) > 100]).toEqual([what, true]);
      }
    },
  );
});

/** A producer with id 7, epoch 3. `send` sends a batch of two records. */
function started(options: Partial<PartitionProducerOptions<ModelBatch>> = {}) {
  const producer = new PartitionProducer<ModelBatch, ProduceResponseRetryFields>({
    maxInFlight: 5,
    ...options,
  });
  producer.setProducerId({ producerId: producerId(7), producerEpoch: producerEpoch(3) });
  const send = () => {
    if (producer.next === undefined) producer.add(batchOf([1, 2]));
    return producer.send();
  };
  /** Sends a batch that is answered with these errors, one after the other. */
  const outcome = (...codes: ErrorCode[]): string => {
    const said = codes.flatMap((code) => producer.answered(send(), answerOf(code)));
    return said.map(({ kind, pending }) => `${kind}${pending.isInDoubt ? ' in doubt' : ''}`).join();
  };
  return { producer, send, outcome };
}

const numbersOf = ({ numbers }: ReturnType<ReturnType<typeof started>['send']>): unknown =>
  numbers && [numbers.producerId, numbers.producerEpoch, numbers.baseSequence];

describe('numbers', () => {
  test.each(['INVALID_TXN_STATE', 'OUT_OF_ORDER_SEQUENCE_NUMBER'] as const)(
    'of a transaction never get the epoch of the next one: %s',
    (code) => {
      const { send, outcome } = started({ isTransactional: true });
      expect(outcome(code)).toBe('failed');
      expect(send().numbers).toMatchObject({ producerEpoch: 3, isTransactional: true });
    },
  );

  test.each([
    ['NONE', [7, 4, 0]],
    ['DUPLICATE_SEQUENCE_NUMBER', [7, 3, 2]],
  ] as const)(
    'after a reduced batch are new only if the log lacks its first form: %s',
    (code, next) => {
      const { producer, send } = started({
        reduce: (batch) => void Object.assign(batch, batchOf([2])),
      });
      const [first] = [send(), send()];
      const recordErrors = [{ index: 0, message: 'invalid' }];
      producer.answered(first, { ...answerOf('INVALID_RECORD'), notWritten: true, recordErrors });
      const reduced = send();
      expect([numbersOf(reduced), producer.hasRoom]).toEqual([[7, 3, 0], false]);
      producer.answered(reduced, answerOf(code));
      expect(numbersOf(send())).toEqual(next);
    },
  );

  test('start again after a batch without a valid record, and later batches are not in doubt', () => {
    const { producer, send } = started({ reduce: () => expect.unreachable() });
    const [lost] = [send(), send()];
    producer.requeueAfterDisconnect(lost);
    const [first] = [send(), send()];
    const recordErrors = [0, 1].map((index) => ({ index, message: 'invalid' }));
    producer.answered(first, { ...answerOf('INVALID_RECORD'), notWritten: true, recordErrors });
    const next = send();
    expect([numbersOf(next), next.wasInDoubt]).toEqual([[7, 4, 0], false]);
  });

  test('continue after each batch, and stay with it when it is sent again', () => {
    const { producer, send } = started();
    const first = send();
    expect([first, send()].map(numbersOf)).toEqual([
      [7, 3, 0],
      [7, 3, 2],
    ]);
    expect(producer.requeueAfterDisconnect(first)).toBe(true);
    expect([send(), send(), send()].map(numbersOf)).toEqual([
      [7, 3, 0],
      [7, 3, 2],
      [7, 3, 4],
    ]);
  });

  test('start in a new epoch after a batch was given up', () => {
    const { producer, send } = started();
    producer.giveUp(send().pending);
    expect(numbersOf(send())).toEqual([7, 4, 0]);
  });

  test('stay if a later batch has them, until the leader refuses that one', () => {
    const { producer, send } = started();
    const [first, second] = [send(), send()];
    producer.giveUp(first.pending);
    expect(numbersOf(send())).toEqual([7, 3, 4]);
    const [decision] = producer.answered(second, answerOf('OUT_OF_ORDER_SEQUENCE_NUMBER'));
    expect(decision?.kind).toBe('restart');
    expect([send(), send()].map(numbersOf)).toEqual([
      [7, 4, 0],
      [7, 4, 2],
    ]);
  });

  test('need a new producer id when the epochs are used up, or the id is refused', () => {
    const { producer, send, outcome } = started();
    producer.setProducerId({
      producerId: producerId(8),
      producerEpoch: producerEpoch(PRODUCER_EPOCH_MAX),
    });
    producer.giveUp(send().pending);
    expect([producer.needsIdentity, producer.exhaustedProducerId]).toEqual([true, 8]);
    producer.setProducerId({ producerId: producerId(9), producerEpoch: producerEpoch(0) });
    expect(outcome('UNKNOWN_PRODUCER_ID')).toBe('restart');
    expect([producer.needsIdentity, producer.exhaustedProducerId]).toEqual([true, 9]);
  });

  test('are not set if the producer is not idempotent', () => {
    const { producer, send } = started({ isIdempotent: false });
    expect([producer.needsIdentity, numbersOf(send())]).toEqual([false, undefined]);
  });
});

describe('a batch', () => {
  const doubtful = (code: ErrorCode): string => {
    const { producer, send, outcome } = started();
    producer.requeueAfterDisconnect(send());
    return outcome(code);
  };

  test.each<readonly [ErrorCode, string, string]>([
    ['NONE', 'written', 'written'],
    ['DUPLICATE_SEQUENCE_NUMBER', 'duplicate', 'duplicate'],
    ['OUT_OF_ORDER_SEQUENCE_NUMBER', 'restart', 'restart'],
    ['UNKNOWN_PRODUCER_ID', 'restart', 'failed in doubt'],
    ['INVALID_PRODUCER_EPOCH', 'restart', 'failed in doubt'],
    ['NOT_ENOUGH_REPLICAS', 'retry', 'retry in doubt'],
    ['CORRUPT_MESSAGE', 'failed', 'failed in doubt'],
    ['MESSAGE_TOO_LARGE', 'failed', 'failed in doubt'],
  ])('that is answered with %s: %s; after a broken attempt: %s', (code, first, second) => {
    expect([started().outcome(code), doubtful(code)]).toEqual([first, second]);
  });

  test('is not in the log if an earlier one is missing there', () => {
    const { producer, send } = started();
    const [first, second] = [send(), send()];
    expect(second.pending.isInDoubt).toBe(true);
    producer.answered(first, answerOf('NOT_ENOUGH_REPLICAS'));
    expect(second.pending.isInDoubt).toBe(false);
  });

  test('that may be in the log is not split', () => {
    const split = (): ModelBatch[] => [batchOf([1]), batchOf([2])];
    const { producer, send, outcome } = started({ split });
    producer.requeueAfterDisconnect(send());
    expect(outcome('MESSAGE_TOO_LARGE')).toBe('failed in doubt');
    expect(outcome('MESSAGE_TOO_LARGE')).toBe('');
    expect([send(), send()].map(numbersOf)).toEqual([
      [7, 4, 0],
      [7, 4, 1],
    ]);
  });

  test('that may be in the log can be replaced by one batch, with the same numbers', () => {
    const replacements = [[batchOf([1])]];
    const { producer, send, outcome } = started({ split: () => replacements.pop() });
    const first = send();
    producer.requeueAfterDisconnect(first);
    expect(outcome('MESSAGE_TOO_LARGE')).toBe('');
    expect(producer.queue[0]).toMatchObject({
      numbers: first.numbers,
      attempts: 0,
      isInDoubt: true,
    });
  });

  test('whose numbers are refused again and again fails; given numbers are not changed', () => {
    const refusals = Array.from({ length: 11 }, () => 'OUT_OF_ORDER_SEQUENCE_NUMBER' as const);
    expect(started().outcome(...refusals)).toBe(`${'restart,'.repeat(10)}failed`);
    expect(started({ canRestart: false }).outcome('OUT_OF_ORDER_SEQUENCE_NUMBER')).toBe('failed');
  });

  test('waits for the answers to earlier ones, and ignores late answers', () => {
    const { producer, send } = started();
    const [first, second] = [send(), send()];
    expect(producer.answered(second, answerOf('NONE'))).toEqual([]);
    const decisions = producer.answered(first, answerOf('NONE'));
    expect(decisions.map(({ pending }) => pending)).toEqual([first.pending, second.pending]);
    const late = send();
    producer.requeueForNewLeader();
    expect(producer.answered(late, answerOf('NONE'))).toEqual([]);
    expect(producer.requeueAfterDisconnect(late)).toBe(false);
    expect(producer.queue.length).toBe(1);
  });
});

test('an answer that came before its turn counts when the batch before it is given up', () => {
  const { producer, send } = started();
  const [first, second] = [send(), send()];
  expect(producer.answered(second, answerOf('NONE'))).toEqual([]);
  producer.giveUp(first.pending);
  expect(producer.processResponses()).toMatchObject([{ kind: 'written', pending: second.pending }]);
});
