/**
 * Share sessions (KIP-932): the partitions that a member of a share group fetches from this broker. When a session ends,
 * the records of its member are released.
 *
 *   request                 │ without a session        │ with one
 *   ────────────────────────┼──────────────────────────┼──────────────────────────────
 *   ShareFetch, epoch 0     │ opens one                │ ends it, and opens another
 *   the next epoch          │ SHARE_SESSION_NOT_FOUND  │ continues it
 *   epoch -1                │ SHARE_SESSION_NOT_FOUND  │ acknowledges, then ends it
 *   another epoch           │ SHARE_SESSION_NOT_FOUND  │ INVALID_SHARE_SESSION_EPOCH
 *   (the connection ends)   │                          │ ends it
 */
import { ApiError } from '@relevo/base/errors';
import { checkGroupId, checkLength } from '@relevo/coordination/groups/heartbeat-checks';
import type { PartitionAddress } from '../../partitions/partition-io.ts';
import { ENTRIES_MAX } from '../request-limits.ts';
import type { ShareIo, ShareMember } from '../../shares/share-io.ts';
import type { KafkaClient } from '../../doors/kafka/api.ts';

export const OPEN_EPOCH = 0;
export const CLOSE_EPOCH = -1;
/** The epoch after this one is 1. */
const EPOCH_MAX = 2 ** 31 - 1;
/** Partitions in all sessions together. */
const PARTITIONS_MAX = 500_000;

/** Where a session gets its records. */
export interface ShareSource extends Pick<ShareIo, 'acquire' | 'acknowledge'> {
  releaseAll(member: ShareMember): void;
}

export interface ShareSession {
  readonly key: string;
  readonly holder: ShareMember;
  readonly client: KafkaClient;
  readonly source: ShareSource;
  /** By `partitionKey`. */
  readonly partitions: Map<string, PartitionAddress>;
  nextEpoch: number;
}

interface SessionRequest {
  readonly groupId: string | null;
  readonly memberId: string | null;
  readonly shareSessionEpoch: number;
}

export const partitionKey = ({ topicId, partition }: PartitionAddress): string =>
  `${topicId}:${partition}`;

/** The methods throw ApiErrors. */
export class ShareSessions {
  readonly #sessionsMax: number;
  readonly #sourceOf: (client: KafkaClient) => ShareSource;
  readonly #sessions = new Map<string, ShareSession>();
  readonly #byClient = new WeakMap<KafkaClient, Set<ShareSession>>();
  #partitions = 0;
  #opened = 0;

  constructor(sessionsMax: number, sourceOf: (client: KafkaClient) => ShareSource) {
    this.#sessionsMax = sessionsMax;
    this.#sourceOf = sourceOf;
  }

  open(request: SessionRequest, client: KafkaClient): ShareSession {
    const { group, member } = holderOf(request);
    const key = keyOf({ group, member });
    const old = this.#sessions.get(key);
    if (old !== undefined) this.close(old);
    if (this.#sessions.size >= this.#sessionsMax) {
      const message = `this broker already has ${this.#sessions.size} share sessions: close a consumer, or raise group.share.max.share.sessions`;
      throw new ApiError('SHARE_SESSION_LIMIT_REACHED', message);
    }
    // With `kafka.proxy`, the end of an old session can reach a leader late. It must not release this one's records.
    const suffix = client.onlyBroker === undefined ? '' : `@${client.peer}/${++this.#opened}`;
    const holder = { group, member: member + suffix };
    const source = this.#sourceOf(client);
    const session: ShareSession = {
      key,
      holder,
      client,
      source,
      partitions: new Map(),
      nextEpoch: 1,
    };
    this.#sessions.set(key, session);
    this.#byClient.set(client, (this.#byClient.get(client) ?? new Set()).add(session));
    return session;
  }

  /** Uses the request's epoch up. Clients count it even if the request fails for another reason. */
  resume(request: SessionRequest): ShareSession {
    const holder = holderOf(request);
    const session = this.#sessions.get(keyOf(holder));
    const epoch = request.shareSessionEpoch;
    const hint = 'open a session with a ShareFetch of epoch 0';
    if (epoch === OPEN_EPOCH) {
      throw new ApiError(
        'INVALID_SHARE_SESSION_EPOCH',
        `this request cannot have epoch 0: ${hint}`,
      );
    }
    if (session === undefined) {
      const message = `member ${holder.member} of group "${holder.group}" has no share session on this broker: ${hint}`;
      throw new ApiError('SHARE_SESSION_NOT_FOUND', message);
    }
    if (epoch === CLOSE_EPOCH) return session;
    if (epoch !== session.nextEpoch) {
      const message = `the share session of member ${holder.member} expects epoch ${session.nextEpoch}, not ${epoch}: ${hint}`;
      throw new ApiError('INVALID_SHARE_SESSION_EPOCH', message);
    }
    session.nextEpoch = epoch === EPOCH_MAX ? 1 : epoch + 1;
    return session;
  }

  /** The member keeps the records of forgotten partitions: it may still acknowledge them. */
  update(
    session: ShareSession,
    added: readonly PartitionAddress[],
    forgotten: readonly PartitionAddress[],
  ): void {
    const { partitions } = session;
    const before = partitions.size;
    for (const at of added) partitions.set(partitionKey(at), at);
    for (const at of forgotten) partitions.delete(partitionKey(at));
    this.#partitions += partitions.size - before;
    if (partitions.size <= ENTRIES_MAX && this.#partitions <= PARTITIONS_MAX) return;
    this.close(session);
    const message = `a share session may have ${ENTRIES_MAX} partitions, and all sessions of a broker ${PARTITIONS_MAX}: subscribe to fewer topics`;
    throw new ApiError('SHARE_SESSION_LIMIT_REACHED', message);
  }

  isOpen(session: ShareSession): boolean {
    return this.#sessions.get(session.key) === session;
  }

  close(session: ShareSession): void {
    if (!this.isOpen(session)) return;
    this.#sessions.delete(session.key);
    this.#byClient.get(session.client)?.delete(session);
    this.#partitions -= session.partitions.size;
    session.source.releaseAll(session.holder);
  }

  disconnected(client: KafkaClient): void {
    for (const session of this.#byClient.get(client) ?? []) this.close(session);
  }
}

function holderOf({ groupId, memberId }: SessionRequest): ShareMember {
  const group = groupId ?? '';
  checkGroupId(group);
  if (memberId === null || memberId === '')
    throw new ApiError('INVALID_REQUEST', 'the member id is empty');
  checkLength(memberId, 'member id');
  return { group, member: memberId };
}

const keyOf = ({ group, member }: ShareMember): string => `${group.length}:${group}${member}`;
