import { expect, test } from 'vitest';
import { classifyProducerBatch } from '../src/producers/batch-decision.ts';

/** The log remembers sequences 10 to 12 of epoch 1, at offsets 100 to 102. */
const batches = [10, 11, 12].map((sequence) => ({
  firstSequence: sequence,
  lastSequence: sequence,
  firstOffset: sequence + 90,
  lastOffset: sequence + 90,
}));
const ONLY_MARKER = { epoch: 1, batches: [] };

/** The first record after the restore has offset `at`. Those below `localStart` are only in the store. */
const restored = (at, localStart = 0, offset?: number) => ({
  lastEpoch: 4,
  offset,
  log: {
    logStartOffset: 0,
    localLogStartOffset: localStart,
    epochAt: (asked) => (asked < localStart ? -1 : asked < at ? 4 : 5),
  },
});

// prettier-ignore
test.each([
  ['no producer id', 'new', 7, { producerId: -1, isIdIssued: false }],
  ['an id that was never issued', 'unissuedId', 13, { isIdIssued: false }],
  ['a Kafka client with the id of another cluster', 'new', 13, { isIdIssued: false, kind: 'kafka' }],
  ['a marker', 'new', -1, { isControl: true }],
  ['an older epoch', 'oldEpoch', 13, { producerEpoch: 0, isAdmitted: true }],
  ['a forgotten Kafka client', 'resumed', 13, { entry: undefined, kind: 'kafka' }],
  ['a new Kafka client', 'new', 0, { entry: undefined, kind: 'kafka' }],
  ['a forgotten SDK', 'unknownProducer', 13, { entry: undefined }],
  ['version 1 after a marker', 'resumed', 13, { entry: ONLY_MARKER, kind: 'kafkaTransactionsV1' }],
  ['version 2 after a marker', 'epochNotAtZero', 13, { entry: ONLY_MARKER, kind: 'kafka' }],
  ['an admitted batch', 'new', 11, { isAdmitted: true }],
  ['a new epoch', 'new', 0, { producerEpoch: 2 }],
  ['a new epoch that keeps counting', 'epochNotAtZero', 13, { producerEpoch: 2 }],
  ['the next sequence', 'new', 13, {}],
  ['a remembered sequence', 'repeat', 11, {}],
  ['an earlier sequence', 'oldRepeat', 3, {}],
  ['a sequence from before the wrap', 'oldRepeat', 2 ** 31 - 1, {}],
  ['a later sequence', 'gap', 14, {}],
  ['a batch that is half used', 'gap', 12, { lastSequence: 13 }],
  ['restored: the next sequence', 'resumed', 13, { restore: restored(103) }],
  ['restored: a remembered sequence', 'repeatAcrossRestore', 11, { restore: restored(103) }],
  ['restored: a later sequence', 'gapAcrossRestore', 20, { restore: restored(103) }],
  ['restored: a new epoch', 'new', 0, { restore: restored(103), producerEpoch: 2 }],
  ['restored: a Kafka client', 'resumed', 11, { restore: restored(103), kind: 'kafka' }],
  ['restored: its transaction', 'repeatAcrossRestore', 11, { restore: restored(103), kind: 'kafka', isTransactional: true }],
  ['restored: the relay', 'repeat', 11, { restore: restored(103), kind: 'relay' }],
  ['written since: the next sequence', 'new', 13, { restore: restored(102) }],
  ['written since: that batch again', 'repeat', 12, { restore: restored(102) }],
  ['written since: one from before', 'repeatAcrossRestore', 11, { restore: restored(102), kind: 'kafka' }],
  ['in the store: the next sequence', 'resumed', 13, { restore: restored(50, 200) }],
  ['in the store: a remembered sequence', 'needsRestoreOffset', 11, { restore: restored(50, 200) }],
  ['in the store, from after the restore', 'repeat', 11, { restore: restored(50, 200, 50) }],
  ['in the store, from before the restore', 'repeatAcrossRestore', 11, { restore: restored(150, 200, 150) }],
])('%s: %s', (_, expected, sequence, facts) => {
  const decision = classifyProducerBatch(
    { producerId: 7, producerEpoch: 1, baseSequence: sequence, lastSequence: sequence, ...facts },
    { kind: 'sdk', isIdIssued: true, isAdmitted: false, entry: { epoch: 1, batches }, ...facts },
    facts.restore,
  );
  expect(decision.reason ?? decision.kind).toBe(expected);
});
