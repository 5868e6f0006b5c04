/**
 * A killed processor can leave a transaction open, which blocks its successor and the readers of its outputs until it times
 * out. The transactional id names the group and the member, so the successor can find the transaction and abort it at once.
 * This only saves time: any transaction may be aborted, and fencing does not depend on it.
 */
import type { Admin } from '../admin.ts';

const WITHIN = { timeoutMs: 2_000 };

/** Leaves room for the longest member id in a transactional id. */
export const PROCESSOR_GROUP_LENGTH_MAX = 800;

/** The ids of members contain no `@`. */
export const processorId = (group: string, memberId: string): string =>
  `processor:${memberId}@${group}`;

/** Aborts the open transactions of processors that are not members of the group any more. */
export async function abortOrphans(admin: Admin, group: string): Promise<void> {
  const { transactions } = await admin.transactions.list({ states: ['Ongoing'], ...WITHIN });
  const ids = transactions.map(({ transactionalId }) => transactionalId);
  const orphans = new Set(ids.filter((id) => /^processor:[^@]+@(.*)$/s.exec(id)?.[1] === group));
  if (orphans.size === 0) return;
  const { members } = await admin.describeGroup(group, WITHIN);
  for (const { memberId } of members) orphans.delete(processorId(group, memberId));
  await Promise.all([...orphans].map((id) => admin.transactions.abort(id, WITHIN)));
}
