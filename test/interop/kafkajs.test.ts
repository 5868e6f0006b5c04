import { KAFKAJS } from './clients.ts';
import { passBriefly } from './suite.ts';

passBriefly(KAFKAJS);
