/** Beyond the hour: the SDK, queues, streams and schemas as programs use them. */
import type { Job } from '../job.ts';
import { ALL, BROKERS, TARBALLS, WITH_EXAMPLES, chaos, tests } from './rows.ts';

const QUEUE_SERVERS = [
  'packages/queues/src/{services,shares}/',
  'packages/coordination/src/shares/',
];
const GRPC_TESTS = 'packages/runtime/ test/cluster/clients/foreign-client';

export const APPLICATIONS: readonly Job[] = [
  tests('long-applications', [290, 0.6], 'long test/cluster/{streams,clients/,testing/}', {
    about: ['packages/{streams,testing}/src/', 'packages/client/src/producer/'],
    needs: ['history'],
    covers: WITH_EXAMPLES,
  }),
  tests('long-examples', [105, 0.6], 'long packages/examples', {
    about: ['packages/examples/src/', 'packages/client/src/{index,relevo}.ts'],
    covers: WITH_EXAMPLES,
  }),
  tests('long-application-guides', [200, 0.5], 'long test/guides/{applications,streams}', {
    about: [
      'docs/programming/{groups,producers,queues,receipts,schedules,schemas}',
      'docs/programming/{connectors,services,streams,transactions}.md',
      'docs/{operating/admin-client,reference/streams,start/concepts}.md',
      'docs/reference/{queues,transactions}.md',
      'packages/{client,testing}/README.md',
      'packages/client/src/{index,relevo}.ts',
    ],
  }),
  tests('long-services', [170, 1], 'long test/cluster/services/', {
    about: [
      'packages/client/src/{client-shutdown,close-deadline,health/}',
      'test/cluster/services/',
    ],
    needs: ['postgresql'],
    covers: ALL,
    occupies: TARBALLS,
  }),
  tests('long-blocked-loops', [125, 0.3], 'long test/cluster/blocked/', {
    about: ['packages/runtime/src/grpc-', 'packages/client-core/src/', 'test/cluster/blocked/'],
  }),
  tests('newest-grpc', [95, 0.7], `integration,operations ${GRPC_TESTS}`, {
    command: `bash .ci/newest-grpc ${GRPC_TESTS}`,
    about: ['packages/runtime/{src/grpc-,package.json}', '.ci/newest-grpc'],
    covers: [...BROKERS, '.ci/newest-grpc'],
  }),

  tests('long-running-jobs', [150, 'all'], 'long test/cluster/queues/', {
    about: ['packages/queues/src/services/', 'packages/{client/src/queue,client-core/src/work}/'],
  }),
  chaos(
    'queues-java',
    [120, 1.1],
    '--queues --jobs 3000 --faults 5 --client java --only unordered,ordered',
    {
      about: [...QUEUE_SERVERS, 'packages/kafka-server/src/shares', 'test/faults/chaos/queue'],
      needs: ['java'],
    },
  ),

  tests('long-registry', [75, 'all'], 'long test/cluster/registry', {
    about: ['packages/{schema/src,services/src/schemas}/'],
  }),
  tests('long-schemas', [80, 0.5], 'long test/cluster/schemas/', {
    about: ['packages/{services/src/schemas/,mirrors/src/schema-,cli/src/schema/}'],
  }),
];
