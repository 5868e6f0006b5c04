/** Beyond the hour: the doors for Kafka, HTTP and MQTT, with other projects' clients. */
import type { Job } from '../job.ts';
import { BROKERS, CLIENTS, TRANSACTIONS, WITH_EXAMPLES, chaos, freshTests, tests } from './rows.ts';

const KAFKA = [
  'packages/{kafka-protocol,kafka-server}/src/',
  'test/interop/{clients.ts,programs/}',
];
const COORDINATOR = [
  'packages/{transactions/src/,coordination/src/transactions/,kafka-server/src/transaction-api}',
  'test/faults/chaos/transactions',
];
const LOGINS = ['packages/services/src/security/'];
const HTTP = ['packages/{http-api,http-server}/src/', 'packages/runtime/src/http-server'];
const MQTT = ['packages/{mqtt/src,coordination/src/mqtt}/'];

export const PROTOCOLS: readonly Job[] = [
  freshTests('long-kafka-chart', [240, 0.6], 'long test/cluster/{kafka/,deploy/chart}', {
    about: [...KAFKA, 'deploy/kubernetes/relevo/', 'packages/controller/src/cluster/features'],
    needs: ['java', 'python', 'micromamba'],
    covers: [...BROKERS, 'deploy'],
  }),
  tests('long-clients', [255, 0.6], 'long test/interop/{kafkajs,restarts,undo}', {
    about: KAFKA,
    needs: CLIENTS,
  }),
  tests('long-first-start', [30, 1], 'long test/interop/first-start', {
    about: [...KAFKA, 'packages/node/src/coordinators/internal-topics'],
    needs: ['go'],
  }),
  tests('long-logins', [215, 0.7], 'long test/interop/{logins,passing-states,security-tools}', {
    about: [...KAFKA, ...LOGINS],
    needs: CLIENTS,
  }),
  tests('long-acl-rules', [45, 1.2], 'long test/interop/acl-rules', {
    about: [
      'packages/node/src/security/{subnets,unmatchable-acls}',
      'packages/services/src/security/acl-authorizer',
      'packages/mirrors/src/copyable-acls',
    ],
    needs: ['java'],
  }),
  tests('long-without-controllers', [160, 0.4], 'long test/interop/without-controllers', {
    about: [
      'packages/replicas/src/{lease,extended-leases}',
      'packages/node/src/coordinators/pausable-session',
    ],
    needs: ['python'],
  }),
  tests('long-shippers', [60, 0.8], 'long test/interop/{shippers,lapsed-lease,pitfalls}', {
    about: [...KAFKA, ...HTTP, 'packages/node/src/coordinators/running-shard'],
    needs: CLIENTS,
  }),
  tests('long-rights', [200, 1], 'long test/interop/differential/', {
    about: [...KAFKA, ...LOGINS, 'test/interop/differential/'],
  }),
  tests('long-moves-from-kafka', [230, 0.8], 'long test/interop/{mirror,migration,recipes}', {
    about: [
      ...KAFKA,
      'packages/mirrors/src/',
      'docs/{start/coming-from-kafka,start/from-,reference/kafka-tools}',
    ],
    needs: CLIENTS,
  }),
  chaos('transactions-java', [45, 1], `${TRANSACTIONS} java`, {
    about: COORDINATOR,
    needs: ['java'],
  }),
  chaos('transactions-copier', [60, 1], `${TRANSACTIONS} copier`, {
    about: COORDINATOR,
    needs: ['java'],
  }),
  tests('long-go-stubs', [60, 1], 'long test/interop/go-stubs', {
    about: ['proto/'],
    needs: ['go', 'python'],
  }),

  freshTests('long-http', [280, 0.6], 'long test/cluster/http/', {
    about: [...HTTP, 'packages/services/src/relay/'],
    needs: ['python'],
  }),
  freshTests('long-mqtt', [180, 0.4], 'long test/cluster/mqtt/', {
    about: MQTT,
    covers: WITH_EXAMPLES,
  }),
  freshTests('long-other-peers', [185, 0.8], 'long test/interop/{streams/,mqtt/,python}', {
    about: [...MQTT, 'packages/{streams/src,examples}/', 'test/interop/{streams,mqtt}/'],
    needs: [...CLIENTS, 'micromamba'],
    covers: WITH_EXAMPLES,
  }),
  tests('long-protocol-guides', [85, 0.5], 'long test/guides/protocols', {
    about: [
      'docs/programming/{grpc,http,mqtt}.md',
      'docs/{reference/kafka-tools,start/from-kafkajs}.md',
    ],
    needs: ['java', 'micromamba'],
  }),

  freshTests('long-avro', [95, 0.7], 'long test/interop/avro/', {
    about: ['packages/schema/src/avro/', 'test/interop/avro/'],
    needs: ['java'],
  }),
  tests('long-protobuf', [190, 0.6], 'long test/interop/protobuf', {
    about: ['packages/schema/src/protobuf/'],
    needs: ['python'],
  }),
  tests('long-serializers', [130, 0.7], 'long test/interop/registry/', {
    about: ['packages/{schema/src,services/src/schemas}/', 'test/interop/registry/'],
    needs: CLIENTS,
  }),
];
