/** Encodes the results and progress reports of jobs, and decodes results. */
import { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import { JOB_RESULT_BYTES_MAX } from '@relevo/domain/queue-headers';
import { RelevoError } from '@relevo/client-connection/errors';
import { writeJson } from '../json.ts';
import type { Serializer } from '../serializers.ts';
import type { JobStatus, ResultStatus } from './queues-admin-types.ts';

/** Returns the bytes to store for a job's result, or undefined if it has none. Throws if it cannot be stored. */
export function serializeJobResult(
  result: unknown,
  serializer: Serializer<unknown, unknown> | undefined,
): Uint8Array | undefined {
  if (result === undefined) return undefined;
  if (serializer === undefined) return toJobBytes('result', result);
  const data = converted('serialize', () => serializer.serialize(result));
  return data === null ? undefined : toJobBytes('result', data);
}

/** Deserializes the result in a job's status, if there is a serializer. Throws SERIALIZATION_FAILED. */
export function withDeserializedResult(
  status: JobStatus,
  serializer: Serializer<never, unknown> | undefined,
): ResultStatus<unknown> {
  const { result } = status;
  if (result === undefined || serializer === undefined) return status;
  return { ...status, result: converted('deserialize', () => serializer.deserialize(result)) };
}

export function toJobBytes(name: string, data: unknown): Uint8Array {
  let bytes: Uint8Array;
  try {
    if (data instanceof Uint8Array) bytes = data;
    else bytes = Buffer.from(typeof data === 'string' ? data : writeJson(data));
  } catch (cause) {
    const message = `the ${name} must be bytes, a string or a JSON value: ${errorMessageOf(cause)}`;
    throw new RelevoError('INVALID_ARGUMENT', message, { cause });
  }
  if (bytes.length <= JOB_RESULT_BYTES_MAX) return bytes;
  const message = `the ${name} has ${bytes.length} bytes, but at most ${JOB_RESULT_BYTES_MAX} are allowed; store it elsewhere, and pass a reference`;
  throw new RelevoError('INVALID_ARGUMENT', message);
}

function converted<Data>(verb: string, convert: () => Data): Data {
  try {
    return convert();
  } catch (cause) {
    const message = `cannot ${verb} the result: ${errorMessageOf(cause)}`;
    throw new RelevoError('SERIALIZATION_FAILED', message, { cause });
  }
}
