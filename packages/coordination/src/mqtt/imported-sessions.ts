/**
 * Imports MQTT sessions from a mirror's source cluster. A session is imported as soon as any topic
 * that it reads fails over. An existing local session with the same client id is kept instead if it
 * connected more recently, or belongs to another user.
 */
import {
  stateImportTruncatesLogs,
  mirroredEntriesOfType,
  splitMqttPartitionKey,
} from '../carried/entries.ts';
import type { MirroredTopicInStateImport, MirroredStateImport } from '../carried/entries.ts';
import type { CoordinatorRecord, AtomicCoordinatorRecordChunks } from '../shard.ts';
import type { MqttPartitionOffsets, MqttSessionState, StoredMqttClient } from './session-calls.ts';

/** A placeholder connection id for copied MQTT sessions. It matches no real connection. */
const NO_CONNECTION = { host: '', serial: 0 };

export interface MqttSessionWithClient extends MqttSessionState {
  readonly client: StoredMqttClient;
}

interface Sessions {
  readonly ids: readonly string[];
  readonly find: (clientId: string) => MqttSessionWithClient | undefined;
  /** Returns log records that replace an MQTT session, or delete it if `session` is missing. Its will is dropped. */
  readonly write: (clientId: string, session?: MqttSessionWithClient) => CoordinatorRecord[];
  readonly mayReplace: (user: string, session: StoredMqttClient) => boolean;
  readonly userEpoch: (user: string) => number;
}

/** Finds the local topic for a topic id in an imported MQTT session. Without one, its offsets are dropped. */
type Placement = (
  topicId: string,
) => Pick<MirroredTopicInStateImport, 'topicId' | 'endOf'> | undefined;

export function* importMqttSessions(
  adoption: MirroredStateImport,
  sessions: Sessions,
): AtomicCoordinatorRecordChunks {
  const { phase, entries, topics, copies, note, wallMs } = adoption;
  const [names, copied] = [importedTopicNames(topics), importedTopicNames(copies)];
  const reads = ({ progress }: MqttSessionState): boolean =>
    progress?.topics.some((name) => names.has(name)) === true;
  const progresses = new Map(
    mirroredEntriesOfType(entries, 'progress').map((one) => [one.rowId, one.progress]),
  );
  const filters = new Map(
    mirroredEntriesOfType(entries, 'subscriptions').map((one) => [one.rowId, one.subscriptions]),
  );
  const others = new Set(sessions.ids);
  for (const { rowId: id, ...client } of mirroredEntriesOfType(entries, 'client')) {
    const source = { client, progress: progresses.get(id), subscriptions: filters.get(id) ?? [] };
    const read = source.progress?.topics ?? [];
    if (read.length > 0 && !reads(source)) continue;
    const here = sessions.find(id)?.client;
    if (here && here.state !== 'ended' && !sessions.mayReplace(client.user, here)) {
      note('these MQTT client ids belong to other users here, who keep their sessions', id);
      continue;
    }
    if ((here?.connectedMs ?? 0) > client.connectedMs) {
      note('these MQTT clients have connected here since, and keep their session here', id);
      continue;
    }
    others.delete(id);
    if (client.state === 'connected')
      note('these MQTT clients were connected to the source; their wills are not sent here', id);
    if (phase === 'rewinding') note('these MQTT sessions may repeat messages, also with QoS 2', id);
    for (const name of read)
      if (!copied.has(name))
        note('MQTT sessions lose their messages in these topics, which are not mirrored', name);
    const { progress, ...rest } = moved(source, (topicId) => copies.get(topicId), wallMs);
    yield sessions.write(id, {
      ...rest,
      client: { ...rest.client, userEpoch: sessions.userEpoch(client.user), hadPassword: false },
      progress: progress && {
        ...progress,
        topics: read.filter((name) => copied.has(name)),
        // When a failover rolls back to an earlier time, forget the QoS 2 packet ids that awaited
        // PUBREL then. The device may have sent PUBREL since, and may reuse the id for a new
        // message, which would be dropped as a duplicate.
        received: phase === 'rewinding' ? [] : progress.received,
      },
    });
  }
  const inPlace: Placement = (topicId) => topics.get(topicId) ?? { topicId, endOf: () => Infinity };
  for (const id of stateImportTruncatesLogs(adoption) ? others : []) {
    const session = sessions.find(id);
    if (session === undefined || !reads(session)) continue;
    // When this cluster goes back to mirroring the other one, delete the MQTT sessions that read
    // only mirrored topics. A session that also reads another topic still needs its offsets there.
    const hasLeft =
      phase === 'rejoining' && session.progress?.topics.every((name) => copied.has(name)) === true;
    yield sessions.write(id, hasLeft ? undefined : moved(session, inPlace, wallMs));
  }
}

export const importedTopicNames = (topics: MirroredStateImport['topics']): Set<string> =>
  new Set([...topics.values()].map(({ name }) => name));

/** Translates a `TOPIC_ID/PARTITION` key to this cluster's topic id. Also returns that partition's end offset. */
export function translateMqttPartitionKey(
  key: string,
  placement: Placement,
): { key: string; end: number } | undefined {
  const [topicId, partition] = splitMqttPartitionKey(key);
  const topic = placement(topicId);
  return topic && { key: `${topic.topicId}/${partition}`, end: topic.endOf(partition) };
}

export const translateMqttOffsets = (
  offsets: MqttPartitionOffsets,
  placement: Placement,
): MqttPartitionOffsets =>
  Object.fromEntries(
    Object.entries(offsets).flatMap(([key, offset]) => {
      const place = translateMqttPartitionKey(key, placement);
      return place ? [[place.key, Math.min(offset, place.end)]] : [];
    }),
  );

/** Returns a copy of an MQTT session that is marked offline, with its offsets mapped to this cluster's topics. */
function moved(
  { client, subscriptions, progress }: MqttSessionWithClient,
  placement: Placement,
  atMs: number,
): MqttSessionWithClient {
  const lastLeft =
    client.state === 'connected'
      ? { atMs, reason: 'its topics changed their cluster' }
      : client.lastLeft;
  return {
    client: { ...client, state: 'offline', connection: NO_CONNECTION, lastLeft },
    subscriptions: subscriptions.map((one) => ({
      ...one,
      from: translateMqttOffsets(one.from, placement),
    })),
    progress: progress && {
      ...progress,
      positions: translateMqttOffsets(progress.positions, placement),
      retained: progress.retained.map((one) =>
        one.before ? { ...one, before: translateMqttOffsets(one.before, placement) } : one,
      ),
      flights: progress.flights.flatMap((flight) => {
        const place = translateMqttPartitionKey(flight.partition, placement);
        return place && flight.offset < place.end ? { ...flight, partition: place.key } : [];
      }),
    },
  };
}
