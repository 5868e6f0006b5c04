import { concatBytes } from '@relevo/base/bytes';
import {
  JournalEntryWriter,
  encodeJournalLogKey,
  scanJournalEntries,
} from '#compiled/journal/entries';
import { crc32c } from '@relevo/record/crc32c';
import { expect, test } from 'vitest';

const key = encodeJournalLogKey({ topicId: 'A'.repeat(22), topic: 'orders', partition: 0 });
const records = new Uint8Array(50).fill(7);
const writer = new JournalEntryWriter(crc32c);
writer.add(key, { kind: 'journalBacked', position: 0, records });
const entry = writer.take();

function gapsOf(...parts: Uint8Array[]): string[] {
  const gaps: string[] = [];
  const bad = ({ isTorn }) => void gaps.push(isTorn ? 'torn' : 'damaged');
  scanJournalEntries(concatBytes(parts), crc32c, { entry: () => undefined, bad });
  return gaps;
}

test('a lost entry and half of the next one in the last sector are a power cut, not damage', () => {
  const lost = new Uint8Array(entry.length);
  expect(gapsOf(entry, lost, entry.subarray(0, 60))).toEqual(['torn']);
  expect(gapsOf(entry, lost, entry.with(60, 0xff))).toEqual(['damaged']);
});

test('a lost end and half of the next entry in one sector are a power cut, not damage', () => {
  const whole = Array<Uint8Array>(Math.floor(512 / entry.length)).fill(entry);
  const written = 512 - whole.length * entry.length;
  const next = entry.subarray(0, 60);
  expect(gapsOf(...whole, entry.slice().fill(0, written), next)).toEqual(['torn']);
  expect(gapsOf(...whole, entry.slice().fill(0, written + 1), next)).toEqual(['damaged']);
});
