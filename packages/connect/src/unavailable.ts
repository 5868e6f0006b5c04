/** Debezium's placeholders for a large value that an update has not changed, and PostgreSQL has not sent. */
import { Buffer } from 'node:buffer';
import { isObject } from './values.ts';

export const DEBEZIUM_UNAVAILABLE_VALUE = '__debezium_unavailable_value';

const BYTES = Buffer.from(DEBEZIUM_UNAVAILABLE_VALUE);
const FOR_BYTEA = BYTES.toString('base64');
const FOR_HSTORE = JSON.stringify({ [DEBEZIUM_UNAVAILABLE_VALUE]: DEBEZIUM_UNAVAILABLE_VALUE });
const FOR_UUID_ARRAY = 'b68a35a7-17ad-35b3-af2a-ae46edb4545a';

/** Whether a field holds the placeholder for an omitted TOAST value. Its form depends on the column's type. */
export function isToastPlaceholder(field: unknown): boolean {
  if (typeof field === 'string')
    return field === DEBEZIUM_UNAVAILABLE_VALUE || field === FOR_BYTEA || field === FOR_HSTORE;
  if (!Array.isArray(field))
    return isObject(field) && field[DEBEZIUM_UNAVAILABLE_VALUE] === DEBEZIUM_UNAVAILABLE_VALUE;
  if (field.length === 1) return field[0] === FOR_UUID_ARRAY || isToastPlaceholder(field[0]);
  return field.length === BYTES.length && BYTES.every((byte, at) => field[at] === byte);
}
