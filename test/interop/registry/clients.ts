import { fromNpm, fromPypi } from '../install.ts';
import type { Installation } from '../install.ts';

export const PYTHON_SERIALIZERS: Installation = fromPypi(
  'serializers.py',
  'confluent-kafka[avro,json,protobuf,schemaregistry]==2.16.2',
  'grpcio-tools==1.86.1',
);

export const NODE_SERIALIZERS: Installation = fromNpm(
  'serializers.mjs',
  '@confluentinc/schemaregistry@1.10.1',
  '@kafkajs/confluent-schema-registry@4.1.0',
  'kafkajs@2.2.4',
);
