/** What operators see of MQTT clients, through any broker. */
import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { MQTT_PAGE_MAX } from '@relevo/base/mqtt-clients';
import type {
  MqttClient,
  MqttClientDetails,
  MqttClientList,
  MqttClientQuery,
} from '@relevo/base/mqtt-clients';
import type { StoredClient } from '@relevo/coordination/mqtt/session-calls';
import type { Caller } from '../caller.ts';
import { EARLIEST, LATEST } from '../groups/log-offsets.ts';
import type { LogOffsets } from '../groups/log-offsets.ts';
import { patiently } from '../patience.ts';
import type { Connections, ConnectionsDeps } from './connections.ts';
import { partitionAt } from './mapped-logs.ts';
import type { Partition } from './mapped-logs.ts';
import { callCoordinator } from './session-store.ts';

const INSPECT_MS = 3_000;

export interface MqttClientsDeps extends ConnectionsDeps {
  readonly connections: Connections;
  readonly offsets: LogOffsets;
}

export class MqttClients {
  readonly #deps: MqttClientsDeps;

  constructor(deps: MqttClientsDeps) {
    this.#deps = deps;
  }

  async list(caller: Caller, { search, after, limit }: MqttClientQuery): Promise<MqttClientList> {
    await this.#admit(caller);
    if (limit < 1 || limit > MQTT_PAGE_MAX)
      throw new ApiError(
        'INVALID_REQUEST',
        `the limit must be 1 to ${MQTT_PAGE_MAX}, not ${limit}`,
      );
    const pages = await patiently(this.#deps, () =>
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

  /** Rejects with RESOURCE_NOT_FOUND. */
  async describe(caller: Caller, clientId: string): Promise<MqttClientDetails> {
    const { coordinators, connections, image } = this.#deps;
    await this.#admit(caller);
    const stored =
      coordinators.topic && (await callCoordinator(this.#deps, 'read', { clientId }, clientId));
    if (!stored) {
      const message = `there is no MQTT client ${JSON.stringify(clientId.slice(0, 200))}: relevo mqtt clients lists them`;
      throw new ApiError('RESOURCE_NOT_FOUND', message);
    }
    const { client, will } = stored;
    const [live] = await Promise.allSettled(
      client.state === 'connected'
        ? [connections.inspect(brokerId(client.broker), client.connection, INSPECT_MS)]
        : [],
    );
    const { subscriptions, progress } = (live?.status === 'fulfilled' && live.value) || stored;
    const measured = await Promise.all(
      Object.entries(progress?.positions ?? {}).flatMap(([key, offset]) => {
        const partition = partitionAt(image(), key);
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

  /** Questions do not create the coordinators' topic. */
  async #admit(caller: Caller): Promise<void> {
    const { access, coordinators, standing } = this.#deps;
    access.check(caller, 'describeMqttClients', 'cluster');
    if (coordinators.topic === undefined) await standing.untilCurrent();
  }

  async #measure(
    { topic, number: partition }: Partition,
    offset: number,
  ): Promise<{ position: MqttClientDetails['positions'][number]; missed: number }> {
    const found = await Promise.allSettled(
      [EARLIEST, LATEST].map((which) => this.#deps.offsets.find(topic, partition, which)),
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
  connection: _connection,
  isResumed: _isResumed,
  ...client
}: MqttClient & Partial<StoredClient>): MqttClient => client;
