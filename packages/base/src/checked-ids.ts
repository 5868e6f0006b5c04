/** Validates the UUIDs and broker ids in client requests. */
import { ApiError } from './errors.ts';
import { brokerId, uuid } from './ids.ts';
import type { BrokerId, Uuid } from './ids.ts';

/** Validates a topic id from a client's request. Throws INVALID_REQUEST if it is malformed. */
export function checkedUuid(text: string): Uuid {
  try {
    return uuid(text);
  } catch {
    throw new ApiError('INVALID_REQUEST', `"${text}" is not a topic id`);
  }
}

/** Validates a broker id from a client's request. Throws INVALID_REPLICA_ASSIGNMENT if it is invalid. */
export function checkedBrokerId(id: number): BrokerId {
  if (Number.isInteger(id) && id >= 0) return brokerId(id);
  throw new ApiError('INVALID_REPLICA_ASSIGNMENT', `${id} is not a broker id`);
}
