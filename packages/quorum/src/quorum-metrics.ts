import type { LogIndex } from '@relevo/base/ids';
import type { Counter, Gauge, MetricMeasurement, Metrics } from '@relevo/base/ports';
import type { SoftState } from '@relevo/raft/ready';
import type { QuorumPeerStatus, QuorumStatus } from './quorum-types.ts';

export class QuorumMetrics {
  readonly #term: Gauge;
  readonly #leader: Gauge;
  readonly #appliedIndex: Gauge;
  readonly #elections: Counter;

  /** `status` is called at each scrape. */
  constructor(metrics: Metrics, status: () => QuorumStatus) {
    this.#term = metrics.gauge('relevo_quorum_term', 'Raft term of this voter');
    this.#leader = metrics.gauge('relevo_quorum_leader', '1 on the leader of the quorum, else 0');
    this.#appliedIndex = metrics.gauge(
      'relevo_quorum_applied_index',
      'Index in the metadata log that this voter has applied',
    );
    this.#elections = metrics.counter(
      'relevo_quorum_candidacies_total',
      'Elections in which this voter asked for votes',
    );
    this.#leader.set(0);
    metrics.measure(
      'relevo_quorum_known_leader',
      'Id of the leader that this voter knows; -1: none',
      () => [{ value: status().leaderId ?? -1 }],
    );
    metrics.measure(
      'relevo_quorum_commit_index',
      'Index in the metadata log that this voter knows to be committed',
      () => [{ value: status().commitIndex }],
    );
    metrics.measure('relevo_quorum_voters', 'Voters in the configuration of the quorum', () => [
      { value: status().configuration.voters.length },
    ]);
    metrics.measure(
      'relevo_quorum_voter_lag_entries',
      'On the leader: entries of the metadata log that the voter has not confirmed yet',
      () => ofVoters(status(), (peer, { lastIndex }) => lastIndex - peer.matchIndex),
    );
    metrics.measure(
      'relevo_quorum_voter_silent_seconds',
      'On the leader: time since it last heard from the voter',
      () => ofVoters(status(), ({ silentForMs }) => Math.max(0, silentForMs) / 1000),
    );
  }

  role({ role, term }: SoftState): void {
    this.#term.set(term);
    this.#leader.set(role === 'leader' ? 1 : 0);
    if (role === 'candidate') this.#elections.add(1);
  }

  applied(index: LogIndex): void {
    this.#appliedIndex.set(index);
  }
}

/** Returns one sample for each other voter. The list is empty unless this node leads. */
const ofVoters = (
  status: QuorumStatus,
  value: (peer: QuorumPeerStatus, status: QuorumStatus) => number,
): MetricMeasurement[] =>
  status.peers
    .filter(({ voter }) => voter)
    .map((peer) => ({ value: value(peer, status), labels: { voter: String(peer.id) } }));
