import { randomBytes } from 'node:crypto';
import { RelayWriterEpochFencing } from '#compiled/relay/relay-writer-epoch-fencing';
import { expect, test } from 'vitest';

function leader() {
  const epochs = new RelayWriterEpochFencing({ bytes: randomBytes });
  const old = { writers: [['lamp', 1]], guard: epochs.admit({ writers: [], guard: '' }, 0) };
  expect(epochs.admit(old, 0)).toBeUndefined();
  return { epochs, old };
}

test('a writer is refused after its successor, however often it tries', () => {
  const { epochs, old } = leader();
  expect(epochs.admit({ ...old, writers: [['lamp', 2]] }, 0)).toBeUndefined();
  expect([epochs.admit(old, 0), epochs.admit(old, 0)]).not.toContain(undefined);
});

test('a leader that may have missed a successor asks for a confirmation', () => {
  const { epochs, old } = leader();
  expect(epochs.admit(old, 2)).toBeDefined();
  expect(leader().epochs.admit(old, 0)).toBeDefined();
  epochs.admit({ writers: [['x'.repeat(2 ** 25), 1]] }, 0);
  const guard = epochs.admit(old, 0);
  expect(guard).toBeDefined();
  expect(epochs.admit({ ...old, guard }, 0)).toBeUndefined();
});
