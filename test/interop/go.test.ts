/** In one file, so that what the programs share is compiled once. */
import { FRANZ_GO, KAFKA_GO, OLD_SARAMA, SARAMA } from './clients.ts';
import { passBriefly, passes } from './suite.ts';

passes(FRANZ_GO);
passBriefly(SARAMA, OLD_SARAMA, KAFKA_GO);
