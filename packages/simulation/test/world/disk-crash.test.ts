import { describe, expect, test } from 'vitest';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { Disk } from '@relevo/base/ports';
import { SECTOR_BYTES } from '#compiled/world/simulated-file-tree';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';

/** Runs `check` on the disk after each of many power cuts, and returns the different results. */
function afterCrashes(prepare: (disk: Disk) => void, check: (disk: Disk) => string): Set<string> {
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const disk = new SimulatedDisk({ prng: new Prng(seed) });
    prepare(disk.port());
    disk.crash();
    outcomes.add(check(disk.port()));
  }
  return outcomes;
}

function contents(disk: Disk, path: string): string {
  if (!disk.exists(path)) return 'missing';
  const file = disk.open(path, 'readOnly');
  const bytes = new Uint8Array(file.size());
  file.readSync(bytes, 0);
  return utf8Decode(bytes);
}

/** A file whose name and content are durable. */
function durable(disk: Disk, path: string, text: string): void {
  const file = disk.open(path, 'create');
  file.write(utf8Encode(text), 0);
  file.datasyncNow();
  disk.syncDirectoryNow('/');
}

test('a disk that ignores case finds a name in any case, and never has two spellings of it', () => {
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 100; seed++) {
    const disk = new SimulatedDisk({ prng: new Prng(seed), ignoresCase: true });
    const port = disk.port();
    durable(port, '/orders', 'old');
    expect(contents(port, '/ORDERS')).toBe('old');
    port.remove('/Orders');
    port.makeDirectory('/Orders');
    port.makeDirectory('/oRDERS');
    disk.crash();
    outcomes.add(
      port
        .list('/')
        .map(({ name }) => name)
        .join(' '),
    );
  }
  expect([...outcomes].sort()).toEqual(['', 'Orders', 'orders']);
});

describe('a power cut', () => {
  test('keeps synced names and content', () => {
    const outcomes = afterCrashes(
      (disk) => durable(disk, '/a', 'kept'),
      (disk) => contents(disk, '/a'),
    );
    expect([...outcomes]).toEqual(['kept']);
  });

  test('may lose the name of a synced file if its directory was not synced', () => {
    const outcomes = afterCrashes(
      (disk) => {
        const file = disk.open('/a', 'create');
        file.write(utf8Encode('data'), 0);
        file.datasyncNow();
      },
      (disk) => contents(disk, '/a'),
    );
    expect([...outcomes].sort()).toEqual(['data', 'missing']);
  });

  test('may keep a name and lose the content', () => {
    const outcomes = afterCrashes(
      (disk) => {
        disk.open('/a', 'create').write(utf8Encode('data'), 0);
        disk.syncDirectoryNow('/');
      },
      (disk) => contents(disk, '/a'),
    );
    expect(outcomes).toContain('');
    expect(outcomes).toContain('data');
    expect(outcomes).not.toContain('missing');
  });

  test('tears writes between sectors, never within one', () => {
    const torn = new Set<string>();
    for (let seed = 0; seed < 300; seed++) {
      const disk = new SimulatedDisk({ prng: new Prng(seed) });
      const file = disk.port().open('/a', 'create');
      disk.port().syncDirectoryNow('/');
      file.write(new Uint8Array(4 * SECTOR_BYTES).fill(7), 100);
      disk.crash();
      const bytes = disk.contents('/a');
      let pattern = '';
      for (let at = 0; at < 5 * SECTOR_BYTES; at += SECTOR_BYTES) {
        const written = bytes.subarray(Math.max(at, 100), Math.min(at + SECTOR_BYTES, 2148));
        expect(new Set(written).size, 'a sector is not torn').toBeLessThanOrEqual(1);
        pattern += written.length === 0 ? '.' : String(written[0]);
      }
      torn.add(pattern);
    }
    expect(torn.size).toBeGreaterThan(8);
    expect(torn).toContain('77777');
    expect(torn).toContain('.....');
  });

  test('keeps or loses a rename as a whole', () => {
    const outcomes = afterCrashes(
      (disk) => {
        durable(disk, '/a', 'old');
        durable(disk, '/a.tmp', 'new');
        disk.rename('/a.tmp', '/a');
      },
      (disk) => `${contents(disk, '/a')} ${contents(disk, '/a.tmp')}`,
    );
    expect([...outcomes].sort()).toEqual(['new missing', 'old new']);
  });

  test('keeps a rename after its directory is synced, and no older rename undoes it', () => {
    const outcomes = afterCrashes(
      (disk) => {
        disk.makeDirectory('/x');
        disk.makeDirectory('/y');
        disk.syncDirectoryNow('/');
        disk.open('/y/a', 'create').close();
        const file = disk.open('/x/a', 'create');
        file.write(utf8Encode('moved'), 0);
        file.datasyncNow();
        disk.rename('/x/a', '/y/a');
        disk.syncDirectoryNow('/x');
      },
      (disk) => `${contents(disk, '/x/a')} ${contents(disk, '/y/a')}`,
    );
    expect([...outcomes]).toEqual(['missing moved']);
  });

  test('may undo a removal and a truncation', () => {
    const outcomes = afterCrashes(
      (disk) => {
        durable(disk, '/a', 'removed');
        durable(disk, '/b', 'truncated');
        disk.remove('/a');
        disk.open('/b', 'existing').truncate(5);
      },
      (disk) => `${contents(disk, '/a')} ${contents(disk, '/b')}`,
    );
    expect([...outcomes].sort()).toEqual([
      'missing trunc',
      'missing truncated',
      'removed trunc',
      'removed truncated',
    ]);
  });

  test('loses the data of a failed sync, even if a later sync succeeds', () => {
    const outcomes = afterCrashes(
      (disk) => {
        const file = disk.open('/a', 'create');
        disk.syncDirectoryNow('/');
        file.write(utf8Encode('gone'), 0);
        expect(() => file.datasyncNow()).not.toThrow();
        file.write(utf8Encode('lost'), 0);
      },
      (disk) => contents(disk, '/a'),
    );
    expect(outcomes).toContain('gone');
    const disk = new SimulatedDisk({ prng: new Prng(1) });
    const file = disk.port().open('/a', 'create');
    disk.port().syncDirectoryNow('/');
    file.write(utf8Encode('1234'), 0);
    disk.fail({ operation: 'datasync' });
    expect(() => file.datasyncNow()).toThrow('datasync of /a failed');
    expect(contents(disk.port(), '/a')).toBe('1234');
    file.write(utf8Encode('5678'), 4);
    file.datasyncNow();
    disk.crash();
    expect(contents(disk.port(), '/a')).toBe('\0\0\0\x005678');
  });
});

