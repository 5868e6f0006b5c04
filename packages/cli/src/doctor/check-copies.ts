/** Names what exists only once although the cluster has brokers enough for three copies, as after it has grown. */
import { shellArguments } from '@relevo/base/shell-words';
import type { ClusterMetadata } from '@relevo/rpc/gen/client/metadata';
import { formatCountWithNoun } from '../units.ts';
import { isVoterResponsive } from './check-cluster.ts';
import { firstBootstrapMetadata, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

const COPIES = 3;
const NAMED_MAX = 20;

export const hasRoomForCopies = ({ brokers }: ClusterMetadata): boolean =>
  brokers.filter(({ fenced }) => !fenced).length >= COPIES;

const warn = (subject: string, found: string, change: string): DoctorFinding =>
  problemFinding('warn', 'copies', subject, { found, change });

export function diagnoseCopies(facts: DoctorClusterFacts): DoctorFinding[] {
  const metadata = firstBootstrapMetadata(facts);
  if (metadata === undefined || !hasRoomForCopies(metadata)) return [];
  return [...judgeVoters(facts), ...judgeDefaults(facts), ...judgeTopics(metadata)];
}

function judgeVoters({ given }: DoctorClusterFacts): DoctorFinding[] {
  const { voters = [], observers = [] } = given.find(({ cluster }) => cluster)?.cluster ?? {};
  const heirs = observers.filter(isVoterResponsive).slice(0, COPIES - 1);
  if (voters.length !== 1 || heirs.length < COPIES - 1) return [];
  const commands = heirs.map(({ id }) => `relevo cluster add-voter ${id}`);
  return [
    warn(
      `controller ${voters[0]?.id}`,
      'it is the only voter, so its loss would stop the cluster',
      commands.join('; '),
    ),
  ];
}

function judgeDefaults({ given }: DoctorClusterFacts): DoctorFinding[] {
  const defaults = given.find(
    (one) => one.defaults?.get('default.replication.factor') === '1',
  )?.defaults;
  if (defaults === undefined) return [];
  const inSync = defaults.get('min.insync.replicas') === '1' ? ' min.insync.replicas=2' : '';
  return [
    warn(
      'cluster',
      'new topics get one replica',
      `relevo config set default.replication.factor=${COPIES}${inSync}`,
    ),
  ];
}

function judgeTopics({ topics }: ClusterMetadata): DoctorFinding[] {
  const single = topics
    .map(({ name, partitions }) => ({
      name,
      // A partition without a leader cannot be copied, and has a finding of its own.
      // A move lists both the old and the new replica, so those that it removes do not count.
      count: partitions.filter(
        ({ leader, replicas, removing }) => leader >= 0 && replicas.length - removing.length === 1,
      ).length,
    }))
    .filter(({ count }) => count > 0);
  const findings = single
    .slice(0, NAMED_MAX)
    .map(({ name, count }) =>
      warn(
        `topic ${name}`,
        `${formatCountWithNoun(count, 'partition')} with one replica: a lost disk would lose records`,
        `relevo topic alter --replication-factor ${COPIES} ${shellArguments(name)}`,
      ),
    );
  if (single.length <= NAMED_MAX) return findings;
  return [
    ...findings,
    warn(
      'cluster',
      `${single.length - NAMED_MAX} more topics have one replica`,
      'see: relevo topic list',
    ),
  ];
}
