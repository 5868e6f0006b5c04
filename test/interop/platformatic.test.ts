import { PLATFORMATIC } from './clients.ts';
import { passBriefly } from './suite.ts';

passBriefly(PLATFORMATIC);
