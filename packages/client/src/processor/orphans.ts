/**
 * A killed processor can leave a transaction open, which blocks its successor and the readers of its outputs until it times
 * out. The transactional id names the group and the member, so the successor can find the transaction and abort it at once.
 * This only saves time: any transaction may be aborted, and fencing does not depend on it.
 */
import type { Admin } from '../admin.ts';
import { processorTransactionalId } from './processor-id.ts';
import type { ProcessorIdPrefixAndGroup } from './processor-id.ts';

const WITHIN = { timeoutMs: 2_000 };

/** Aborts the open transactions of processors that are not members of the group any more. */
export async function abortOrphanedTransactions(
  admin: Admin,
  owner: ProcessorIdPrefixAndGroup,
): Promise<void> {
  const { prefix, group } = owner;
  const { transactions } = await admin.transactions.list({ states: ['Ongoing'], ...WITHIN });
  const ids = transactions.map(({ transactionalId }) => transactionalId);
  const orphans = new Set(
    ids.filter(
      (id) =>
        id.startsWith(prefix) &&
        /^processor:[^@]+@(.*)$/s.exec(id.slice(prefix.length))?.[1] === group,
    ),
  );
  if (orphans.size === 0) return;
  const { members } = await admin.describeGroup(group, WITHIN);
  for (const { memberId } of members) orphans.delete(processorTransactionalId(owner, memberId));
  await Promise.all([...orphans].map((id) => admin.transactions.abort(id, WITHIN)));
}
