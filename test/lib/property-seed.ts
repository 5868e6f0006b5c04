/** Properties get the same inputs in every run, unless `RELEVO_FIRST_HISTORY` is set. A failure prints the seed. */
import * as fc from 'fast-check';
import { firstSeed } from './history-seeds.ts';

fc.configureGlobal({ seed: firstSeed() });
