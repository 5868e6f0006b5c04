import { AIOKAFKA } from './clients.ts';
import { passes } from './suite.ts';

passes(AIOKAFKA);
