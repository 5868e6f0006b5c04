/** A voter remembers its peers' starts, on a disk that may flip bits. */
import { expect, test } from 'vitest';
import { brokerId, uuid } from '@relevo/base/ids';
import { makeIncarnation } from '@relevo/base/incarnation';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { RaftPeerRollbackDetector } from '#compiled/raft-peer-rollback-detector';
import { Prng } from '@relevo/simulation/prng';
import { SimulatedDisk } from '@relevo/simulation/simulated-disk';

const PEER = { id: brokerId(1), directoryId: uuid('PPPPPPPPPPPPPPPPPPPPPP') };
const STARTS = ['AAAAAAAAAAAAAAAAAAAAAA', 'BBBBBBBBBBBBBBBBBBBBBB', 'CCCCCCCCCCCCCCCCCCCCCC'].map(
  (id, at) => makeIncarnation(at + 1, uuid(id)),
);
const PATH = '/data/peer-starts';

function open(disk: SimulatedDisk, warnings: string[] = []): RaftPeerRollbackDetector {
  const warn = (text: string): void => void warnings.push(text);
  const logger = { ...SILENT_LOGGER, warn, error: warn };
  return new RaftPeerRollbackDetector('/data', { disk: disk.port(), logger });
}

/** The disk of a voter that has heard of all three starts. */
async function remembered(): Promise<SimulatedDisk> {
  const disk = new SimulatedDisk({ prng: new Prng(1) });
  disk.port().makeDirectory('/data');
  const memory = open(disk);
  expect(memory.missingStart(PEER, STARTS)).toBeUndefined();
  await memory.close();
  return disk;
}

test('a peer that does not know its last start is an older copy, also after a restart of the voter', async () => {
  const memory = open(await remembered());
  expect(memory.missingStart(PEER, STARTS.slice(0, 2))).toBe(STARTS[2]);
  expect(memory.missingStart(PEER, STARTS)).toBeUndefined();
});

test('no flipped bit makes a healthy peer look like an older copy', async () => {
  const size = (await remembered()).contents(PATH).length;
  for (let position = 0; position < size; position++) {
    for (const bit of [0, 3, 6]) {
      const disk = await remembered();
      disk.flipBit(PATH, position, bit);
      const warnings: string[] = [];
      const memory = open(disk, warnings);
      expect(warnings).toEqual([
        'peer-starts, which records the last start of each other controller, is damaged: continuing with an empty one',
      ]);
      expect(memory.missingStart(PEER, STARTS)).toBeUndefined();
      await memory.close();
    }
  }
});
