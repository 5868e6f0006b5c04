import { KCAT } from './clients.ts';
import { passBriefly } from './suite.ts';

passBriefly(KCAT);
