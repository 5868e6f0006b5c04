import { FRANZ_GO, KAFKA_GO } from './clients.ts';
import { passes } from './suite.ts';

passes(FRANZ_GO);
passes(KAFKA_GO);
