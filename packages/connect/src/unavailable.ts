/** Debezium's placeholders for a large value that an update has not changed, and PostgreSQL has not sent. */
import { Buffer } from 'node:buffer';
import { isObject } from './values.ts';

export const UNAVAILABLE = '__debezium_unavailable_value';

const BYTES = Buffer.from(UNAVAILABLE);
const FOR_BYTEA = BYTES.toString('base64');
const FOR_HSTORE = JSON.stringify({ [UNAVAILABLE]: UNAVAILABLE });
const FOR_UUID_ARRAY = 'b68a35a7-17ad-35b3-af2a-ae46edb4545a';

/** Whether a field holds the placeholder for an omitted TOAST value. Its form depends on the column's type. */
export function isToastPlaceholder(field: unknown): boolean {
  if (typeof field === 'string')
    return field === UNAVAILABLE || field === FOR_BYTEA || field === FOR_HSTORE;
  if (!Array.isArray(field)) return isObject(field) && field[UNAVAILABLE] === UNAVAILABLE;
  if (field.length === 1) return field[0] === FOR_UUID_ARRAY || isToastPlaceholder(field[0]);
  return field.length === BYTES.length && BYTES.every((byte, at) => field[at] === byte);
}
