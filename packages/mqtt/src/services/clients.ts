/** Lets operators inspect MQTT clients and delete their sessions, through any broker. */
import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { MqttSessionCalls, StoredMqttClient } from '@relevo/coordination/mqtt/session-calls';
import { MQTT_CLIENTS_PER_PAGE_MAX } from '@relevo/domain/mqtt-clients';
import type {
  MqttClient,
  MqttClientDetails,
  MqttClientList,
  MqttClientQuery,
} from '@relevo/domain/mqtt-clients';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { MqttConnectionRegistry, MqttConnectionRegistryDeps } from './connections.ts';
import { findPartitionByTopicIdAndIndex } from './mqtt-backing-topic-store.ts';
import type { MqttLogPartition } from './mqtt-backing-topic-store.ts';
import { callMqttSessionCoordinator } from './session-store.ts';

const INSPECT_MS = 3_000;

export interface MqttClientAdminDeps extends MqttConnectionRegistryDeps {
  readonly connections: MqttConnectionRegistry;
  readonly offsets: LogOffsetLookup;
}

export class MqttClientAdmin {
  readonly #deps: MqttClientAdminDeps;

  constructor(deps: MqttClientAdminDeps) {
    this.#deps = deps;
  }

  async list(caller: Caller, { search, after, limit }: MqttClientQuery): Promise<MqttClientList> {
    await this.#authorizeDescribe(caller);
    if (limit < 1 || limit > MQTT_CLIENTS_PER_PAGE_MAX)
      throw new ApiError(
        'INVALID_REQUEST',
        `the limit must be 1 to ${MQTT_CLIENTS_PER_PAGE_MAX}, not ${limit}`,
      );
    const pages = await withFailoverRetries(this.#deps, () =>
      Promise.all(this.#deps.coordinators.callEach('list', { search, after, limit })),
    );
    return {
      clients: pages
        .flatMap(({ clients }) => clients)
        .toSorted((a, b) => (a.clientId < b.clientId ? -1 : 1))
        .slice(0, limit)
        .map(shown),
      total: pages.reduce((sum, { total }) => sum + total, 0),
      connected: pages.reduce((sum, { connected }) => sum + connected, 0),
    };
  }

  /**
   * Describes a client's session and its lag. Rejects with RESOURCE_NOT_FOUND for an unknown
   * client.
   */
  async describe(caller: Caller, clientId: string): Promise<MqttClientDetails> {
    const { connections, image } = this.#deps;
    await this.#authorizeDescribe(caller);
    const stored = await this.#read(clientId);
    const { client, will } = stored;
    const [live] = await Promise.allSettled(
      client.state === 'connected'
        ? [connections.inspect(brokerId(client.broker), client.connection, INSPECT_MS)]
        : [],
    );
    const { subscriptions, progress } = (live?.status === 'fulfilled' && live.value) || stored;
    const measured = await Promise.all(
      Object.entries(progress?.positions ?? {}).flatMap(([key, offset]) => {
        const partition = findPartitionByTopicIdAndIndex(image(), key);
        return partition === undefined ? [] : [this.#measure(partition, offset)];
      }),
    );
    return {
      ...shown(client),
      will,
      subscriptions: subscriptions.map(({ filter, qos }) => ({ filter, qos })),
      inFlight: progress?.flights.length ?? 0,
      positions: measured
        .map(({ position }) => position)
        .toSorted((a, b) =>
          a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
        ),
      missedRecords: measured.reduce(
        (sum, { missed }) => sum + missed,
        progress?.missedRecords ?? 0,
      ),
    };
  }

  /**
   * Ends an MQTT client's session as if it had expired, so a pending will message is published. If
   * the client is connected, its broker learns of that with its next heartbeat. Rejects with
   * RESOURCE_NOT_FOUND if there is no such session, and with POLICY_VIOLATION during a cluster
   * switchover.
   */
  async delete(caller: Caller, clientId: string): Promise<void> {
    const { access, freshness } = this.#deps;
    access.check(caller, 'deleteMqttSession', 'cluster');
    await freshness.untilCurrent();
    await access.audited(caller, 'deleteMqttSession', { clientId }, this.#delete(clientId));
  }

  /**
   * Deletes an MQTT session at its coordinator. The request includes the id of the client's latest
   * connection, so that a delayed request cannot delete the session after the client has
   * reconnected.
   */
  async #delete(clientId: string): Promise<void> {
    const { connection } = (await this.#read(clientId)).client;
    if (await callMqttSessionCoordinator(this.#deps, 'delete', { clientId, connection }, clientId))
      return;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', 'the client has just reconnected: try again');
  }

  async #read(clientId: string): Promise<NonNullable<MqttSessionCalls['read'][1]>> {
    const { coordinators } = this.#deps;
    const stored =
      coordinators.topic &&
      (await callMqttSessionCoordinator(this.#deps, 'read', { clientId }, clientId));
    if (!stored) {
      const message = `there is no MQTT client ${JSON.stringify(clientId.slice(0, 200))}: relevo mqtt clients lists them`;
      throw new ApiError('RESOURCE_NOT_FOUND', message);
    }
    return stored;
  }

  /** Checks that the caller may describe MQTT clients. Refreshes the metadata if the sessions topic is unknown. */
  async #authorizeDescribe(caller: Caller): Promise<void> {
    const { access, coordinators, freshness } = this.#deps;
    access.check(caller, 'describeMqttClients', 'cluster');
    if (coordinators.topic === undefined) await freshness.untilCurrent();
  }

  async #measure(
    { topic, number: partition }: MqttLogPartition,
    offset: number,
  ): Promise<{ position: MqttClientDetails['positions'][number]; missed: number }> {
    const found = await Promise.allSettled(
      [EARLIEST_TIMESTAMP, LATEST_TIMESTAMP].map((which) =>
        this.#deps.offsets.find(topic, partition, which),
      ),
    );
    const [start = offset, end] = found.map((one) =>
      one.status === 'fulfilled' ? Math.max(one.value, offset) : undefined,
    );
    return {
      position: { topic, partition, offset, lag: end === undefined ? undefined : end - start },
      missed: start - offset,
    };
  }
}

const shown = ({
  epoch: _epoch,
  connection: _connection,
  isResumed: _isResumed,
  userEpoch: _userEpoch,
  hadPassword: _hadPassword,
  ...client
}: MqttClient & Partial<StoredMqttClient>): MqttClient => client;
