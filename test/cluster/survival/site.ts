import * as client from '@relevo/client';
import * as avro from '@relevo/client/avro';
import * as connect from '@relevo/connect';
import * as streams from '@relevo/streams';
import type { TestCluster } from '../../lib/cluster.ts';
import { sorted } from './model.ts';

export const LIBRARIES = { avro, client, connect, streams };

/** A cluster, as the applications of one release see it. */
export class Site {
  readonly cluster: TestCluster;
  readonly libraries: typeof LIBRARIES;
  readonly relevo: client.Relevo;
  readonly admin: client.Admin;

  constructor(cluster: TestCluster, libraries: typeof LIBRARIES, relevo: client.Relevo) {
    this.cluster = cluster;
    this.libraries = libraries;
    this.relevo = relevo;
    this.admin = relevo.admin;
  }

  async create(topics: string[], partitions = 2) {
    for (const topic of topics) await this.admin.createTopic({ topic, partitions });
  }

  /** Writes a record with the value `{ id }` for each id. `more` overrides its fields. */
  async write(topic, ids: number[], more = (_id: number): object => ({})) {
    const producer = this.relevo.producer();
    const recordOf = (id) => ({ topic, key: `${id}`, value: JSON.stringify({ id }), ...more(id) });
    try {
      return await producer.send(ids.map(recordOf));
    } finally {
      await producer.close();
    }
  }

  /** Returns the values of the committed records, which must be JSON. */
  async read(topic: string) {
    const ends = await this.admin.listOffsets({ topic, isolation: 'read_committed' });
    const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
    const values = [];
    for await (const { value } of this.relevo.consumer({ partitions, from: 'earliest' }))
      values.push(JSON.parse(String(value)));
    return values;
  }

  async ids(topic: string) {
    return sorted((await this.read(topic)).map(({ id }) => id));
  }
}
