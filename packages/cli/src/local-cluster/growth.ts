/**
 * Gives a local cluster that has grown the defaults and voters of one that was created with its size. The brokers'
 * files belong to the user, and running brokers do not read them again, so the defaults are set for the cluster.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { shellArguments } from '@relevo/base/shell-words';
import type { Admin } from '@relevo/client';
import type { CommandContext } from '../context.ts';
import { formatCountWithNoun } from '../units.ts';
import {
  FULL_SIZE,
  defaultsForSize,
  localClusterConnectionFlags,
  writeSizedFor,
} from './layout.ts';
import type { PlannedLocalCluster } from './layout.ts';

const FACTOR = 'default.replication.factor';
const MIN_IN_SYNC = 'min.insync.replicas';
const TOPICS_SHOWN = 10;

/** Prints what has changed, and what is left to do. After a failure, the next start tries again. */
export async function adaptToSize(
  { out }: CommandContext,
  cluster: PlannedLocalCluster,
): Promise<void> {
  const size = Math.min(cluster.brokers.length, FULL_SIZE);
  if (size <= cluster.sizedFor) return;
  const { Relevo } = await import('@relevo/client');
  try {
    await using relevo = await Relevo.connect({
      brokers: cluster.brokers.map(({ grpc }) => grpc),
      ...cluster.secure?.adminLogin(),
      logLevel: 'error',
    });
    const votes = size === FULL_SIZE ? await addVoters(relevo.admin) : [];
    const defaults = await raiseDefaults(relevo.admin, cluster, size);
    writeSizedFor(cluster, size);
    out.line([...votes, ...defaults, ''].join('\n'));
  } catch (error) {
    out.note(
      `new topics may still get too few replicas, until the next start: ${errorMessageOf(error)}`,
    );
  }
}

async function addVoters(admin: Admin): Promise<string[]> {
  const { voters, observers } = await admin.describeCluster();
  const added = observers.slice(0, Math.max(0, FULL_SIZE - voters.length));
  if (voters.length + added.length < FULL_SIZE || added.length === 0) return [];
  for (const { id } of added) await admin.addVoter(id);
  return [`The quorum now has ${FULL_SIZE} voters, and survives the loss of one.`];
}

async function raiseDefaults(
  admin: Admin,
  cluster: PlannedLocalCluster,
  size: number,
): Promise<string[]> {
  const [first, last, next] = [
    defaultsForSize(cluster.founders),
    defaultsForSize(cluster.sizedFor),
    defaultsForSize(size),
  ];
  const names = [FACTOR, MIN_IN_SYNC] as const;
  const asked = cluster.brokers.map(({ id }) =>
    admin.describeBrokerSettings({ broker: id, names }),
  );
  const settings = (await Promise.all(asked)).flat();
  // A value is the user's, unless it is the one that this command has left, in the place where it has left it.
  const chosen = (key: (typeof names)[number]): string | undefined =>
    settings.find(
      ({ name, value, source }) =>
        name === key &&
        (Number(value) !== last[key] || (source === 'cluster') !== (last[key] !== first[key])),
    )?.value;
  const factor = Number(chosen(FACTOR) ?? next[FACTOR]);
  const raised = names.filter(
    (key) =>
      chosen(key) === undefined && next[key] > last[key] && (key === FACTOR || factor >= FULL_SIZE),
  );
  if (raised.length > 0)
    await admin.alterBrokerSettings({
      set: Object.fromEntries(raised.map((key) => [key, next[key]])),
    });
  const values = raised.map((key) => `${key}=${next[key]}`).join(' and ');
  return [
    ...(raised.length > 0 ? [`The cluster now has ${values}.`] : []),
    ...names.flatMap((key) =>
      chosen(key) === undefined ? [] : `Your ${key}=${chosen(key)} stays.`,
    ),
    ...(await thinTopicLines(admin, cluster, Math.min(factor, size))),
  ];
}

/** Existing topics stay as they are, because their replication factor may have been chosen. */
async function thinTopicLines(
  admin: Admin,
  { brokers, secure }: PlannedLocalCluster,
  factor: number,
): Promise<string[]> {
  const thin = (await admin.listTopics()).filter(
    ({ replicationFactor }) => replicationFactor < factor,
  );
  if (thin.length === 0) return [];
  const connection = localClusterConnectionFlags(brokers, secure);
  return [
    `The loss of one broker can stop ${formatCountWithNoun(thin.length, 'older topic')} with fewer replicas. To give them ${factor}:`,
    ...thin
      .slice(0, TOPICS_SHOWN)
      .map(
        ({ topic }) =>
          `  npx relevo topic alter --replication-factor ${factor} ${connection} ${shellArguments(topic)}`,
      ),
    ...(thin.length > TOPICS_SHOWN
      ? [`  npx relevo topic list ${connection}   # shows the others`]
      : []),
  ];
}
