/** Handlers for the gRPC methods `GetMetadata`, `WatchMetadata` and `GetNode`. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type { RpcMessageCodec, RpcRoute } from '@relevo/base/ports';
import { addingReplicasOf, removingReplicasOf } from '@relevo/controller/moves/moves';
import { isCompacted, topicSettings } from '@relevo/controller/settings/topic-config';
import {
  MetadataService as methods,
  partitionMetadata,
  topicMetadata,
} from '@relevo/rpc/gen/client/metadata';
import type {
  ClusterMetadata,
  MetadataUpdate,
  TopicMetadata,
} from '@relevo/rpc/gen/client/metadata';
import type { ClusterAdminService } from '@relevo/services/core/admin';
import { partitionsEverLed } from '@relevo/services/core/metadata-watches';
import type { MetadataWatchUpdate, MetadataWatches } from '@relevo/services/core/metadata-watches';
import { distinctRequestEntries } from '@relevo/services/core/request-limits';
import { MetadataResponseCache } from '@relevo/services/core/metadata-response-cache';
import type {
  MissingTopic,
  LiveTopicMetadata,
  TopicMetadataService,
} from '@relevo/services/core/topic-metadata-service';
import type { RevocableAuthSessionTracker } from '@relevo/services/security/revocable-auth-session-tracker';
import { grpcCaller } from './grpc-caller.ts';
import type { UnadvertisedHostHints } from './unadvertised-names.ts';

export interface MetadataGrpcRoutesDeps {
  readonly topics: TopicMetadataService;
  readonly watches: MetadataWatches;
  readonly admin: ClusterAdminService;
  readonly sessions: RevocableAuthSessionTracker;
  readonly names: UnadvertisedHostHints;
}

export function metadataGrpcRoutes({
  topics,
  watches,
  admin,
  sessions,
  names,
}: MetadataGrpcRoutesDeps): RpcRoute[] {
  const answers = new MetadataResponseCache<ClusterMetadata>();
  const snapshots = new MetadataResponseCache<MetadataUpdate>();
  const get = { ...methods.getMetadata, response: sharing(methods.getMetadata.response, answers) };
  const watch = {
    ...methods.watchMetadata,
    response: sharing(methods.watchMetadata.response, snapshots),
  };
  return [
    createRpcRoute(get, async (request, context) => {
      names.reached(context);
      const wanted =
        request.topics.length === 0 ? undefined : distinctRequestEntries('topics', request.topics);
      // Refuse topic lookups while the cluster awaits a restore: "unknown topic" would make the
      // client give up.
      if (wanted !== undefined) sessions.checkServesClients();
      const metadata = await topics.describe(grpcCaller(context), wanted);
      return answers.get(metadata, () => ({ ...metadata, topics: metadata.topics.map(entryOf) }));
    }),
    createRpcRoute(watch, (request, stream, context) => {
      names.reached(context);
      return watches.watch(grpcCaller(context), request.topics, {
        send: (change) =>
          stream.send(
            change.full ? snapshots.get(change, () => updateOf(change)) : updateOf(change),
          ),
        end: (error) => {
          if (error === undefined) stream.end();
          else stream.cancel(new RpcError('UNAVAILABLE', error.message, { code: error.code }));
        },
      });
    }),
    createRpcRoute(methods.getNode, (_, context) =>
      Promise.resolve(admin.describeNode(grpcCaller(context))),
    ),
  ];
}

const sharing = <Answer extends object>(
  codec: RpcMessageCodec<Answer>,
  shared: MetadataResponseCache<Answer>,
): RpcMessageCodec<Answer> => ({
  decode: (bytes) => codec.decode(bytes),
  encode: (answer, allocate) =>
    shared.encodingOf(answer, () => codec.encode(answer)) ?? codec.encode(answer, allocate),
});

const updateOf = ({ changed, ...change }: MetadataWatchUpdate): MetadataUpdate => ({
  ...change,
  topics: [
    ...change.topics.map(entryOf),
    ...[...changed].map(([topic, numbers]) => viewChanged(topic, numbers)),
  ],
});

/**
 * Caches the `WatchMetadata` update for a topic, keyed by the array of changed partition numbers.
 * All watchers get the same array object for a change, so the update is built only once.
 */
const changes = new WeakMap<readonly number[], TopicMetadata>();

function viewChanged(topic: LiveTopicMetadata, numbers: readonly number[]): TopicMetadata {
  const view = changes.get(numbers) ?? toTopicView(topic, partitionsEverLed(topic, numbers));
  changes.set(numbers, view);
  return view;
}

function entryOf(found: LiveTopicMetadata | MissingTopic): TopicMetadata {
  if (!('error' in found)) return toTopicView(found, partitionsEverLed(found));
  return topicMetadata({ name: found.name, error: ERROR_CODE_TABLE[found.error].number });
}

/** The topic with all its partitions, or only the given ones. */
export const toTopicView = (
  { name, id: topicId, partitions, config }: LiveTopicMetadata,
  numbers: readonly number[] = [...partitions.keys()],
): TopicMetadata =>
  topicMetadata({
    name,
    topicId,
    partitionCount: partitions.length,
    compacted: isCompacted(topicSettings(config)),
    partitions: numbers.map((partition) => {
      const known = partitions[partition];
      const move = known?.move && {
        adding: addingReplicasOf(known),
        removing: removingReplicasOf(known),
      };
      return partitionMetadata({ partition, ...known, ...move });
    }),
  });
