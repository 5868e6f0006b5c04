/** Handlers for the gRPC service `MqttAdmin`. */
import { createRpcRoute } from '@relevo/base/ports';
import { MQTT_CLIENTS_PER_PAGE_DEFAULT } from '@relevo/domain/mqtt-clients';
import type { MqttClient } from '@relevo/domain/mqtt-clients';
import type { MqttServices } from '@relevo/mqtt/services/create-mqtt';
import type { NodeComponent } from '@relevo/node/component';
import { MqttAdminService } from '@relevo/rpc/gen/client/mqtt';
import type { MqttClientSummary } from '@relevo/rpc/gen/client/mqtt';
import { grpcCaller } from './grpc-caller.ts';

export const mqttClientsOverGrpc = ({
  mqttClients,
}: Pick<MqttServices, 'mqttClients'>): NodeComponent => ({
  name: 'MQTT clients over gRPC',
  routes: () => [
    createRpcRoute(MqttAdminService.listMqttClients, async (query, context) => {
      const limit = query.limit || MQTT_CLIENTS_PER_PAGE_DEFAULT;
      const list = await mqttClients.list(grpcCaller(context), { ...query, limit });
      return { ...list, clients: list.clients.map(summaryOf) };
    }),
    createRpcRoute(MqttAdminService.describeMqttClient, async ({ clientId }, context) => {
      const details = await mqttClients.describe(grpcCaller(context), clientId);
      const positions = details.positions.map((position) => ({ lag: undefined, ...position }));
      return { will: undefined, ...details, client: summaryOf(details), positions };
    }),
    createRpcRoute(MqttAdminService.deleteMqttSession, async ({ clientId }, context) => {
      await mqttClients.delete(grpcCaller(context), clientId);
      return {};
    }),
  ],
});

const summaryOf = (client: MqttClient): MqttClientSummary => ({ lastLeft: undefined, ...client });
