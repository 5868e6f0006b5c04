/** Random histories, compacted by a plain model that knows nothing of the comparison. */
import { compareLogs } from '#compiled/comparison/compare-logs';
import { ByteWriter } from '@relevo/base/bytes';
import { crc32c } from '@relevo/record/crc32c';
import { compressionCodecs } from '@relevo/runtime/compression';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../test/lib/history-seeds.ts';

const SEEDS = historySeeds(150);
const [ABORT, COMMIT] = ['\0\0\0\0', '\0\0\0\x01'];
const RECORD = {
  offset: 0,
  base: 0,
  producer: -1,
  epoch: 0,
  sequence: 0,
  time: 5,
  header: 'h',
  isMarker: false,
};
type Entry = typeof RECORD & { key: string | null; value: string | null };
type Logs = Record<'source' | 'copy', Entry[]>;
type Below = (limit: number) => number;

function seeded(seed: number): Below {
  let state = Math.imul(seed, 0x9e3779b1);
  return (limit) =>
    Math.floor(((state = (Math.imul(state, 1664525) + 1013904223) >>> 0) / 2 ** 32) * limit);
}

/** All its transactions have ended. */
function history(below: Below): Entry[] {
  const [log, open, keys] = [[] as Entry[], new Set<number>(), 2 + below(12)];
  for (let left = 3 + below(20); left > 0 || open.size > 0; left--) {
    const [producer, base] = [below(3) - 1, log.length];
    const add = (key: string, value: string | null, isMarker = false) =>
      log.push({ ...RECORD, offset: log.length, base, producer, key, value, isMarker });
    if (below(2) === 0 && open.delete(producer))
      add(below(3) ? COMMIT : ABORT, '\0'.repeat(6), true);
    else if (left > 0) {
      if (producer >= 0) open.add(producer);
      for (let count = below(3); count >= 0; count--)
        add(`k${below(keys)}`, below(4) ? `v${log.length}` : null);
    }
  }
  return log;
}

const markerOf = (log: Entry[], of: Entry) =>
  log.find((one) => one.isMarker && one.producer === of.producer && one.offset > of.offset);
const lastOf = (log: Entry[], upTo = Infinity) => [
  ...new Map(
    log
      .filter(
        (one) =>
          one.offset < upTo &&
          !one.isMarker &&
          (one.producer < 0 || markerOf(log, one)?.key === COMMIT),
      )
      .map((one) => [one.key, one]),
  ).values(),
];
const tableOf = (log: Entry[]) =>
  lastOf(log)
    .flatMap(({ value }) => value ?? [])
    .toSorted()
    .join();

function compact(log: Entry[], below: Below): Entry[] {
  const undecided = log.find((one) => one.producer >= 0 && !one.isMarker && !markerOf(log, one));
  const upTo = Math.min(below((log.at(-1)?.offset ?? 0) + 5), undecided?.offset ?? Infinity);
  const [expired, last] = [below(2) ? upTo : below(upTo), lastOf(log, upTo)];
  const kept = log.filter(
    (one) =>
      !one.isMarker &&
      (one.offset >= upTo || (last.includes(one) && (one.value !== null || one.offset >= expired))),
  );
  const needed = new Set(kept.flatMap((one) => [one, markerOf(log, one)]));
  return log.filter((one) => needed.has(one) || (one.isMarker && one.offset >= expired));
}

function encode(
  head: typeof RECORD,
  last: number,
  records: Entry[],
  leaderEpoch: number,
): Uint8Array {
  const body = new ByteWriter(256).int16(
    (head.producer < 0 ? 0 : 0x10) | (head.isMarker ? 0x20 : 0),
  );
  body
    .int32(last - head.base)
    .int64(0)
    .int64(9)
    .int64(head.producer)
    .int16(head.epoch)
    .int32(head.sequence)
    .int32(records.length);
  for (const { offset, time, key, value, header } of records) {
    const text = (of: string | null) => (of === null ? [1] : [2 * of.length, ...Buffer.from(of)]);
    const bytes = [
      0,
      2 * time,
      2 * (offset - head.base),
      ...text(key),
      ...text(value),
      2,
      ...text('name'),
      ...text(header),
    ];
    body.varint(bytes.length).raw(Uint8Array.from(bytes));
  }
  const bytes = body.finish();
  return new ByteWriter(256)
    .int64(head.base)
    .int32(bytes.length + 9)
    .int32(leaderEpoch)
    .int8(2)
    .int32(crc32c(bytes) | 0)
    .raw(bytes)
    .finish();
}

