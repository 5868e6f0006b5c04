import { expect } from 'vitest';
import { FRANZ_GO, KAFKA_GO } from './clients.ts';
import { itWritesAfterPurging } from './reused-sequences.ts';
import { passes } from './suite.ts';

passes(FRANZ_GO, [
  {
    what: 'reuses sequences after a purge, and loses nothing',
    run: itWritesAfterPurging(200, 100),
  },
  { what: 'reuses those of a whole batch, and loses nothing', run: itWritesAfterPurging(1, 1) },
  {
    what: 'takes a broker for a recent Kafka',
    run: async ({ program }) => expect(await program.ask('guessVersion', {})).toBe('at least v3.9'),
  },
]);
passes(KAFKA_GO);
