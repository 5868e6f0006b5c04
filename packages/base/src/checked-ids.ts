/** Validates the UUIDs and broker ids in client requests. */
import { ApiError } from './errors.ts';
import { brokerId, uuid } from './ids.ts';
import type { BrokerId, Uuid } from './ids.ts';

/** Throws INVALID_REQUEST. */
export function checkedUuid(text: string): Uuid {
  try {
    return uuid(text);
  } catch {
    throw new ApiError('INVALID_REQUEST', `"${text}" is not a topic id`);
  }
}

/** Throws INVALID_REPLICA_ASSIGNMENT. */
export function checkedBrokerId(id: number): BrokerId {
  if (Number.isInteger(id) && id >= 0) return brokerId(id);
  throw new ApiError('INVALID_REPLICA_ASSIGNMENT', `${id} is not a broker id`);
}
