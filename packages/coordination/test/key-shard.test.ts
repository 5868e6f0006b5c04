import { IdempotencyKeyShard } from '#compiled/idempotency/key-shard';
import { expect, test } from 'vitest';

test('a key is kept for its time, also by the next coordinator; a full shard refuses only new keys', () => {
  const options = { retentionMs: 1_000, bytesMax: 1 };
  let shard = new IdempotencyKeyShard(options);
  const log = [];
  const apply = ({ records, replies }, timestampMs: number) => {
    log.push(...records.map((record) => [record, { timestampMs }]));
    shard = new IdempotencyKeyShard(options);
    for (const [record, at] of log) shard.replay(record, at);
    return replies[0]?.outcome.response ?? replies[0]?.outcome.refusal.code;
  };
  const swap = (wallMs: number, key: string, value: string, expected?: string) => {
    apply(shard.tick({ wallMs, monotonicMs: 0 }), wallMs);
    return apply(shard.handle({ kind: 'swap', request: { key, value, expected } }, 1), wallMs);
  };
  expect(swap(0, 'a', 'plan')).toBe('plan');
  expect(swap(0, 'a', 'other plan')).toBe('plan');
  expect(swap(0, 'b', 'plan')).toBe('THROTTLED');
  expect(swap(500, 'a', 'done', 'plan')).toBe('done');
  expect(swap(1_499, 'a', 'late', 'plan')).toBe('done');
  expect(swap(1_500, 'a', 'new plan')).toBe('new plan');
});

test('a key that is dated in the future holds up no other, and counts from when that is noticed', () => {
  const shard = new IdempotencyKeyShard({ retentionMs: 1_000, bytesMax: 1_000 });
  const expiredAt = (ms: number): string[] =>
    shard.tick({ wallMs: ms, monotonicMs: ms }).records.map(({ key }) => String(Buffer.from(key)));
  shard.replay({ key: Buffer.from('ahead'), value: Buffer.from('1') }, { timestampMs: 1e9 });
  shard.replay({ key: Buffer.from('right'), value: Buffer.from('1') }, { timestampMs: 0 });
  expect(expiredAt(500)).toEqual([]);
  expect(expiredAt(1_499)).toEqual(['right']);
  expect(expiredAt(1_500)).toEqual(['ahead', 'right']);
});

test('a key stays while deletion by age is paused', () => {
  const shard = new IdempotencyKeyShard({ retentionMs: 1_000, bytesMax: 1 });
  const { records } = shard.handle({ kind: 'swap', request: { key: 'a', value: 'plan' } }, 1);
  shard.replay(records[0], { timestampMs: 0 });
  const now = { wallMs: 5_000, monotonicMs: 0 };
  expect(shard.tick({ ...now, expiryMs: 0 }).records).toHaveLength(0);
  expect(shard.tick(now).records).toHaveLength(1);
});
