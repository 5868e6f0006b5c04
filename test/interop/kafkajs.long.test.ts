import { KAFKAJS } from './clients.ts';
import { passes } from './suite.ts';

passes(KAFKAJS);
