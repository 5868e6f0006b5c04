import { JAVA } from './clients.ts';
import { itSubscribesToAPattern } from './groups.ts';
import { passes } from './suite.ts';

passes(JAVA, [{ what: 'subscribes to a pattern that brokers match', run: itSubscribesToAPattern }]);
