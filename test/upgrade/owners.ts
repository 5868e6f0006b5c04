/** A queue whose dead-letter topic was set by a user who is deleted since, for the recorded data directories. */
import { Relevo } from '@relevo/client';

const [queue, topic, user] = ['owned', 'orders', 'owner'];

/** What `deadLetterRights` must return. */
export const OWNERS = [{ queue, topic, user, allowed: false }];

export async function recordOwners({ admin }: Relevo, bootstrap: readonly string[]): Promise<void> {
  const password = 'a recorded password';
  await admin.security.setPassword({ user, password });
  await admin.security.allow({ user, produce: topic, manageGroup: queue });
  const owner = await Relevo.connect({ bootstrap, sasl: { username: user, password } });
  const set = { 'errors.deadletterqueue.topic.name': topic };
  await owner.admin.queues.alter({ group: queue, mustExist: false, set });
  await owner.close();
  await admin.security.deleteUser({ user });
}
