/**
 * Every known bug that can be brought back is caught: a seed fails with the mutation, with the
 * expected message, and passes without it. The seed in the table is tried first. If a change of the
 * schedules has made it useless, up to OTHER_SEEDS others are tried. The one found is printed:
 * write it into the table.
 */
import { MUTATIONS } from '@relevo/base/mutations';
import type { Mutation } from '@relevo/base/mutations';
import { runScenario } from '@relevo/simulation/scenarios';
import type { ScenarioName } from '@relevo/simulation/scenarios';
import { SimulationFailure } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';

interface Caught {
  readonly mutation: Mutation;
  readonly scenario: ScenarioName;
  /** The seed that is tried first. */
  readonly seed: number;
  /** Matches the failure message. Shows that the run failed because of this bug. */
  readonly says: RegExp;
}

const OTHER_SEEDS = 500;
const SEARCH_MS = 300_000;

/**
 * Two leaders in a term, two entries at an index, or a voter that has less than the leader assumes.
 */
const WRONG_VOTER = /K1|K2|all are voters and have applied everything/;

/** One entry per mutation, sorted by name. */
const CAUGHT: readonly Caught[] = [
  { mutation: 'aborted-keys-count', scenario: 'transactions', seed: 1, says: /lost-write/ },
  { mutation: 'aborted-offsets-count', scenario: 'transactions', seed: 1, says: /not-processed/ },
  { mutation: 'absent-is-deleted', scenario: 'names', seed: 1, says: /N1|P6/ },
  { mutation: 'answers-overtake', scenario: 'kafka', seed: 1, says: /came, but \d+ was next/ },
  {
    mutation: 'any-proof-is-taken',
    scenario: 'forging-outsider',
    seed: 3,
    says: /an outsider's call was not rejected \((otherSecret|madeUp)/,
  },
  {
    mutation: 'callers-prove-nothing',
    scenario: 'forging-outsider',
    seed: 2,
    says: /an outsider's call was not rejected \(plain/,
  },
  {
    mutation: 'compacted-ends-dropped',
    scenario: 'compaction',
    seed: 1,
    says: /is logged|are in sync/,
  },
  { mutation: 'compacted-file-unsynced', scenario: 'compaction', seed: 3, says: /is logged/ },
  { mutation: 'cut-log-leads', scenario: 'lost-sectors', seed: 1, says: /found \d+ records, but/ },
  {
    mutation: 'damage-reads-as-end',
    scenario: 'log-injuries',
    seed: 67,
    says: /no damage was reported/,
  },
  {
    mutation: 'damage-untold',
    scenario: 'flipped-bits',
    seed: 1,
    says: /learns that its records arrived damaged/,
  },
  { mutation: 'damage-unreported', scenario: 'damaged-restart', seed: 1, says: /are in sync/ },
  { mutation: 'damaged-replica-leaves', scenario: 'quiet-damage', seed: 7, says: /leader -1/ },
  {
    mutation: 'damaged-replica-stays',
    scenario: 'quiet-damage',
    seed: 2,
    says: /"broker-\d: a replica is offline" is logged|the error lines were/,
  },
  {
    mutation: 'deleted-directories-stay',
    scenario: 'names',
    seed: 2,
    says: /directories of its replicas \(N1\)/,
  },
  { mutation: 'expiry-ignores-markers', scenario: 'transactions', seed: 1, says: /I0/ },
  {
    mutation: 'failed-write-forgotten',
    scenario: 'log-injuries',
    seed: 3,
    says: /opened as intact/,
  },
  { mutation: 'failover-ends-sessions', scenario: 'groups', seed: 119, says: /G1/ },
  {
    mutation: 'fenced-before-all-are-heard',
    scenario: 'damaged-restart',
    seed: 5,
    says: /leader -1/,
  },
  {
    mutation: 'fetched-memory-used-again',
    scenario: 'kafka',
    seed: 1,
    says: /a damaged batch|malformed/,
  },
  {
    mutation: 'first-elections-forgotten',
    scenario: 'large-topics',
    seed: 12,
    says: /lacks leaders after/,
  },
  { mutation: 'follower-reports-unsynced', scenario: 'failover', seed: 12, says: /P6/ },
  { mutation: 'followers-delete-alone', scenario: 'slow-groups', seed: 1, says: /G3/ },
  { mutation: 'heartbeats-unconfirmed', scenario: 'stale-reads', seed: 4, says: /P7/ },
  {
    mutation: 'impossible-messages-are-taken',
    scenario: 'forging-outsider',
    seed: 1,
    says: /the controller on this node has failed/,
  },
  { mutation: 'keys-cut-short', scenario: 'compaction', seed: 2, says: /the latest value/ },
  {
    mutation: 'late-end-ends-next',
    scenario: 'transactions',
    seed: 1,
    says: /torn-transaction|unwanted-commit|precommitted-read/,
  },
  {
    mutation: 'late-marker-ends-next',
    scenario: 'transactions',
    seed: 1,
    says: /not ended by its own decision/,
  },
  { mutation: 'lease-has-no-end', scenario: 'groups', seed: 40, says: /G1/ },
  {
    mutation: 'loaded-transactions-forgotten',
    scenario: 'transactions',
    seed: 1,
    says: /liveness/,
  },
  {
    mutation: 'log-end-behind-marker',
    scenario: 'transactions',
    seed: 1,
    says: /increases the log end/,
  },
  { mutation: 'long-names-as-they-are', scenario: 'names', seed: 2, says: /N1/ },
  {
    mutation: 'longer-logs-out-of-sync',
    scenario: 'lost-sectors',
    seed: 13,
    says: /found \d+ records, but/,
  },
  {
    mutation: 'lost-learner-stays',
    scenario: 'damaged-voters',
    seed: 36,
    says: /all are voters and have applied everything/,
  },
  {
    mutation: 'markers-before-decision',
    scenario: 'transactions',
    seed: 1,
    says: /without a replicated decision/,
  },
  {
    mutation: 'missing-segment-passes',
    scenario: 'log-injuries',
    seed: 18,
    says: /the log begins at/,
  },
  { mutation: 'needed-markers-compacted', scenario: 'transactions', seed: 1, says: /lost-marker/ },
  { mutation: 'no-eligible-leaders', scenario: 'damaged-restart', seed: 1, says: /leader -1/ },
  {
    mutation: 'nonces-come-again',
    scenario: 'forging-outsider',
    seed: 2,
    says: /an outsider's call was not rejected \(replayed/,
  },
  { mutation: 'older-disk-registers', scenario: 'older-disk', seed: 5, says: /L6/ },
  {
    mutation: 'older-quorum-passes',
    scenario: 'damaged-voters',
    seed: 76,
    says: /has failed: .* is an older copy/,
  },
  { mutation: 'older-voter-is-heard', scenario: 'damaged-voters', seed: 2, says: WRONG_VOTER },
  {
    mutation: 'only-segment-not-read',
    scenario: 'log-injuries',
    seed: 140,
    says: /its leader epoch is/,
  },
  { mutation: 'partition-passes-early', scenario: 'groups', seed: 1, says: /G1|are processed/ },
  {
    mutation: 'pending-offsets-ignored',
    scenario: 'transactions',
    seed: 10,
    says: /processed-twice/,
  },
  {
    mutation: 'producer-ids-guessable',
    scenario: 'numbered-sends',
    seed: 1,
    says: /lost-write/,
  },
  {
    mutation: 'producer-id-given-twice',
    scenario: 'numbered-sends',
    seed: 2,
    says: /lost-write|inconsistent-offsets|producer \d+ .*sequence/,
  },
  {
    mutation: 'producer-id-to-come-taken',
    scenario: 'numbered-sends',
    seed: 1,
    says: /lost-write/,
  },
  {
    mutation: 'producers-expire-by-record-time',
    scenario: 'numbered-sends',
    seed: 4,
    says: /a repeated call returned .*\(I2\)|must start at sequence 0/,
  },
  { mutation: 'quorum-among-partitions', scenario: 'names', seed: 4, says: /__cluster_metadata/ },
  { mutation: 'quorum-founded-without-all', scenario: 'damaged-voters', seed: 4, says: /K1/ },
  { mutation: 'reads-without-lease', scenario: 'stale-reads', seed: 1, says: /P7/ },
  {
    mutation: 'recovery-in-one-piece',
    scenario: 'large-logs',
    seed: 2,
    says: /a heartbeat of broker-2 was \d+ ms late/,
  },
  {
    mutation: 'recovery-start-not-durable',
    scenario: 'log-injuries',
    seed: 1538,
    says: /damage was reported, but there was none/,
  },
  { mutation: 'refusals-unconfirmed', scenario: 'controller-answers', seed: 3, says: /K3/ },
  { mutation: 'registration-leaves-isr', scenario: 'damaged-restart', seed: 1, says: /leader -1/ },
  {
    mutation: 'scrub-finds-nothing',
    scenario: 'quiet-damage',
    seed: 5,
    says: /"broker-\d: a replica is .*" is logged/,
  },
  {
    mutation: 'segments-go-before-known',
    scenario: 'log-injuries',
    seed: 1,
    says: /damage was reported, but there was none/,
  },
  {
    mutation: 'send-numbers-ignored',
    scenario: 'numbered-sends',
    seed: 1,
    says: /a repeated call returned .*\(I2\)/,
  },
  { mutation: 'share-aborted-jobs-delivered', scenario: 'queues', seed: 2, says: /aborted-read/ },
  { mutation: 'share-anybody-acknowledges', scenario: 'queues', seed: 1, says: /S2 without-lock/ },
  { mutation: 'share-confirmed-before-stored', scenario: 'queues', seed: 1, says: /S4 not-stored/ },
  { mutation: 'share-dead-letter-sequence-reused', scenario: 'queues', seed: 1, says: /lost-job/ },
  { mutation: 'share-delayed-jobs-not-stored', scenario: 'queues', seed: 2, says: /lost-job/ },
  { mutation: 'share-delays-end-together', scenario: 'queues', seed: 1, says: /early:/ },
  {
    mutation: 'share-lock-timer-forgotten',
    scenario: 'queues',
    seed: 1,
    says: /liveness: .* is not finished/,
  },
  { mutation: 'share-renewal-ignored', scenario: 'queues', seed: 2, says: /S2 two-holders/ },
  { mutation: 'share-retry-overtaken', scenario: 'queues', seed: 8, says: /key-order/ },
  {
    mutation: 'share-failover-costs-attempt',
    scenario: 'queues',
    seed: 8,
    says: /S3 miscounted|unfounded-dead-letter/,
  },
  {
    mutation: 'share-stale-writer-accepted',
    scenario: 'queues',
    seed: 10,
    says: /S4 not-stored|S3 start-offset|duplicate-dead-letter/,
  },
  {
    mutation: 'short-log-leads',
    scenario: 'lost-sectors',
    seed: 11,
    says: /found \d+ records, but/,
  },
  {
    mutation: 'stored-batches-unchecked',
    scenario: 'flipped-bits',
    seed: 2,
    says: /BAD_CRC|L5/,
  },
  {
    mutation: 'starting-broker-denies-topics',
    scenario: 'numbered-sends',
    seed: 3,
    says: /topic "orders" does not exist/,
  },
  { mutation: 'stored-epochs-trusted', scenario: 'flipped-bits', seed: 6, says: /of epoch .*L5/ },
  {
    mutation: 'successor-does-not-fence',
    scenario: 'transactions',
    seed: 1,
    says: /zombie-commit/,
  },
  {
    mutation: 'terms-grow-at-will',
    scenario: 'forging-outsider',
    seed: 4,
    says: /the term has risen to \d{8}/,
  },
  {
    mutation: 'tombstones-wait-for-nobody',
    scenario: 'compaction',
    seed: 10,
    says: /the latest value/,
  },
  { mutation: 'truncation-untold', scenario: 'truncations', seed: 3, says: /truncated/ },
  { mutation: 'unfenced-unaware', scenario: 'stale-reads', seed: 92, says: /P7/ },
  {
    mutation: 'unfinished-records-committed',
    scenario: 'groups',
    seed: 2,
    says: /is committed, but/,
  },
  { mutation: 'unknown-groups-are-none', scenario: 'slow-groups', seed: 1, says: /G3/ },
  { mutation: 'unreplicated-marker-counts', scenario: 'transactions', seed: 1, says: /T2/ },
  {
    mutation: 'verified-only-before-append',
    scenario: 'transactions',
    seed: 4,
    says: /hanging-transaction|are in one transaction/,
  },
  {
    mutation: 'voter-keeps-identity-without-log',
    scenario: 'damaged-voters',
    seed: 7,
    says: /K1|K2/,
  },
  {
    mutation: 'voter-trusts-shortened-log',
    scenario: 'damaged-voters',
    seed: 1,
    says: WRONG_VOTER,
  },
  { mutation: 'waiting-init-bumps-epoch', scenario: 'transactions', seed: 4, says: /wasted-epoch/ },
  { mutation: 'watermark-below-min-isr', scenario: 'damaged-restart', seed: 2, says: /P6/ },
  {
    mutation: 'watermark-read-twice',
    scenario: 'transactions',
    seed: 1,
    says: /precommitted-read/,
  },
  {
    mutation: 'young-log-unsynced',
    scenario: 'log-injuries',
    seed: 13,
    says: /is lost|was synced/,
  },
];

describe('known bugs are caught', () => {
  test('every mutation has a seed', () => {
    const named = CAUGHT.map(({ mutation }) => mutation);
    expect([...new Set(named)].sort()).toEqual(Object.keys(MUTATIONS).sort());
  });

  test.each(CAUGHT.map((row) => [row.mutation, row] as const))(
    '%s',
    async (mutation, row) => {
      const { scenario, seed, says } = row;
      const others = Array.from({ length: OTHER_SEEDS }, (_, index) => index + 1);
      for (const each of [seed, ...others]) {
        const said = await failureOf(row, each);
        if (said === undefined || !says.test(said)) continue;
        await runScenario(scenario, each);
        if (each !== seed)
          console.warn(`${mutation}: caught by seed ${each} of ${scenario}, not by ${seed}`);
        return;
      }
      expect.fail(`no seed of ${scenario} catches ${mutation} with ${String(says)}`);
    },
    SEARCH_MS,
  );
});

async function failureOf(
  { mutation, scenario }: Caught,
  seed: number,
): Promise<string | undefined> {
  try {
    await runScenario(scenario, seed, { mutation });
    return undefined;
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    return String(error);
  }
}
