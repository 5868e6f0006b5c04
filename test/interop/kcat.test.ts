import { KCAT } from './clients.ts';
import { passes } from './suite.ts';

passes(KCAT);