function compare(
  logs: Logs,
  endOffset: number,
  {
    ends = { source: endOffset, copy: endOffset },
    startOffset = 0,
    isCompacted = true,
    suspectsMax = 1_000,
    onRead = () => {},
  } = {},
) {
  const logOf = (side: keyof Logs) => ({
    highWatermark: async () => ends[side],
    async read(offset: number) {
      onRead();
      const head = logs[side].find((one) => one.offset >= offset) ?? {
        ...RECORD,
        base: ends[side],
      };
      const records = logs[side].filter(({ base }) => base === head.base);
      return encode(head, records.at(-1)?.offset ?? head.base, records, side.length);
    },
  });
  const deps = {
    crc32c,
    codecs: compressionCodecs,
    random: { float: () => 0, bytes: (size: number) => new Uint8Array(size) },
    timers: { soon: setImmediate, after: () => expect.unreachable() },
  };
  const progress = { startOffset, endOffset, offset: 0, records: 0 };
  return compareLogs(deps, {
    source: logOf('source'),
    copy: logOf('copy'),
    isCompacted,
    suspectsMax,
    progress,
  });
}

test('compaction on both sides, also after the range and between reads, is no difference', async () => {
  for (const seed of SEEDS) {
    const below = seeded(seed);
    const all = history(below);
    const end = below(3) ? all[below(all.length)].base : all.length;
    const ends = { source: all.length, copy: below(2) ? end : all.length };
    const logs = { source: compact(all, below), copy: compact(all.slice(0, ends.copy), below) };
    const options = { ends, startOffset: below(2) * below(end), suspectsMax: below(4) ? 1_000 : 8 };
    const onRead = () => {
      const side = below(2) ? 'source' : 'copy';
      if (below(15) === 0) logs[side] = compact(logs[side], below);
    };
    const [first, second] = [
      await compare(logs, end, { ...options, onRead }),
      await compare(logs, end, { ...options, onRead }),
    ];
    expect(first?.kind, `seed ${seed}`).not.toBe('certain');
    if (first?.kind === 'suspected') expect(second, `seed ${seed}`).not.toEqual(first);
    const isExpired = (side: keyof Logs) =>
      all
        .slice(0, ends[side])
        .some(
          (one) =>
            !logs[side].includes(one) &&
            (one.isMarker
              ? one.offset >= end
              : one.value === null && (markerOf(all, one) ?? one).offset >= end),
        );
    const found = await compare(logs, end, options);
    if (found?.kind !== 'unknown' || !(isExpired('source') || isExpired('copy')))
      expect(found, `seed ${seed}`).toBeUndefined();
  }
});

test('a lost record is a difference exactly if it changes a last value or leaves a transaction open', async () => {
  for (const seed of SEEDS) {
    const below = seeded(seed);
    const all = history(below);
    const logs = { source: compact(all, below), copy: compact(all, below) };
    const [side, other] = below(2) ? (['source', 'copy'] as const) : (['copy', 'source'] as const);
    const shared = logs[side].filter((one) => logs[other].includes(one));
    const lost = shared.at(below(shared.length));
    const isNeeded =
      lost && logs[side].some((one) => !one.isMarker && markerOf(logs[side], one) === lost);
    logs[side] = logs[side].filter((one) => one !== lost);
    const found = await compare(logs, all.length, { suspectsMax: below(4) ? 1_000 : 8 });
    expect(found, `seed ${seed}`).toEqual(
      isNeeded || tableOf(logs.source) !== tableOf(logs.copy)
        ? {
            kind: 'suspected',
            text: expect.stringContaining(`offset ${lost?.offset}: the ${side} lacks`),
          }
        : undefined,
    );
  }
});

test.each([
  ['key', { key: null }],
  ['value', { value: '' }],
  ['list of headers', { header: 'x' }],
  ['timestamp', { time: 6 }],
  ['producer id', { producer: 7 }],
  ['producer epoch', { epoch: 1 }],
  ['sequence number', { sequence: 1 }],
  ['transaction marker', { key: ABORT }],
])('a changed %s is named with its offset', async (field, change) => {
  for (const seed of SEEDS.slice(0, Math.ceil(SEEDS.length / 20))) {
    const below = seeded(seed);
    const all = history(below);
    const source = compact(all, below);
    const victim = source.findLast((one) =>
      field === 'transaction marker'
        ? one.key === COMMIT
        : !one.isMarker && one.offset === one.base,
    );
    const copy = all.map((one) => (one === victim ? { ...one, ...change } : one));
    expect(await compare({ source, copy }, all.length), `seed ${seed}`).toEqual(
      victim && { kind: 'certain', text: `offset ${victim.offset}: the ${field} differs` },
    );
  }
});

test('without compaction, only a gap at the source excuses a replaced record', async () => {
  const all = ['a', 'a', 'a', null].map((key, offset) => ({ ...RECORD, offset, key, value: 'v' }));
  const kindOf = async (source: Entry[], copy: Entry[]) =>
    (await compare({ source, copy }, 4, { isCompacted: false }))?.kind;
  expect(await kindOf(all, all.slice(0, 3))).toBe('certain');
  expect(await kindOf(all, all.slice(1))).toBe('unknown');
  expect(await kindOf(all.slice(1), all.slice(2))).toBeUndefined();
});

test('a record that is lost from an open transaction is a difference', async () => {
  const source = [{ ...RECORD, producer: 1, key: 'a', value: 'v' }];
  expect(await compare({ source, copy: [] }, 1)).toMatchObject({ kind: 'suspected' });
});
