/** All routes of the HTTP API. Their names are the operation ids in the OpenAPI document. */
import type { z } from 'zod';
import type { newRecordSchema, problemDetailsSchema, apiRecordSchema } from './route.ts';
import { BACKUP_ROUTES } from './routes/backups.ts';
import { CLUSTER_ROUTES } from './routes/cluster.ts';
import { DEAD_LETTER_ROUTES } from './routes/dead-letters.ts';
import { GROUP_ROUTES } from './routes/groups.ts';
import { MIRROR_ROUTES } from './routes/mirrors.ts';
import { MQTT_ROUTES } from './routes/mqtt.ts';
import { QUEUE_ROUTES } from './routes/queues.ts';
import { RECORD_ROUTES } from './routes/records.ts';
import { SCHEDULE_ROUTES } from './routes/schedules.ts';
import { SCHEMA_ROUTES } from './routes/schemas.ts';
import { SECURITY_ROUTES } from './routes/security.ts';
import { TOPIC_ROUTES } from './routes/topics.ts';
import { TRANSACTION_ROUTES } from './routes/transactions.ts';

export type Routes = typeof RECORD_ROUTES &
  typeof DEAD_LETTER_ROUTES &
  typeof TOPIC_ROUTES &
  typeof SCHEMA_ROUTES &
  typeof GROUP_ROUTES &
  typeof QUEUE_ROUTES &
  typeof TRANSACTION_ROUTES &
  typeof SCHEDULE_ROUTES &
  typeof MQTT_ROUTES &
  typeof CLUSTER_ROUTES &
  typeof BACKUP_ROUTES &
  typeof MIRROR_ROUTES &
  typeof SECURITY_ROUTES;

export const ROUTES: Routes = {
  ...RECORD_ROUTES,
  ...DEAD_LETTER_ROUTES,
  ...TOPIC_ROUTES,
  ...SCHEMA_ROUTES,
  ...GROUP_ROUTES,
  ...QUEUE_ROUTES,
  ...TRANSACTION_ROUTES,
  ...SCHEDULE_ROUTES,
  ...MQTT_ROUTES,
  ...CLUSTER_ROUTES,
  ...BACKUP_ROUTES,
  ...MIRROR_ROUTES,
  ...SECURITY_ROUTES,
};

export type RouteName = keyof Routes;
/** The input of a route as a caller sends it. `ValidatedHttpRouteInput` is the same with the defaults filled in. */
export type HttpRouteInput<Name extends RouteName> = z.input<Routes[Name]['input']>;
export type ValidatedHttpRouteInput<Name extends RouteName> = z.output<Routes[Name]['input']>;
export type HttpRouteOutput<Name extends RouteName> = Frozen<z.output<Routes[Name]['output']>>;

export type HttpProblemDetails = z.output<typeof problemDetailsSchema>;
export type ApiRecord = Frozen<z.output<typeof apiRecordSchema>>;
export type HttpApiRecordToWrite = z.input<typeof newRecordSchema>;

type Frozen<Value> = Value extends object
  ? { readonly [Key in keyof Value]: Frozen<Value[Key]> }
  : Value;