describe('injected faults', () => {
  test('a full disk rejects growth, serves reads, and accepts writes again when there is space', () => {
    const disk = new SimulatedDisk({ prng: new Prng(1), capacityBytes: 1_000 });
    const port = disk.port();
    const file = port.open('/a', 'create');
    file.write(new Uint8Array(900), 0);
    expect(port.freeBytes('/')).toBe(100);
    expect(() => file.write(new Uint8Array(101), 900)).toThrow(
      expect.objectContaining({ code: 'FULL' }),
    );
    file.write(new Uint8Array(500), 0);
    expect(file.readSync(new Uint8Array(900), 0)).toBe(900);
    port.open('/b', 'create').write(new Uint8Array(100), 0);
    port.remove('/b');
    file.write(new Uint8Array(100), 900);
    expect(port.freeBytes('/')).toBe(0);
  });

  test('a fault happens as often as requested, on the requested path', async () => {
    const disk = new SimulatedDisk({ prng: new Prng(1) });
    const file = disk.port().open('/a', 'create');
    disk.fail({ operation: 'read', path: /a$/, times: 2 });
    await expect(file.read(0, 1)).rejects.toMatchObject({ code: 'IO' });
    expect(() => file.readSync(new Uint8Array(1), 0)).toThrow('simulated fault');
    expect((await file.read(0, 1)).length).toBe(0);
  });

  test('a wiped disk is empty, and a restored image has its old content', () => {
    const disk = new SimulatedDisk({ prng: new Prng(1) });
    durable(disk.port(), '/a', 'one');
    const older = disk.snapshot();
    durable(disk.port(), '/a', 'two');
    disk.restore(older);
    expect(contents(disk.port(), '/a')).toBe('one');
    disk.wipe();
    expect(disk.port().exists('/a')).toBe(false);
    expect(disk.usedBytes).toBe(0);
  });

  test('a flipped bit is permanent', () => {
    const disk = new SimulatedDisk({ prng: new Prng(1) });
    durable(disk.port(), '/a', 'a');
    disk.flipBit('/a', 0, 1);
    disk.crash();
    expect(contents(disk.port(), '/a')).toBe('c');
  });
});
