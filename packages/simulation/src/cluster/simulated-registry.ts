/**
 * Simulates the HTTP requests that a mirror sends to its source cluster's schema registry. They
 * become gRPC calls on the simulated network, so the registry's URL must name a broker's gRPC
 * address.
 */
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import type { SchemaRegistryHttpGet } from '@relevo/domain/registry-get';
import {
  SchemasService,
  getSchemaRequest,
  listSubjectsRequest,
} from '@relevo/rpc/gen/client/schemas';

const CALL = { deadlineMs: 2_000 };

export function simulatedSchemaRegistryGet({
  transport,
}: InjectableIoPorts): SchemaRegistryHttpGet {
  const channels = new Map<string, RpcChannel>();
  return async ({ origin, path }) => {
    const url = new URL(path, origin);
    const channel = channels.getOrInsertComputed(origin, () => transport.dial(url.host));
    const answer = await answerTo(channel, url);
    return { status: answer ? 200 : 404, location: undefined, text: JSON.stringify(answer ?? {}) };
  };
}

async function answerTo(channel: RpcChannel, url: URL): Promise<object | undefined> {
  const [, route, subject = '', , version] = url.pathname.split('/').map(decodeURIComponent);
  const deleted = url.searchParams.has('deleted');
  if (route !== 'schemas' && route !== 'subjects') return undefined;
  if (version !== undefined) {
    const request = getSchemaRequest({ subject, deleted, version: Number(version) });
    const { id, guid, type, text, metadata } = await channel.call(
      SchemasService.getSchema,
      request,
      CALL,
    );
    return { id, guid, schemaType: type, schema: text, metadata: JSON.parse(metadata || 'null') };
  }
  const { subjects } = await channel.call(
    SchemasService.listSubjects,
    listSubjectsRequest({ deleted }),
    CALL,
  );
  if (route === 'schemas')
    return subjects.flatMap((one) =>
      one.versions.map((each) => ({ ...each, subject: one.subject })),
    );
  if (subject === '') return subjects.map((one) => one.subject);
  return subjects.find((one) => one.subject === subject)?.versions.map((one) => one.version);
}
