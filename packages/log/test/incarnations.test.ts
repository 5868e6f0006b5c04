import { uuidFromBytes } from '@relevo/base/ids';
import { isRestoredFromOldCopy, incarnationNumber } from '@relevo/base/incarnation';
import { utf8Encode } from '@relevo/base/bytes';
import { replaceFileDurablyBlocking } from '#compiled/files/checkpoint-file';
import { recordBrokerIncarnation } from '#compiled/directory/incarnations';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { Prng } from '@relevo/simulation/prng';
import { beforeEach, expect, test } from 'vitest';

let disk: SimulatedDisk;
let drawn = 0;

const begin = (): readonly string[] =>
  recordBrokerIncarnation(disk.port(), '/data', uuidFromBytes(new Uint8Array(16).fill(++drawn)));

beforeEach(() => {
  disk = new SimulatedDisk({ prng: new Prng(1) });
  disk.port().makeDirectory('/data');
  disk.port().syncDirectoryNow('/');
});

test('each start gets the next number and lists the earlier ones', () => {
  const [first] = begin();
  const named = begin();
  expect(named.map(incarnationNumber)).toEqual([1, 2]);
  expect(named[0]).toBe(first);
});

test('a start is durable before it is returned', () => {
  const before = begin();
  disk.crash();
  expect(isRestoredFromOldCopy(begin(), before.at(-1) ?? '')).toBe(false);
});

test('an old copy is recognised, however often it is started', () => {
  begin();
  const older = disk.snapshot();
  begin();
  const registered = begin().at(-1) ?? '';
  disk.restore(older);
  for (let start = 0; start < 5; start++)
    expect(isRestoredFromOldCopy(begin(), registered)).toBe(true);
});

test('only the last 200 starts are kept; an older one still counts as known', () => {
  const first = begin().at(-1) ?? '';
  let named: readonly string[] = [];
  for (let start = 0; start < 300; start++) named = begin();
  expect(named).toHaveLength(200);
  expect(isRestoredFromOldCopy(named, first)).toBe(false);
});

test('one damaged or missing file does not make the directory an old copy; two do', () => {
  for (const name of ['incarnations', 'incarnations.copy']) {
    begin();
    const registered = begin().at(-1) ?? '';
    disk.flipBit(`/data/${name}`, 8, 3);
    expect(isRestoredFromOldCopy(begin(), registered)).toBe(false);
    disk.port().remove(`/data/${name}`);
    expect(isRestoredFromOldCopy(begin(), registered)).toBe(false);
  }
  const registered = begin().at(-1) ?? '';
  disk.port().remove('/data/incarnations');
  disk.port().remove('/data/incarnations.copy');
  expect(isRestoredFromOldCopy(begin(), registered)).toBe(true);
});

test('a file of an older version is read', () => {
  const port = disk.port();
  const before = `1.${'A'.repeat(21)}Q\n2.${'B'.repeat(21)}Q\n`;
  replaceFileDurablyBlocking(port, '/data/incarnations', utf8Encode(before));
  expect(begin().map(incarnationNumber)).toEqual([1, 2, 3]);
});

test('an id registered by an older version proves nothing', () => {
  expect(isRestoredFromOldCopy(begin(), 'AAAAAAAAAAAAAAAAAAAAAQ')).toBe(false);
});
