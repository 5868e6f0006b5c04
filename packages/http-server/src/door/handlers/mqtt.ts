import type { MQTT_ROUTES } from '@relevo/http-api/routes/mqtt';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export const mqttHandlers = ({
  config,
  mqttClients,
}: HttpApiServerDeps): RouteHandlers<typeof MQTT_ROUTES> => ({
  listMqttClients: async (query, { caller }) => ({
    ...(await mqttClients.list(caller, query)),
    listening: config['listener.mqtt'].length > 0,
  }),
  describeMqttClient: ({ clientId }, { caller }) => mqttClients.describe(caller, clientId),
  deleteMqttSession: ({ clientId }, { caller }) => mqttClients.delete(caller, clientId),
});
