import { encodeJournalLogKey, scanJournalEntries } from '#compiled/journal/entries';
import { JournalFile } from '#compiled/journal/journal-file';
import { readFile } from '@relevo/log/files/checkpoint-file';
import { crc32c } from '@relevo/record/crc32c';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { expect, test } from 'vitest';

test('a sync writes off the event loop, and a write that overtakes it leaves no gap', async () => {
  const disk = new SimulatedDisk({ prng: new Prng(1) });
  const port = disk.port();
  port.makeDirectory('/data');
  const file = new JournalFile(port, '/data/journal.1', 1, crc32c);
  const key = encodeJournalLogKey({ topicId: 'A'.repeat(22), topic: 'orders', partition: 0 });
  const append = (length: number) =>
    file.append(key, { kind: 'journalBacked', position: 0, records: new Uint8Array(length) });
  const stored = () => {
    const found: string[] = [];
    scanJournalEntries(readFile(port, file.path), crc32c, {
      entry: () => void found.push('entry'),
      bad: () => void found.push('gap'),
    });
    return found.join();
  };
  append(10);
  await file.syncTo(file.sizeBytes);

  disk.delaysWrites = true;
  disk.hang();
  append(20);
  const synced = file.syncTo(file.sizeBytes);
  expect(stored()).toBe('entry');
  append(30);
  file.write();
  expect(stored()).toBe('entry,entry,entry');
  disk.unhang();
  await synced;
  expect(stored()).toBe('entry,entry,entry');
});
