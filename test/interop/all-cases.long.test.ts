/** The clients that have only the brief cases in their own files. */
import {
  AIOKAFKA,
  FRANZ_GO,
  KAFKAJS,
  KAFKA_GO,
  KAFKA_PYTHON,
  KCAT,
  OLD_SARAMA,
  PLATFORMATIC,
  SARAMA,
} from './clients.ts';
import { passes } from './suite.ts';

for (const client of [
  FRANZ_GO,
  SARAMA,
  OLD_SARAMA,
  KAFKA_GO,
  AIOKAFKA,
  KAFKA_PYTHON,
  KAFKAJS,
  PLATFORMATIC,
  KCAT,
])
  passes(client);
