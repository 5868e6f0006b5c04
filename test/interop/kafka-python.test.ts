import { KAFKA_PYTHON } from './clients.ts';
import { passBriefly } from './suite.ts';

passBriefly(KAFKA_PYTHON);
