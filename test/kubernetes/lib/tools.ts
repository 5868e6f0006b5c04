/** Each function installs its program on the first call, which must be outside the cluster's network. */
import { join } from 'node:path';
import { CONFLUENT_KAFKA, CONFLUENT_KAFKA_PACKAGE } from '../../interop/clients.ts';
import { fromConda, fromPypi, required, type Command } from '../../interop/install.ts';

const KUBERNETES = 'kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns';

export const kubernetesFolder = (): string =>
  required('kubernetes', fromConda(KUBERNETES, 'bin'))[0];

export const minio = (): Command => required('minio', fromConda('minio-server', 'bin/minio'));

export const librdkafkaWriter = (): Command =>
  required(
    CONFLUENT_KAFKA.name,
    fromPypi(join(import.meta.dirname, 'writer.py'), CONFLUENT_KAFKA_PACKAGE),
  );
