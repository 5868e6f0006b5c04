import { KAFKA_PYTHON } from './clients.ts';
import { passes } from './suite.ts';

passes(KAFKA_PYTHON);
