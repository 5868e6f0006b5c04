/**
 * `GetMetadata`, `WatchMetadata` and `GetNode`. A watcher first gets everything, then each change.
 * If it cannot keep up, changes are not queued: it gets everything again once its stream has
 * drained.
 */
import type {
  MessageStream,
  CallContext,
  Route,
  StreamEvents,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import { RpcError, route } from '@relevo/base/ports';
import { isTopicName } from '@relevo/base/topic-name';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import {
  clusterMetadata,
  metadataUpdate,
  MetadataService as methods,
  type MetadataUpdate,
  type NodeDescription,
  type TopicMetadata,
  type WatchMetadataRequest,
} from '@relevo/rpc/gen/client/metadata';
import { distinct } from '../../services/request-limits.ts';
import { viewBrokers, viewDelta, viewTopics } from './metadata-view.ts';

/** Heartbeat interval of a watch. If nothing arrives for longer, the broker hangs. */
export const WATCH_HEARTBEAT_MS = 250;

interface Watcher {
  readonly stream: MessageStream<MetadataUpdate>;
  readonly names: ReadonlySet<string>;
  readonly listener: string;
  /** Its buffer is full. It gets the complete metadata once the buffer has drained. */
  behind: boolean;
  sentSinceHeartbeat: boolean;
}

export interface MetadataDoorDeps {
  readonly timers: Timers;
  readonly clusterId: string;
  readonly image: () => ClusterImage;
  /** -1: no controller is known. */
  readonly controllerId: () => number;
  /** Throws LEADER_NOT_AVAILABLE until this node has caught up with the cluster after its start. */
  readonly assertInformed: () => void;
  /** See `Standing.untilCurrent`. */
  readonly untilCurrent: () => Promise<void>;
  /** False: this node's metadata may be old, so it cannot say that a topic does not exist. */
  readonly isCurrent: () => boolean;
  /** Called when a client asks for the metadata. */
  readonly reached: (peer: CallContext) => void;
  /** The description of this node for clients of that listener. */
  readonly describeNode: (listener: string) => NodeDescription;
}

export class MetadataDoor {
  readonly #deps: MetadataDoorDeps;
  readonly #watchers = new Set<Watcher>();
  #heartbeat: TimerHandle | undefined;
  #closed = false;

  constructor(deps: MetadataDoorDeps) {
    this.#deps = deps;
  }

  routes(): Route[] {
    return [
      route(methods.getMetadata, async (request, peer) => {
        this.#deps.reached(peer);
        this.#deps.assertInformed();
        const names = distinct('topics', request.topics);
        const { topicsByName } = this.#deps.image();
        // It may just have been created through another broker.
        const isUnknown = names.some((name) => isTopicName(name) && !topicsByName.has(name));
        const isSure = !isUnknown || (await this.#isUpToDate());
        return clusterMetadata({
          clusterId: this.#deps.clusterId,
          version: this.#deps.image().index,
          controllerId: this.#deps.controllerId(),
          brokers: viewBrokers(this.#deps.image(), peer.listener),
          topics: this.#viewTopics(names, isSure),
        });
      }),
      route(methods.watchMetadata, (request, stream, peer) => {
        this.#deps.reached(peer);
        this.#deps.assertInformed();
        return this.#watch(request, stream, peer.listener);
      }),
      route(methods.getNode, (_, { listener }) =>
        Promise.resolve(this.#deps.describeNode(listener)),
      ),
    ];
  }

  /** Must be called after every change of the image, once the node has applied it. */
  imageChanged(delta: MetadataDelta, image: ClusterImage): void {
    // Most watchers watch everything, so their update is built once per listener.
    const forAll = new Map<string, MetadataUpdate | undefined>();
    for (const watcher of this.#watchers) {
      if (watcher.behind) continue;
      let update: MetadataUpdate | undefined;
      if (watcher.names.size === 0) {
        if (!forAll.has(watcher.listener)) {
          forAll.set(watcher.listener, viewDelta(delta, image, watcher.names, watcher.listener));
        }
        update = forAll.get(watcher.listener);
      } else {
        update = viewDelta(delta, image, watcher.names, watcher.listener);
      }
      if (update !== undefined) this.#sendUpdate(watcher, update);
    }
  }

  controllerChanged(): void {
    for (const watcher of this.#watchers) {
      if (!watcher.behind) this.#sendUpdate(watcher, metadataUpdate());
    }
  }

  /**
   * This broker has lost contact to the controllers, or may have, so its metadata may be old. Ends
   * all watches, so that clients use other brokers. A client that finds no better broker may come
   * back.
   */
  redirectWatchers(): void {
    const watchers = [...this.#watchers];
    this.#watchers.clear();
    const message =
      'this broker is fenced, or is not connected to the controllers: watch another broker';
    for (const { stream } of watchers) {
      stream.cancel(new RpcError('UNAVAILABLE', message, { code: 'LEADER_NOT_AVAILABLE' }));
    }
  }

  close(): void {
    this.#closed = true;
    this.#heartbeat?.cancel();
    for (const watcher of this.#watchers) watcher.stream.end();
    this.#watchers.clear();
  }

  #watch(
    request: WatchMetadataRequest,
    stream: MessageStream<MetadataUpdate>,
    listener: string,
  ): Pick<StreamEvents<never>, 'onDrain' | 'onEnd'> {
    const watcher: Watcher = {
      stream,
      names: new Set(distinct('topics', request.topics)),
      listener,
      behind: false,
      sentSinceHeartbeat: true,
    };
    this.#watchers.add(watcher);
    this.#sendAll(watcher);
    if (this.#heartbeat === undefined && !this.#closed) this.#beat();
    return {
      onDrain: () => {
        if (watcher.behind) this.#sendAll(watcher);
      },
      onEnd: () => this.#watchers.delete(watcher),
    };
  }

  #sendAll(watcher: Watcher): void {
    watcher.behind = false;
    const image = this.#deps.image();
    const topics = this.#viewTopics([...watcher.names], this.#deps.isCurrent());
    this.#sendUpdate(
      watcher,
      metadataUpdate({ full: true, brokers: viewBrokers(image, watcher.listener), topics }),
    );
  }

  #isUpToDate(): Promise<boolean> {
    return this.#deps.untilCurrent().then(
      () => true,
      () => false,
    );
  }

  /** `isSure`: what this broker does not know does not exist. */
  #viewTopics(names: readonly string[], isSure: boolean): TopicMetadata[] {
    const absent = isSure ? 'UNKNOWN_TOPIC_OR_PARTITION' : 'LEADER_NOT_AVAILABLE';
    return viewTopics(this.#deps.image(), names, absent);
  }

  #sendUpdate(watcher: Watcher, update: MetadataUpdate): void {
    watcher.sentSinceHeartbeat = true;
    const roomLeft = watcher.stream.send({
      ...update,
      version: this.#deps.image().index,
      clusterId: this.#deps.clusterId,
      controllerId: this.#deps.controllerId(),
    });
    if (!roomLeft) watcher.behind = true;
  }

  #beat(): void {
    this.#heartbeat = this.#deps.timers.after(WATCH_HEARTBEAT_MS, () => {
      this.#heartbeat = undefined;
      for (const watcher of this.#watchers) {
        if (!watcher.sentSinceHeartbeat && !watcher.behind)
          this.#sendUpdate(watcher, metadataUpdate());
        watcher.sentSinceHeartbeat = false;
      }
      if (this.#watchers.size > 0 && !this.#closed) this.#beat();
    });
  }
}
