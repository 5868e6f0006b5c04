import { OLD_SARAMA, SARAMA } from './clients.ts';
import { passes } from './suite.ts';

passes(OLD_SARAMA);
passes(SARAMA);
