import { CONFLUENT_KAFKA } from './clients.ts';
import { itResumesAfterHandback } from './failover.ts';
import { passes } from './suite.ts';
import { itFindsTheNextGroupCoordinator } from './transactions.ts';

passes(CONFLUENT_KAFKA, [
  {
    what: 'commits offsets in a transaction after the coordinator of the group has died',
    run: itFindsTheNextGroupCoordinator,
  },
  { what: 'reads its offsets after the coordinator has moved', run: itResumesAfterHandback },
]);
