/**
 * `FollowMetadata`: streams the metadata log to brokers that are not controllers. Any controller
 * serves it, from a window of recently committed entries. A follower that is behind the window gets
 * a snapshot. A slow follower is sent nothing until its stream has drained, and then everything it
 * missed.
 */
import { ApiError } from '@relevo/base/errors';
import type { LogIndex } from '@relevo/base/ids';
import { logIndex } from '@relevo/base/ids';
import type { RpcStreamSender, StreamEvents, TimerHandle, Timers } from '@relevo/base/ports';
import { metadataLogPart } from '@relevo/rpc/gen/cluster/controller';
import type { FollowMetadataRequest, MetadataLogPart } from '@relevo/rpc/gen/cluster/controller';
import type { QuorumMembers } from '@relevo/rpc/gen/cluster/discovery';
import type { CommittedEntry, MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { imageToSnapshot } from '../metadata/record-codec.ts';
import type { ClusterImage } from '@relevo/controller/image';
import { schemaRegistryEntrySizeOf } from '@relevo/controller/parts/schemas';

/** How often a broker that streams the metadata log gets an empty keep-alive message if nothing has changed. */
const PART_INTERVAL_MS = 250;
const WINDOW_ENTRIES_MAX = 10_000;
const WINDOW_BYTES_MAX = 8 * 1024 * 1024;
/** Limit for the size of the log entries in one message to a follower. */
const PART_BYTES_MAX = 1024 * 1024;
/** The most records of a metadata snapshot to send in one message. A partition's record has about 50 bytes. */
const PART_RECORDS_MAX = 5_000;

type Content = Pick<Partial<MetadataLogPart>, 'snapshot' | 'snapshotRecords' | 'entries'>;

interface Follower {
  readonly stream: RpcStreamSender<MetadataLogPart>;
  /** The index of the last metadata log entry that was sent to this broker. */
  sentIndex: LogIndex;
  /** The remaining messages of a metadata snapshot that is being sent to this follower. */
  unsent?: Content[];
  /** Whether the stream to this broker has a full send buffer. */
  full: boolean;
  sentSinceTick: boolean;
  /** The list of quorum members that was last sent to this broker, so that it is resent only after a change. */
  members?: QuorumMembers;
}

export interface MetadataLogStreamServerDeps {
  readonly timers: Timers;
  readonly publisher: MetadataPublisher;
  readonly clusterId: string;
  /** Returns the members of the quorum, as the same object until they change. */
  readonly members: () => QuorumMembers;
}

export class MetadataLogStreamServer {
  readonly #deps: MetadataLogStreamServerDeps;
  readonly #followers = new Set<Follower>();
  /** The most recent log entries, without gaps, up to the committed index. */
  #window: CommittedEntry[] = [];
  #windowBytes = 0;
  #timer: TimerHandle | undefined;
  #closed = false;

  constructor(deps: MetadataLogStreamServerDeps) {
    this.#deps = deps;
  }

  /** Sends newly committed metadata log entries to the subscribed brokers. They must already be applied locally. */
  committed(entries: readonly CommittedEntry[]): void {
    for (const entry of entries) {
      this.#window.push(entry);
      this.#windowBytes += entry.data.length;
    }
    if (this.#window.length > WINDOW_ENTRIES_MAX || this.#windowBytes > WINDOW_BYTES_MAX) {
      this.#trim();
    }
    for (const follower of this.#followers) if (!follower.full) this.#advance(follower);
  }

  /** Call this after installing a metadata snapshot. Drops the cached log entries, so that brokers get a snapshot. */
  restored(): void {
    this.#window = [];
    this.#windowBytes = 0;
    for (const follower of this.#followers) if (!follower.full) this.#advance(follower);
  }

  controllerChanged(): void {
    for (const follower of this.#followers) this.#send(follower, {});
  }

  follow(
    request: FollowMetadataRequest,
    stream: RpcStreamSender<MetadataLogPart>,
  ): Pick<StreamEvents<never>, 'onDrain' | 'onEnd'> {
    const { clusterId } = this.#deps;
    if (request.clusterId !== clusterId) {
      throw new ApiError(
        'INCONSISTENT_CLUSTER_ID',
        `broker ${request.brokerId} is configured for cluster "${request.clusterId}", but this is ` +
          `"${clusterId}": correct cluster.id or the addresses of the controllers`,
      );
    }
    const sentIndex = logIndex(request.afterIndex);
    const follower: Follower = { stream, sentIndex, full: false, sentSinceTick: true };
    this.#followers.add(follower);
    this.#send(follower, {});
    this.#advance(follower);
    if (this.#timer === undefined && !this.#closed) this.#tick();
    return {
      onDrain: () => {
        follower.full = false;
        this.#advance(follower);
      },
      onEnd: () => this.#followers.delete(follower),
    };
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    for (const { stream } of this.#followers) stream.end();
    this.#followers.clear();
  }

  #advance(follower: Follower): void {
    const image = this.#deps.publisher.image();
    while (!follower.full) {
      const piece = follower.unsent?.shift();
      if (piece !== undefined) {
        this.#send(follower, piece);
        continue;
      }
      if (follower.sentIndex >= image.index) return;
      const first = this.#window[0]?.index;
      if (first === undefined || follower.sentIndex + 1 < first) {
        follower.sentIndex = image.index;
        follower.unsent = piecesOf(image);
        continue;
      }
      const entries: CommittedEntry[] = [];
      let bytes = 0;
      for (let at = follower.sentIndex + 1 - first; at < this.#window.length; at++) {
        const entry = this.#window[at];
        if (
          entry === undefined ||
          (entries.length > 0 && bytes + entry.data.length > PART_BYTES_MAX)
        ) {
          break;
        }
        entries.push(entry);
        bytes += entry.data.length;
      }
      const last = entries.at(-1);
      if (last === undefined) return;
      follower.sentIndex = last.index;
      this.#send(follower, { entries });
    }
  }

  #send(follower: Follower, content: Content): void {
    const { publisher } = this.#deps;
    const controller = publisher.controller();
    follower.sentSinceTick = true;
    const members = this.#deps.members();
    // The quorum's members are sent only while a leader is known. Otherwise this controller may be
    // cut off, and its list outdated.
    const isNews =
      controller !== undefined && members.voters.length > 0 && members !== follower.members;
    if (isNews) follower.members = members;
    const roomLeft = follower.stream.send(
      metadataLogPart({
        ...content,
        ...(isNews && { members }),
        committedIndex: publisher.image().index,
        controllerId: controller?.id ?? -1,
        controllerAddress: controller?.address ?? '',
        controllerTerm: controller?.term ?? 0,
      }),
    );
    if (!roomLeft) follower.full = true;
  }

  #trim(): void {
    let drop = Math.floor(this.#window.length / 2);
    let bytes = this.#windowBytes;
    this.#window.forEach(({ data }, at) => {
      if (at < drop || bytes > WINDOW_BYTES_MAX) {
        bytes -= data.length;
        drop = Math.max(drop, at + 1);
      }
    });
    this.#window = this.#window.slice(drop);
    this.#windowBytes = bytes;
  }

  #tick(): void {
    this.#timer = this.#deps.timers.after(PART_INTERVAL_MS, () => {
      this.#timer = undefined;
      for (const follower of this.#followers) {
        if (!follower.sentSinceTick) this.#send(follower, {});
        follower.sentSinceTick = false;
      }
      if (this.#followers.size > 0 && !this.#closed) this.#tick();
    });
  }
}

/** Splits a metadata snapshot into messages of limited size. */
function piecesOf(image: ClusterImage): Content[] {
  const snapshot = imageToSnapshot(image);
  const pieces: Content[] = [];
  let [from, size] = [0, 0];
  for (const [at, { record }] of snapshot.records.entries()) {
    if (
      record.case === 'schemaEntry' ||
      record.case === 'schemaVersion' ||
      record.case === 'subjectSetting'
    )
      size += schemaRegistryEntrySizeOf(record.value);
    if (size < PART_BYTES_MAX && at + 1 - from < PART_RECORDS_MAX) continue;
    pieces.push({ snapshotRecords: snapshot.records.slice(from, at + 1) });
    [from, size] = [at + 1, 0];
  }
  return [...pieces, { snapshot: { ...snapshot, records: snapshot.records.slice(from) } }];
}
