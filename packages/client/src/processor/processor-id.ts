/** The transactional id of a processor. */

/** The longest group name plus `transactionalIdPrefix`. It leaves room for the member id in a transactional id. */
export const PROCESSOR_GROUP_LENGTH_MAX = 800;

export interface ProcessorIdPrefixAndGroup {
  readonly prefix: string;
  readonly group: string;
}

/** Builds the transactional id of a processor. It can be split at `@`, because member ids contain none. */
export const processorTransactionalId = (
  { prefix, group }: ProcessorIdPrefixAndGroup,
  memberId: string,
): string => `${prefix}processor:${memberId}@${group}`;

/** Returns `app.processor:` for the transactional id `app.processor:MEMBER@GROUP`; undefined for other formats. */
export const prefixOfProcessorTransactionalId = (id: string): string | undefined =>
  /^.*?processor:(?=[^@]+@)/s.exec(id)?.[0];
