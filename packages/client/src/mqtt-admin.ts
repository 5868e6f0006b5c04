/** `admin.mqtt`: the MQTT clients of all brokers. */
import {
  MQTT_CLIENTS_PER_PAGE_DEFAULT,
  MQTT_CLIENTS_PER_PAGE_MAX,
} from '@relevo/domain/mqtt-clients';
import type { MqttClient, MqttClientDetails, MqttClientList } from '@relevo/domain/mqtt-clients';
import { MqttAdminService } from '@relevo/rpc/gen/client/mqtt';
import { checkedString, checkedInteger } from '@relevo/client-connection/options';
import { checkAdminCallOptions } from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';
import type { AdminRpcCaller } from './admin-rpc-caller.ts';

export interface MqttClientsQuery extends AdminCallOptions {
  /** Only clients whose id or user name contains this text. Default: all. */
  readonly search?: string | undefined;
  /** The last client id of the page before. */
  readonly after?: string | undefined;
  /** The most clients to return, 1 to 1,000. Default: 100. */
  readonly limit?: number | undefined;
}

export class MqttAdmin {
  readonly #calls: AdminRpcCaller;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller) {
    this.#calls = calls;
  }

  /** One page of clients, sorted by id. */
  async clients(options: MqttClientsQuery = {}): Promise<MqttClientList> {
    checkAdminCallOptions('call of mqtt.clients', options, {
      search: true,
      after: true,
      limit: true,
    });
    const { search = '', after = '', limit = MQTT_CLIENTS_PER_PAGE_DEFAULT } = options;
    if (search !== '') checkedString('search', search);
    if (after !== '') checkedString('after', after);
    checkedInteger('limit', limit, 1, MQTT_CLIENTS_PER_PAGE_MAX);
    const list = await this.#calls.read(
      MqttAdminService.listMqttClients,
      { search, after, limit },
      'listing the MQTT clients',
      options,
    );
    return list as MqttClientList;
  }

  /** Rejects with RESOURCE_NOT_FOUND if the cluster does not know the client, or has forgotten it. */
  async describe(clientId: string, options: AdminCallOptions = {}): Promise<MqttClientDetails> {
    checkAdminCallOptions('call of mqtt.describe', options);
    const what = `describing the MQTT client ${JSON.stringify(checkedString('clientId', clientId))}`;
    const { client, ...session } = await this.#calls.read(
      MqttAdminService.describeMqttClient,
      { clientId },
      what,
      options,
    );
    return { ...(client as MqttClient), ...session };
  }

  /**
   * Ends the client's session as if it had expired: it loses its subscriptions and waiting messages, its will is sent,
   * and any user may take its id. A connection is closed within a second. Rejects like `describe`.
   */
  async delete(clientId: string, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of mqtt.delete', options);
    const what = `deleting the session of the MQTT client ${JSON.stringify(checkedString('clientId', clientId))}`;
    await this.#calls.call(MqttAdminService.deleteMqttSession, { clientId }, what, options);
  }
}
