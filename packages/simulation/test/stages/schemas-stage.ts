/** A simulated cluster, and calls that go to one of its brokers without any retry. */
import { ProduceService, plainRecord, sendRequest } from '@relevo/rpc/gen/client/produce';
import { SchemasService, getSchemaRequest, newSchema } from '@relevo/rpc/gen/client/schemas';
import { withSchemaIdPrefix } from '@relevo/schema/framing';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import type { Stage } from './archive-stage.ts';

await loadSchemaParsers();

export const REFUSE = { 'value.schema.validation': 'refuse' };

export const recordOf = (...fields: object[]) =>
  JSON.stringify({ type: 'record', name: 'R', fields });

export const encoded = (id: number, ...bytes: number[]) =>
  withSchemaIdPrefix(id, { bytes: new Uint8Array(bytes), message: [] });

export async function directCalls({ world, cluster }: Pick<Stage, 'world' | 'cluster'>) {
  const { transport } = await world.boot('direct');
  return cluster.addresses.map((address) => {
    const channel = transport.dial(address);
    const call = (method, request): Promise<Record<string, never>> =>
      channel.call(method, request, { deadlineMs: 20_000 });
    return {
      call,
      register: (subject: string, text: string) =>
        call(SchemasService.registerSchema, newSchema({ subject, type: 'AVRO', text })),
      get: (query: object) => call(SchemasService.getSchema, getSchemaRequest(query)),
      remove: (subject: string, permanent: boolean) =>
        call(SchemasService.deleteVersions, { subject, version: 0, permanent }),
      send: (topic: string, values: Uint8Array[], more = {}) =>
        call(
          ProduceService.send,
          sendRequest({ topic, records: values.map((value) => plainRecord({ value })), ...more }),
        ),
    };
  });
}
