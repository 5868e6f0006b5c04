import { AIOKAFKA } from './clients.ts';
import { passBriefly } from './suite.ts';

passBriefly(AIOKAFKA);
