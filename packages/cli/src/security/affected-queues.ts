/**
 * Tells the operator which share groups (queues) an ACL change affects. A share group writes to its
 * dead-letter topic with the permissions of the user who configured it, which is easy to overlook.
 */
import { aclCoversAction, aclCoversResourceName } from '@relevo/base/rights';
import type { Acl, DeadLetterRight, SecurityAdmin } from '@relevo/client';

/**
 * Call this before an ACL change, and call the returned function afterwards. That function lists
 * the share groups that have lost write access to their dead-letter topic, and those that still
 * have it although the ACLs in `rules` cover that topic.
 */
export async function trackDeadLetterAclChanges(
  security: SecurityAdmin,
): Promise<(rules?: readonly Acl[]) => Promise<DeadLetterRight[]>> {
  const list = async (): Promise<readonly DeadLetterRight[]> => {
    // Ignore errors: the caller may just have revoked its own right to make this call.
    const [asked] = await Promise.allSettled([security.deadLetterRights()]);
    return asked.status === 'fulfilled' ? asked.value : [];
  };
  const stopped = new Set((await list()).flatMap(({ queue, allowed }) => (allowed ? [] : queue)));
  return async (rules = []) => {
    const writes = rules.filter((rule) => rule.type === 'topic' && aclCoversAction(rule, 'write'));
    return (await list()).filter(({ queue, topic, allowed }) =>
      allowed ? writes.some((rule) => aclCoversResourceName(rule, topic)) : !stopped.has(queue),
    );
  };
}

/** Appends a line for each share group to `text`, saying whether it can still write to its dead-letter topic. */
export const withDeadLetterAclLines = (text: string, queues: readonly DeadLetterRight[]): string =>
  [text, ...queues.map((one) => `queue ${one.queue} ${deadLetterRightText(one)}`)].join('\n');

export function deadLetterRightText({ topic, user, allowed }: DeadLetterRight): string {
  if (!allowed && user === '')
    return `keeps its failed jobs unfinished: its dead-letter topic ${topic} comes from a mirror, and nobody here has confirmed it`;
  if (!allowed)
    return `keeps its failed jobs unfinished: ${user} has set its dead-letter topic ${topic}, and may not write to it`;
  return user === ''
    ? `writes dead letters to ${topic} whatever the rules say: it is not known who has set that topic`
    : `still writes dead letters to ${topic}, with the rights of ${user}`;
}
