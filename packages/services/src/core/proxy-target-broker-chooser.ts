/**
 * Chooses the broker to which a request is proxied, for protocol handlers that forward requests in
 * the client's own protocol. A request that this broker would refuse is routed to this broker
 * itself, which then answers with the error.
 */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { partitionImage } from '@relevo/controller/metadata/partition-image';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { AccessControl } from './access.ts';
import type { Caller } from './caller.ts';
import type { AclGuardedOperation } from './operations.ts';
import type { TopicMetadataService } from './topic-metadata-service.ts';

export interface RequestToProxy {
  readonly caller: Caller;
  readonly operation: AclGuardedOperation;
  /** The request's transactional id. Missing or empty if it is not part of a transaction. */
  readonly transactionalId?: string | null | undefined;
  /** Topics for which the caller must be authorized too, or else the request is not forwarded to the coordinator. */
  readonly topics?: readonly string[] | null | undefined;
}

export interface ProxyTargetBrokerChooserDeps {
  readonly access: AccessControl;
  readonly image: () => ClusterImage;
  readonly topics: Pick<TopicMetadataService, 'refusal'>;
  readonly groups: Pick<GroupCoordinatorAccess, 'locate'>;
}

export class ProxyTargetBrokerChooser {
  readonly localId: BrokerId;
  readonly #deps: ProxyTargetBrokerChooserDeps;

  constructor(localId: BrokerId, deps: ProxyTargetBrokerChooserDeps) {
    this.localId = localId;
    this.#deps = deps;
  }

  /**
   * Returns the leader of a partition. If there is none, or the caller lacks a right, returns this
   * broker, which then answers with the error. If `topic` is empty, `id` identifies the topic.
   */
  leader(routed: RequestToProxy, topic: string, id: string, partition: number): BrokerId {
    const { image, topics } = this.#deps;
    const topicId = topic === '' ? id : (image().topicsByName.get(topic)?.id ?? '');
    const leader = partitionImage(image(), topicId, partition)?.leader ?? NO_BROKER;
    if (leader === NO_BROKER || !this.#allowsTransaction(routed)) return this.localId;
    return topics.refusal(routed.caller, routed.operation, { topicId }) ? this.localId : leader;
  }

  /**
   * Returns the broker that coordinates the group, or rejects if there is none. For an unauthorized
   * caller it returns this broker, which then answers with the authorization error.
   */
  async coordinator(routed: RequestToProxy, group: string): Promise<BrokerId> {
    const { access, groups } = this.#deps;
    const { caller, operation, topics } = routed;
    const isAllowed =
      access.allows(caller, operation, 'group', group) &&
      this.#allowsTransaction(routed) &&
      (topics ?? []).every((topic) => access.allows(caller, operation, 'topic', topic));
    return isAllowed ? (await groups.locate(group)).brokerId : this.localId;
  }

  /**
   * Returns the brokers to ask for a cluster-wide listing: all that are not fenced. Filter their
   * answers with `isGroupListed` or `isTransactionListed`.
   */
  brokers(): BrokerId[] {
    return [...this.#deps.image().brokers.values()].flatMap(({ id, fenced }) => (fenced ? [] : id));
  }

  /**
   * Returns the brokers to forward a cluster-wide request to: all unfenced ones. For an
   * unauthorized caller it returns only this broker, which then answers with the authorization
   * error.
   */
  brokersFor({ caller, operation }: RequestToProxy): BrokerId[] {
    return this.#deps.access.allows(caller, operation, 'cluster') ? this.brokers() : [this.localId];
  }

  isGroupListed(caller: Caller, group: string): boolean {
    const { access } = this.#deps;
    return (
      access.allows(caller, 'listGroups', 'cluster') ||
      access.allows(caller, 'listGroups', 'group', group)
    );
  }

  isTransactionListed(caller: Caller, transactionalId: string): boolean {
    return this.#allowsTransaction({ caller, operation: 'describeTransaction', transactionalId });
  }

  #allowsTransaction({ caller, operation, transactionalId: id }: RequestToProxy): boolean {
    return !id || this.#deps.access.allows(caller, operation, 'transactionalId', id);
  }
}
