/** The transactional id of a processor. */

/** Together with `transactionalIdPrefix`. Leaves room for the longest member id in a transactional id. */
export const PROCESSOR_GROUP_LENGTH_MAX = 800;

export interface Owner {
  readonly prefix: string;
  readonly group: string;
}

/** The ids of members contain no `@`. */
export const processorId = ({ prefix, group }: Owner, memberId: string): string =>
  `${prefix}processor:${memberId}@${group}`;

/** The start of a processor's id, which is the same in every run. Undefined: it is another id. */
export const lastingPartOf = (id: string): string | undefined =>
  /^.*?processor:(?=[^@]+@)/s.exec(id)?.[0];
