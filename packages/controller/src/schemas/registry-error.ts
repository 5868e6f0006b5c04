import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';

/**
 * The errors of the schema registry. Each has Confluent's number, whose first three digits are the
 * HTTP status, and a code for the other protocols.
 */
const REASONS = {
  noSubject: [40401, 'RESOURCE_NOT_FOUND'],
  noVersion: [40402, 'RESOURCE_NOT_FOUND'],
  noSchema: [40403, 'RESOURCE_NOT_FOUND'],
  subjectDeleted: [40404, 'RESOURCE_NOT_FOUND'],
  subjectNotDeleted: [40405, 'POLICY_VIOLATION'],
  versionDeleted: [40406, 'RESOURCE_NOT_FOUND'],
  versionNotDeleted: [40407, 'POLICY_VIOLATION'],
  noOwnLevel: [40408, 'RESOURCE_NOT_FOUND'],
  noOwnMode: [40409, 'RESOURCE_NOT_FOUND'],
  incompatible: [40901, 'INCOMPATIBLE_SCHEMA'],
  invalidSchema: [42201, 'INVALID_SCHEMA'],
  invalidVersion: [42202, 'INVALID_REQUEST'],
  invalidLevel: [42203, 'INVALID_CONFIG'],
  invalidMode: [42204, 'INVALID_CONFIG'],
  notPermitted: [42205, 'POLICY_VIOLATION'],
  referenced: [42206, 'POLICY_VIOLATION'],
  invalidSubject: [42208, 'INVALID_REQUEST'],
} as const;

/**
 * An error of the schema registry. Its message must start with the same words as in Confluent's
 * registry, because some clients match on that text.
 */
export class RegistryError extends ApiError {
  readonly number: number;

  constructor(reason: keyof typeof REASONS, message: string) {
    const [number, code]: readonly [number, ErrorCode] = REASONS[reason];
    super(code, message);
    this.number = number;
  }
}

export const invalidSchemaError = (cause: string): RegistryError =>
  new RegistryError('invalidSchema', `Invalid schema: ${cause}`);
