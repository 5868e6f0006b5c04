/** In one file, so that what the programs share is compiled once. */
import { FRANZ_GO, KAFKA_GO, OLD_SARAMA, SARAMA } from './clients.ts';
import { passBriefly } from './suite.ts';

passBriefly(FRANZ_GO, SARAMA, OLD_SARAMA, KAFKA_GO);
