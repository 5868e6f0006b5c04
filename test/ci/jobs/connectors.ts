/** Beyond the hour: the connectors, with their real systems. */
import type { Job } from '../job.ts';
import { BROKERS, WITH_EXAMPLES, chaos, freshTests, tests } from './rows.ts';

/** The folders of these connectors, and what all connectors run on. */
const about = (...names: string[]): string[] => [
  `packages/connect/src/connectors/{${names.join()}}/`,
  'packages/connect/src/{changes,connector.ts,pipeline,table-sink,values,worker}',
];

const KILLED = '--connectors --records 3000 --faults 4 --only';
const CHAOS_ITSELF = 'test/faults/chaos/connectors/';

export const CONNECTORS: readonly Job[] = [
  freshTests('long-files', [275, 0.5], 'long test/cluster/connect/{files,hdfs,own,s3,schemas}', {
    about: about('files', 'objects'),
    needs: ['java', 'micromamba', 'postgresql'],
  }),
  tests('long-rotators', [45, 1], 'long test/cluster/connect/rotators', {
    about: about('files'),
    needs: ['history'],
    covers: [...BROKERS, 'test/interop/programs/rotators.mjs'],
  }),
  freshTests('long-postgres', [260, 0.5], 'long test/cluster/connect/postgres', {
    about: about('postgres'),
    needs: ['postgresql', 'history'],
  }),
  tests('long-connector-stalls', [75, 0.4], 'long test/cluster/connect/stalls', {
    about: [...about('http'), 'packages/cli/src/connect/'],
  }),
  tests('long-cassandra', [90, 0.6], 'long test/cluster/connect/cassandra', {
    about: about('cassandra'),
    needs: ['java', 'micromamba', 'postgresql'],
  }),
  freshTests('long-mongodb', [150, 0.6], 'long test/cluster/connect/mongodb{.,-model,-sink}', {
    about: about('mongodb'),
    needs: ['micromamba'],
  }),
  tests('long-mongodb-source', [205, 0.6], 'long test/cluster/connect/mongodb-source', {
    about: about('mongodb'),
    needs: ['micromamba', 'history'],
  }),
  tests('long-connector-guides', [300, 0.6], 'long test/guides/{connectors,examples}', {
    about: [
      'packages/{connect/src/,cli/src/connect/,examples/,examples/README.md}',
      'docs/programming/{connectors/,schemas/tools.md}',
    ],
    needs: ['postgresql', 'micromamba'],
    covers: WITH_EXAMPLES,
  }),

  chaos('files-http', [220, 0.7], `${KILLED} files-in,files-out,http-out`, {
    about: [...about('files', 'objects', 'http'), CHAOS_ITSELF],
  }),
  chaos('s3-hdfs', [150, 0.7], `${KILLED} s3-out,hdfs-out`, {
    about: [...about('objects'), CHAOS_ITSELF],
    needs: ['micromamba', 'java'],
  }),
  chaos('postgres', [110, 0.6], `${KILLED} postgres-in,postgres-out`, {
    about: [...about('postgres'), CHAOS_ITSELF],
    needs: ['postgresql'],
  }),
  chaos('mongodb-cassandra', [200, 0.7], `${KILLED} mongodb-in,mongodb-out,cassandra-out`, {
    about: [...about('mongodb', 'cassandra'), CHAOS_ITSELF],
    needs: ['micromamba', 'java'],
  }),
];
