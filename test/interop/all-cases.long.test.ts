/** The clients that have only the brief cases in their own files. */
import { AIOKAFKA, KAFKA_GO, KAFKA_PYTHON, OLD_SARAMA, PLATFORMATIC, SARAMA } from './clients.ts';
import { passes } from './suite.ts';

for (const client of [SARAMA, OLD_SARAMA, KAFKA_GO, AIOKAFKA, KAFKA_PYTHON, PLATFORMATIC])
  passes(client);
