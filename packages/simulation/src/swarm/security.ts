/** The workload `security`: users write, read and work on one topic, while an operator revokes and grants their access. */
import { defined } from '@relevo/base/assert';
import { AccessRevocationChecker } from '../checkers/revocations.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { repeatUntilStopped } from '../workloads/rig.ts';
import { SecurityOperator } from '../workloads/security/operator.ts';
import {
  ACL_GUARDED_RESOURCE_NAME as topic,
  AUTH_STALENESS_MS,
} from '../workloads/security/secure-listeners.ts';
import {
  PERMISSIONS_BY_CLIENT_KIND,
  runClientsAsUser,
} from '../workloads/security/user-clients.ts';
import type { SimulatedUserClientKind } from '../workloads/security/user-clients.ts';
import { bootActor, createWorkloadContext } from '../workloads/workload-context.ts';
import type { SwarmContext } from './steps/step-context.ts';

const USERS = ['ann', 'bob'];
/** The extra time that a revocation may take, for the interval of the nodes' session checks and for clock drift. */
const SLACK_MS = 300;

export async function startSecurityWorkload(swarm: SwarmContext): Promise<() => Promise<void>> {
  const { world, cluster, client } = swarm;
  const prng = world.prng.split('security');
  const model = new AccessRevocationChecker(AUTH_STALENESS_MS + SLACK_MS);
  cluster.monitor.imageListeners.add((id, image) => model.applied(id, image, world.nowMs));
  const stamp = (): number =>
    model.effective(
      cluster.ids.filter((id) => cluster.process(id).alive),
      world.nowMs,
    );
  // Accept timestamps in the future, because faults make the wall clocks jump.
  const config = { 'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER };
  await client.admin.createTopic({ topic, partitions: 1, config });
  const operator = new SecurityOperator(swarm, model);
  await operator.connect();
  for (const user of USERS) await operator.grantAll(user, prng);

  const served = new Set<string>();
  let isOver = false;
  /** Runs a user's clients. After a password change, they keep using the old password for a while. */
  const runUser = async (username: string): Promise<void> => {
    const account = { username, password: defined(operator.passwords.get(username), 'a password') };
    const onServed = (way: SimulatedUserClientKind, since: number): void => {
      world.count(`checked: ${way} of a user`);
      served.add(`${username} ${way} ${since}`);
      if (model.allows(account, PERMISSIONS_BY_CLIENT_KIND[way], since)) return;
      world.fail(
        new Error(
          `A1: the ${way} of ${username} with ${account.password} is served after version ${since} has taken effect`,
        ),
      );
    };
    bootActor(
      { stage: createWorkloadContext(world, cluster.bootstrap), name: username, prng },
      (actor) => runClientsAsUser({ ...actor, account, stamp, onServed }),
    );
    while (!isOver && operator.passwords.get(username) === account.password) await world.sleep(50);
    if (!isOver) await world.sleep(prng.pick([300, 2 * AUTH_STALENESS_MS]));
    await world.process(username).kill({ unsynced: 'keep' });
  };
  const producer = client.producer({ deliveryTimeoutMs: 2 * LIVENESS_TIMEOUT_MS });
  const stops = [
    ...USERS.map((user) => repeatUntilStopped(() => runUser(user))),
    repeatUntilStopped(async () => {
      await producer.send({ topic, value: String(stamp()) });
      world.tally.acknowledged++;
      await world.sleep(80);
    }),
  ];
  const stopChanges = repeatUntilStopped(async () => {
    await world.sleep(prng.exponential(150));
    await operator[prng.chance(0.6) ? 'revoke' : 'grantAll'](prng.pick(USERS), prng);
  });

  return async () => {
    await stopChanges();
    for (const user of USERS) await operator.grantAll(user, prng);
    await cluster.until(() =>
      USERS.flatMap((user) =>
        Object.keys(PERMISSIONS_BY_CLIENT_KIND)
          .filter((way) => !served.has(`${user} ${way} ${model.latest}`))
          .map((way) => `the ${way} of ${user} has all rights, but is not served`),
      ),
    );
    isOver = true;
    await Promise.all(stops.map((stop) => stop()));
  };
}
