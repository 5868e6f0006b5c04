/** Turns outbox events into records. Applications write them to an outbox table, or with `pg_logical_emit_message`. */
import type { SourceRecord } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { decode, encode, isObject } from '../../values.ts';
import type { ChangeFormatter, PostgresTableSchema } from './envelope.ts';
import { parseBytea } from './types.ts';

const REQUIRED = ['aggregatetype', 'aggregateid', 'payload'];

export function requireOutboxColumns({ columns, sql }: PostgresTableSchema): void {
  if (!REQUIRED.every((name) => columns.some((column) => column.name === name)))
    throw new FatalError(`the outbox ${sql} needs the columns ${REQUIRED.join(', ')}`);
}

/** Turns rows inserted into an outbox table into records. Updates and deletes of those rows are ignored. */
export function outboxRowFormatter({ columns }: PostgresTableSchema): ChangeFormatter {
  return ({ op, after }, _, into) => {
    if (after === null || op === 'u') return;
    const fields = columns.map(({ name, typeName }, at) => {
      const text = after[at];
      return [name, text && typeName === 'bytea' ? parseBytea(text) : text] as const;
    });
    into.push(eventOf(Object.fromEntries(fields)));
  };
}

export const outboxMessageToRecord = (content: Uint8Array): SourceRecord =>
  eventOf(decode(content));

function eventOf(event: unknown): SourceRecord {
  if (!isObject(event) || typeof event['aggregatetype'] !== 'string' || !('payload' in event))
    return {
      value: encode(event),
      error: `an outbox event must be an object with ${REQUIRED.join(', ')}`,
    };
  return {
    topic: `outbox.event.${event['aggregatetype']}`,
    key: encode(event['aggregateid']),
    value: encode(event['payload']),
    headers: ['id', 'type']
      .filter((name) => name in event)
      .map((name) => [name, encode(event[name])]),
  };
}
