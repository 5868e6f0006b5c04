import {
  MQTT_CLIENTS_PER_PAGE_DEFAULT,
  MQTT_CLIENTS_PER_PAGE_MAX,
} from '@relevo/domain/mqtt-clients';
import { z } from 'zod';
import {
  booleanSchema,
  resourceNameSchema,
  emptyObjectSchema,
  numberSchema,
  urlLengthLimitedStringSchema,
  stringSchema,
} from '../route.ts';
import type { Route } from '../route.ts';

const client = {
  clientId: stringSchema,
  user: stringSchema,
  state: z
    .enum(['connected', 'offline', 'ended'])
    .describe('offline: its session waits for it. ended: it has no session any more.'),
  broker: numberSchema.describe('This and the next three are about its latest connection.'),
  address: stringSchema,
  version: stringSchema,
  connectedMs: numberSchema.describe('Ms since 1970.'),
  expirySeconds: numberSchema.describe('How long the session outlives a connection.'),
  lastLeft: z.object({ atMs: numberSchema, reason: stringSchema }).optional(),
};

export const MQTT_ROUTES = {
  listMqttClients: {
    method: 'GET',
    path: '/v1/mqtt/clients',
    summary: 'The MQTT clients of all brokers, by client id',
    input: z.strictObject({
      search: urlLengthLimitedStringSchema.default('').describe('A part of the client id or user.'),
      after: urlLengthLimitedStringSchema
        .default('')
        .describe('The last client id of the page before.'),
      limit: z.int().min(1).max(MQTT_CLIENTS_PER_PAGE_MAX).default(MQTT_CLIENTS_PER_PAGE_DEFAULT),
    }),
    output: z.object({
      clients: z.array(z.object(client)),
      total: numberSchema.describe('All that match the search, also those on other pages.'),
      connected: numberSchema,
      listening: booleanSchema.describe('Whether the broker that answers serves MQTT.'),
    }),
  },
  describeMqttClient: {
    method: 'GET',
    path: '/v1/mqtt/clients/{clientId}',
    summary: 'Where an MQTT client is connected, why it last left, and how far behind it is',
    input: z.strictObject({ clientId: resourceNameSchema }),
    output: z.object({
      ...client,
      subscriptions: z.array(z.object({ filter: stringSchema, qos: numberSchema })),
      will: stringSchema.optional().describe('The MQTT topic name of its will.'),
      inFlight: numberSchema.describe('Deliveries that it has not acknowledged.'),
      positions: z.array(
        z.object({
          topic: stringSchema,
          partition: numberSchema,
          offset: numberSchema,
          lag: numberSchema
            .optional()
            .describe('Records from there on, whether they match its filters or not.'),
        }),
      ),
      missedRecords: numberSchema.describe(
        'Records that retention deleted before the session had read them.',
      ),
    }),
  },
  deleteMqttSession: {
    method: 'DELETE',
    path: '/v1/mqtt/clients/{clientId}',
    summary: 'End the session of an MQTT client, and free its client id',
    input: z.strictObject({ clientId: resourceNameSchema }),
    output: emptyObjectSchema,
  },
} as const satisfies Record<string, Route>;
