import { expect, test } from 'vitest';
import { KeyMutualExclusionChecker } from '#compiled/checkers/key-exclusion-checker';
import { ClientProgressChecker } from '#compiled/checkers/progress-checker';

const kindsOf = (anomalies: Iterable<string>) => [...anomalies].map((text) => text.split(':')[0]);
const OUTAGE = { what: 'an outage', causes: ['unavailable'] };
const HANG = { what: 'a hang', causes: ['hanging'], isCulprit: (_, offset) => offset === 7 };
const unavailable = { cause: 'unavailable', topic: 'events', partition: 0 };
const hanging = { cause: 'hanging', topic: 'events', partition: 0, offset: 7 };
const UNTRUE = ['C4 silent', 'C5 false-alarm'];

test.each([
  ['waits briefly', { atMs: 2_000 }, []],
  ['stands still without a fault', { atMs: 4_000 }, ['C4 stuck']],
  ['is not touched', { trouble: { ...OUTAGE, touches: () => false } }, ['C4 stuck']],
  ['has had no time to report', { trouble: OUTAGE, atMs: 9_000 }, []],
  ['reports nothing', { trouble: OUTAGE }, ['C4 silent']],
  ['reports the outage', { trouble: OUTAGE, problem: unavailable }, []],
  ['reports another cause', { trouble: OUTAGE, problem: hanging }, UNTRUE],
  ['names another topic', { trouble: OUTAGE, problem: { ...unavailable, topic: 'x' } }, UNTRUE],
  ['names the record', { trouble: HANG, problem: hanging }, []],
  ['names another record', { trouble: HANG, problem: { ...hanging, offset: 8 } }, UNTRUE],
  ['is not the one that hangs', { trouble: { ...HANG, host: 'b' }, problem: hanging }, UNTRUE],
  ['is recovering', { trouble: OUTAGE, problem: unavailable, isOver: true, atMs: 9_000 }, []],
  [
    'never recovers',
    { trouble: OUTAGE, problem: unavailable, isOver: true },
    ['C4 stuck', 'C5 false-alarm'],
  ],
  ['is idle', { isIdle: true }, []],
  ['is idle, but not ready', { isIdle: true, isReady: false }, ['C5 false-alarm']],
  [
    'is idle, and hides that it is cut off',
    { isIdle: true, trouble: { ...OUTAGE, host: 'a', mustBeTold: true } },
    ['C4 untold'],
  ],
  ['is idle, but reports old work', { isIdle: true, ageMs: 7_000 }, ['C5 false-age']],
  [
    'hides the age of its record',
    { trouble: { ...HANG, host: 'a', holdsRecord: true }, problem: hanging, ageMs: 2_000 },
    ['C4 untold-age'],
  ],
  ['asks for a restart', { trouble: OUTAGE, problem: unavailable, isLive: false }, ['C5 not-live']],
])('a reader that %s', (_, state, expected) => {
  const { atMs = 11_000, trouble, problem, isOver, isIdle, isLive = true, isReady = true } = state;
  let nowMs = 0;
  const checker = new ClientProgressChecker(
    () => nowMs,
    () => undefined,
  );
  const lane = checker.addPartitionProgress({
    application: 'app',
    hosts: ['a'],
    topic: 'events',
    partition: 0,
  });
  if (!isIdle) lane.due(7);
  const end = trouble && checker.begin(trouble);
  if (isOver) end();
  nowMs = atMs;
  // Later records do not count as progress while the oldest one waits.
  lane.due(8);
  lane.finished(8);
  const readers = [{ problems: problem ? [problem] : [], oldestUnfinishedMs: state.ageMs }];
  checker.noteProbeAnswer('a', { isLive, isReady, reasons: [], readers, writers: [] });
  expect(kindsOf(checker.check())).toEqual(expected);
});

test.each([
  ['before another worker starts its key', { signalMs: 900, rivalMs: 1_000 }, []],
  ['after another worker starts its key', { signalMs: 1_100, rivalMs: 1_000 }, ['S8 two-workers']],
  ['within one block of that', { signalMs: 1_700, rivalMs: 1_000, blockMs: 800 }, []],
  ['2.4 s after a cut', { signalMs: 2_400 }, []],
  ['2.6 s after a cut', { signalMs: 2_600 }, ['S8 late-signal']],
  ['one block late after a cut', { signalMs: 3_200, blockMs: 800 }, []],
  ['two blocks late after a cut', { signalMs: 4_000, blockMs: 800 }, ['S8 late-signal']],
])('a signal that fires %s', (_, { signalMs, rivalMs, blockMs = 0 }, expected) => {
  let nowMs = 0;
  const keys = new KeyMutualExclusionChecker(() => nowMs);
  const first = new AbortController();
  keys.blockMs.set('a', blockMs);
  keys.started({ host: 'a', key: 'anna', offset: 1, signal: first.signal });
  if (rivalMs === undefined) keys.cutOff('a');
  for (; nowMs < 5_000; nowMs += 100) {
    if (nowMs === signalMs) first.abort();
    if (nowMs === rivalMs)
      keys.started({ host: 'b', key: 'anna', offset: 2, signal: new AbortController().signal });
  }
  expect(kindsOf(keys.check())).toEqual(expected);
});
