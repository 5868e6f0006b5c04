/** Schedules, by which the cluster writes a record at planned times: `producer.schedule` and `admin.schedules`. */
import { utf8Encode } from '@relevo/base/bytes';
import { scheduleTimingWarning, withScheduleTimingWarning } from '@relevo/domain/mistaken-timing';
import { SCHEDULE_CATCH_UP_POLICIES, SCHEDULE_TICK_HEADERS } from '@relevo/domain/schedules';
import type { ScheduleCatchUpPolicy, Schedule, ScheduleTiming } from '@relevo/domain/schedules';
import type { RecordFieldInput } from '@relevo/record/batch-builder';
import { SchedulesService } from '@relevo/rpc/gen/client/schedules';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  DAY_MS,
  checkOptionNames,
  checkedChoice,
  checkedString,
  checkedInteger,
} from '@relevo/client-connection/options';
import { ADMIN_CALL_TIMEOUT_MS, AdminRpcCaller } from './admin-rpc-caller.ts';
import { checkAdminCallOptions } from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';
import { stringHeaders } from './headers.ts';
import type { AnyProducerRecord, PreparedRecord } from './producer/prepared-record.ts';
import { refuseOmittedValue } from './producer/slips.ts';
import { schemaRegistryOf } from './schemas/registry.ts';
import type { SchemaRegistryClientDeps } from './schemas/registry.ts';

export interface ScheduleOptions extends ScheduleTiming, AdminCallOptions {
  /** Identifies the schedule within its topic: 1 to 200 letters, digits and `. _ : -`. */
  readonly name: string;
  /** Which ticks are still written when they are over a minute late, as after an outage. Default: latest. */
  readonly catchUp?: ScheduleCatchUpPolicy | undefined;
}

/** Returns the schedule that has written a record or job, and its planned time. Undefined for other records. */
export function tickOf(
  record: Parameters<typeof stringHeaders>[0],
): { readonly schedule: string; readonly plannedMs: number } | undefined {
  const { [SCHEDULE_TICK_HEADERS.schedule]: schedule, [SCHEDULE_TICK_HEADERS.time]: time } =
    stringHeaders(record);
  return schedule && time ? { schedule, plannedMs: Number(time) } : undefined;
}

export async function declareSchedule<Key, Value>(
  deps: SchemaRegistryClientDeps,
  input: AnyProducerRecord<Key, Value>,
  options: ScheduleOptions,
  prepare: () => PreparedRecord,
): Promise<Pick<Schedule, 'nextMs'>> {
  checkOptionNames('scheduled record', input, {
    topic: true,
    key: true,
    value: true,
    headers: true,
  });
  checkAdminCallOptions('schedule', options, {
    name: true,
    everyMs: true,
    cron: true,
    timeZone: true,
    catchUp: true,
  });
  const { name, everyMs, cron, timeZone, catchUp = 'latest', ...call } = options;
  const what = `declaring schedule "${checkedString('name', name)}"`;
  if (everyMs !== undefined) checkedInteger('everyMs', everyMs, 1_000, 366 * DAY_MS);
  if (cron !== undefined) checkedString('cron', cron);
  if (timeZone !== undefined) checkedString('timeZone', timeZone);
  checkedChoice('catchUp', catchUp, SCHEDULE_CATCH_UP_POLICIES);
  const record = prepare();
  if (record.choose !== undefined)
    throw new RelevoError('INVALID_ARGUMENT', `${what}: use a producer without a partitioner`);
  const { timeoutMs = ADMIN_CALL_TIMEOUT_MS } = call;
  if (record.isValueOmitted === true)
    refuseOmittedValue(
      await deps.metadata.waitForTopic(record.topic, { ...call, timeoutMs }),
      record,
    );
  const registry = schemaRegistryOf(deps);
  while (record.definition && !registry.writeIds(record, record.definition))
    await registry.register(record.definition, call);
  const request = {
    topic: record.topic,
    name,
    everyMs,
    cron,
    timeZone,
    catchUp,
    key: bytesOf(record.key),
    value: bytesOf(record.value),
    headers: record.headers.map(([key, value]) => ({ key, value: bytesOf(value) })),
  };
  const declared = await new AdminRpcCaller(deps).call(
    SchedulesService.declareSchedule,
    request,
    what,
    call,
  );
  const warning = scheduleTimingWarning(options);
  if (warning !== undefined)
    deps.ports.logger.warn(warning, { topic: record.topic, schedule: name });
  return declared;
}

export class SchedulesAdmin {
  readonly #calls: AdminRpcCaller;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller) {
    this.#calls = calls;
  }

  /** Lists your own schedules, and all those of topics that you may delete, by topic and name. */
  async list(
    options: AdminCallOptions & { readonly topic?: string | undefined } = {},
  ): Promise<readonly Schedule[]> {
    checkAdminCallOptions('call of schedules.list', options, { topic: true });
    const topic = options.topic === undefined ? '' : checkedString('topic', options.topic);
    const method = SchedulesService.listSchedules;
    const { schedules } = await this.#calls.read(method, { topic }, 'listing schedules', options);
    return (schedules as readonly Schedule[]).map(withScheduleTimingWarning);
  }

  /** Resolves to false if the schedule was gone already. A tick that is being written may still arrive. */
  async remove(
    schedule: Pick<Schedule, 'topic' | 'name'>,
    options: AdminCallOptions = {},
  ): Promise<boolean> {
    checkAdminCallOptions('call of schedules.remove', options);
    const request = {
      topic: checkedString('topic', schedule?.topic),
      name: checkedString('name', schedule.name),
    };
    const what = `removing schedule "${request.name}"`;
    return (await this.#calls.call(SchedulesService.removeSchedule, request, what, options))
      .removed;
  }
}

const bytesOf = (field: RecordFieldInput): Uint8Array | undefined =>
  typeof field === 'string' ? utf8Encode(field) : (field ?? undefined);
