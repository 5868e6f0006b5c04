import { PLATFORMATIC } from './clients.ts';
import { passes } from './suite.ts';

passes(PLATFORMATIC);
