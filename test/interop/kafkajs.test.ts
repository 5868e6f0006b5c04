import { KAFKAJS } from './clients.ts';
import { itCannotRepeatAnAbortedBatch, itIsToldOfAReusedSequence } from './reused-sequences.ts';
import { passBriefly } from './suite.ts';

passBriefly(KAFKAJS, [
  { what: 'gets an error if it reuses a sequence', run: itIsToldOfAReusedSequence },
  { what: 'gets an error if it reuses an aborted one', run: itCannotRepeatAnAbortedBatch },
]);
