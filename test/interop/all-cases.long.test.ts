/** The clients that have only the brief cases in their own files. */
import { AIOKAFKA, KAFKA_GO, OLD_SARAMA, SARAMA } from './clients.ts';
import { passes } from './suite.ts';

for (const client of [SARAMA, OLD_SARAMA, KAFKA_GO, AIOKAFKA]) passes(client);
