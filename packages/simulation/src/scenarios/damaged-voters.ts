/**
 * Runs the real Raft quorum, with a list of strings as its state machine. Voters lose power, and
 * their disks are damaged, wiped or replaced by an older copy, usually one at a time. No committed
 * entry may be lost, and all nodes must be voters again in the end.
 *
 * It also checks that each term has one leader, and each index one entry (invariants K1, K2).
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { LogIndex } from '@relevo/base/ids';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import type { AppliedEntry, QuorumLeadership } from '@relevo/quorum/quorum-types';
import { RaftDriver } from '@relevo/quorum/raft-driver';
import { simulate } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { damageVoterDisk } from '../faults/voter-damage.ts';
import type { VoterDamage } from '../faults/voter-damage.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulatedProcess } from '../world/simulated-process.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';

const DATA = '/data';
const IDS = [1, 2, 3] as const;
const PROPOSE_EVERY_MS = 4;
const START_WITHIN_MS = 30_000;
/** The time limit for the quorum's recovery. Replacing a lost voter takes seconds. */
const WHOLE_WITHIN_MS = 30_000;

type Round =
  /** One voter is stopped and its disk is damaged, while the other voters keep running. */
  | 'calm'
  /** Two voters commit entries that the third misses. Then one of the two is damaged, and the other is down. */
  | 'missed'
  /** A voter's disk is wiped, and wiped again while the quorum is adding that voter back. */
  | 'wipedTwice'
  /** Two disks are empty, and the voter that has a log is down. */
  | 'twoWiped';

const ROUNDS: readonly Round[] = ['calm', 'missed', 'missed', 'twoWiped', 'wipedTwice'];

function shuffled<Item>(items: readonly Item[], prng: Prng): Item[] {
  return items
    .map((item) => ({ item, at: prng.float() }))
    .sort((a, b) => a.at - b.at)
    .map(({ item }) => item);
}

class Voter {
  readonly id: number;
  readonly process: SimulatedProcess;
  quorum: RaftDriver | undefined;
  applied: string[] = [];
  appliedIndex = 0;
  failure: unknown;
  injury: VoterDamage | undefined;

  constructor(id: number, process: SimulatedProcess) {
    this.id = id;
    this.process = process;
  }
}

export const damagedVotersScenario: Scenario = (seed, { onLog } = {}) =>
  simulate({ seed, onLog }, (world) => new DamagedVotersRun(world).run());

class DamagedVotersRun {
  readonly #world: SimulationWorld;
  readonly #prng: Prng;
  readonly #voters: readonly Voter[];
  /** The first entry that any voter has applied at each Raft index. All others must apply the same. */
  readonly #entries = new Map<number, string>();
  readonly #leaders = new Map<number, number>();
  readonly #acknowledged = new Set<string>();
  readonly #snapshotEntries: number;
  #proposed = 0;
  #producing = true;

  constructor(world: SimulationWorld) {
    this.#world = world;
    this.#prng = world.prng.split('damaged-voters');
    this.#snapshotEntries = this.#prng.pick([30, 200, 10_000]);
    this.#voters = IDS.map((id) => new Voter(id, world.process(`node-${id}`)));
  }

  async run(): Promise<void> {
    await Promise.all(this.#voters.map((voter) => this.#boot(voter)));
    await this.#untilFullyHealthy('the cluster has formed', START_WITHIN_MS);
    const producing = this.#produce();
    const rounds = this.#prng.integer(2, 3);
    for (let round = 0; round < rounds; round++) {
      await this.#world.sleep(this.#prng.between(50, 400));
      await this.#injectFaults(this.#prng.pick<Round>(ROUNDS));
      const sinceMs = this.#world.nowMs;
      await this.#untilFullyHealthy('all are voters and have applied everything', WHOLE_WITHIN_MS);
      this.#world.tally.wholeMs.push(this.#world.nowMs - sinceMs);
    }
    this.#producing = false;
    await producing;
    await this.#untilFullyHealthy('all have applied everything', WHOLE_WITHIN_MS);
    for (const { quorum } of this.#voters) await quorum?.stop();
    this.#world.tally.acknowledged = this.#acknowledged.size;
    this.#world.tally.elections = this.#leaders.size;
  }

  // ------------------------------------------------------------------------------------- one voter

  /** Starts a voter's process, opens its data directory as a broker would, and starts Raft. */
  async #boot(voter: Voter, forceNewCluster = false): Promise<void> {
    const ports = await this.#world.boot(voter.process.name);
    voter.applied = [];
    voter.appliedIndex = 0;
    voter.failure = undefined;
    const newDirectoryId = (): ReturnType<typeof uuidFromBytes> =>
      uuidFromBytes(ports.random.bytes(16));
    const directory = LogDirectory.open(
      { root: DATA, brokerId: brokerId(voter.id), clusterId: 'simulated', newDirectoryId },
      ports,
    );
    const quorum = new RaftDriver(
      {
        ...ports,
        onCommitted: (entries) => this.#apply(voter, entries),
        restoreSnapshot: (bytes, index) => this.#restore(voter, bytes, index),
        takeSnapshot: () => utf8Encode(JSON.stringify(voter.applied)),
        onLeadership: (leadership) => this.#checkSingleLeader(voter, leadership),
        onFailure: (error) => (voter.failure = error),
      },
      {
        nodeId: brokerId(voter.id),
        clusterId: 'simulated',
        directoryId: directory.directoryId,
        incarnations: directory.incarnations,
        directory: DATA,
        voters: IDS.map((id) => ({ id, address: `node-${id}:1` })),
        snapshotEntries: this.#snapshotEntries,
        forceNewCluster,
      },
    );
    voter.quorum = quorum;
    await ports.transport.listen(`node-${voter.id}:1`, quorum.routes());
    quorum.start().catch((error: unknown) => (voter.failure = error));
  }

  #apply(voter: Voter, entries: readonly AppliedEntry[]): void {
    for (const { index, term, data } of entries) {
      voter.appliedIndex = index;
      const text = utf8Decode(data);
      const entry = `${term} ${text}`;
      const before = this.#entries.get(index);
      this.#entries.set(index, before ?? entry);
      if (before !== undefined && before !== entry) {
        const what = `entry ${index} is "${entry}" on voter ${voter.id}, but was "${before}" before (K2)`;
        this.#world.fail(new Error(what));
      }
      if (text !== '') voter.applied.push(text);
    }
  }

  #restore(voter: Voter, bytes: Uint8Array, index: LogIndex): void {
    voter.applied = JSON.parse(utf8Decode(bytes)) as string[];
    voter.appliedIndex = index;
  }

  #checkSingleLeader(voter: Voter, { isLeader, term }: QuorumLeadership): void {
    if (!isLeader) return;
    const before = this.#leaders.get(term);
    this.#leaders.set(term, before ?? voter.id);
    if (before === undefined || before === voter.id) return;
    this.#world.fail(
      new Error(`voters ${before} and ${voter.id} are both leaders in term ${term} (K1)`),
    );
  }

  #leader(): Voter | undefined {
    return this.#voters.find(
      ({ process, quorum }) => process.alive && quorum?.status().isLeader === true,
    );
  }

  async #produce(): Promise<void> {
    while (this.#producing) {
      const text = `t${++this.#proposed}`;
      this.#leader()
        ?.quorum?.propose(utf8Encode(text))
        .then(
          () => this.#acknowledged.add(text),
          () => this.#world.tally.unknown++,
        );
      await this.#world.sleep(this.#prng.between(0, 2 * PROPOSE_EVERY_MS));
    }
  }

  // ---------------------------------------------------------------------------------------- rounds

  async #injectFaults(round: Round): Promise<void> {
    const [first, second, third] = shuffled(this.#voters, this.#prng);
    if (first === undefined || second === undefined || third === undefined) return;
    this.#world.note('round', 'scenario', `${round}: ${first.id} ${second.id} ${third.id}`);
    switch (round) {
      case 'calm':
        return this.#damageOneVoter(first);
      case 'missed':
        return this.#damageWhileVoterLags(first, second, third);
      case 'wipedTwice':
        return this.#wipeVoterTwice(first);
      case 'twoWiped':
        return this.#wipeTwoVoters(first, second, third);
    }
  }

  async #damageOneVoter(damaged: Voter): Promise<void> {
    const older = damaged.process.disk.snapshot();
    await this.#powerCycle(damaged);
    await this.#world.sleep(this.#prng.between(500, 1500));
    await this.#cutPower(damaged);
    await this.#pause();
    await this.#restartDamaged(damaged, this.#damage(damaged, older));
  }

  /** Lets the voters `has` and `damaged` commit entries that the voter `missed` lacks, then takes both down. */
  async #damageWhileVoterLags(damaged: Voter, missed: Voter, has: Voter): Promise<void> {
    const older = damaged.process.disk.snapshot();
    // Restart the voter: the disk copy above is recognized as outdated only by its lower start
    // count.
    await this.#powerCycle(damaged);
    await this.#world.sleep(500);
    await this.#cutPower(missed);
    await this.#world.sleep(this.#prng.between(100, 1500));
    await this.#cutPower(damaged);
    if (this.#prng.chance(0.5)) await this.#pause();
    await this.#cutPower(has);
    const injury = this.#damage(damaged, older);
    await this.#boot(missed);
    if (this.#prng.chance(0.5)) {
      this.#world.network.partition([damaged.process.name], [missed.process.name]);
    }
    await this.#restartDamaged(damaged, injury);
    this.#world.network.heal();
    await this.#world.sleep(this.#prng.between(500, 5000));
    await this.#boot(has);
  }

  async #wipeVoterTwice(damaged: Voter): Promise<void> {
    // Time the second wipe so that it hits while the quorum adds the voter back, which begins about
    // three seconds after the first wipe.
    for (const afterMs of [0, this.#prng.between(2_500, 4_500)]) {
      await this.#world.sleep(afterMs);
      await this.#cutPower(damaged);
      damaged.process.disk.wipe();
      await this.#boot(damaged);
    }
  }

  async #wipeTwoVoters(first: Voter, second: Voter, has: Voter): Promise<void> {
    // Two disks are about to be wiped, so first let the third voter (`has`) get all acknowledged
    // entries.
    if (this.#leader() !== has) await this.#untilCaughtUp(has);
    await this.#cutPower(has);
    for (const voter of [first, second]) {
      await this.#cutPower(voter);
      voter.process.disk.wipe();
    }
    await Promise.all([this.#boot(first), this.#boot(second)]);
    await this.#world.sleep(this.#prng.between(2000, 5000));
    if (this.#leader() !== undefined) {
      throw new Error('two empty voters elected a leader although the third may have a log');
    }
    await this.#boot(has, true);
  }

  /** Waits until the voter has everything that is acknowledged. */
  async #untilCaughtUp(voter: Voter): Promise<void> {
    const { quorum } = this.#leader() ?? voter;
    if (quorum === undefined || quorum === voter.quorum) return;
    await quorum.transferLeadership(brokerId(voter.id)).catch(() => undefined);
    await this.#world.until(
      'the voter has applied everything acknowledged',
      () => this.#hasAll(voter),
      WHOLE_WITHIN_MS,
    );
  }

  #damage(voter: Voter, older: ReturnType<SimulatedProcess['disk']['snapshot']>): VoterDamage {
    const injury = damageVoterDisk(voter.process.disk, DATA, older, this.#prng);
    voter.injury = injury;
    this.#world.note('injury', 'scenario', `${injury} at ${voter.id}`);
    return injury;
  }

  /** Starts a damaged voter. If its disk is an older copy, gives it a second to report that. */
  async #restartDamaged(voter: Voter, injury: VoterDamage): Promise<void> {
    await this.#boot(voter);
    if (injury !== 'older' && injury !== 'olderVoter') return;
    const isReported = (): boolean => voter.failure !== undefined;
    try {
      await this.#world.until('the older copy is reported', isReported, 1000);
    } catch {
      // A timeout is fine: the voters that could recognise the disk as an older copy may be down.
    }
  }

  async #powerCycle(voter: Voter): Promise<void> {
    await this.#cutPower(voter);
    await this.#boot(voter);
  }

  async #cutPower(voter: Voter): Promise<void> {
    await voter.process.kill({ unsynced: this.#prng.chance(0.8) ? 'lose' : 'keep' });
  }

  #pause(): Promise<void> {
    return this.#world.sleep(this.#prng.between(0, 1000));
  }

  // ----------------------------------------------------------------------------------- convergence

  #hasAll(voter: Voter): boolean {
    const has = new Set(voter.applied);
    return [...this.#acknowledged].every((text) => has.has(text));
  }

  async #untilFullyHealthy(what: string, withinMs: number): Promise<void> {
    const whole = (): boolean => {
      const leader = this.#leader();
      const voters = leader?.quorum?.status().configuration.voters ?? [];
      return voters.length === IDS.length && this.#voters.every((voter) => this.#hasAll(voter));
    };
    const deadlineMs = this.#world.nowMs + withinMs;
    while (!whole()) {
      if (this.#world.nowMs > deadlineMs) {
        throw new Error(`after ${withinMs} ms still not true: ${what}. ${this.#describeVoters()}`);
      }
      for (const voter of this.#voters)
        if (voter.failure !== undefined) await this.#recoverAsOperator(voter);
      await this.#world.sleep(20);
    }
  }

  /** Does what an operator would after reading why the broker stopped. */
  async #recoverAsOperator(voter: Voter): Promise<void> {
    const text = String(voter.failure);
    const isExpected = voter.injury === 'older' || voter.injury === 'olderVoter';
    if (!isExpected || !text.includes('older copy')) {
      throw new Error(`voter ${voter.id} has failed: ${text}`);
    }
    await voter.process.kill({ unsynced: 'lose' });
    const { disk } = voter.process;
    if (text.includes(`delete ${DATA}/quorum and start`)) disk.port().removeTree(`${DATA}/quorum`);
    else disk.wipe();
    await this.#boot(voter);
  }

  #describeVoters(): string {
    return this.#voters
      .map((voter) => {
        const status = voter.quorum?.status();
        const { voters = [], learners = [] } = status?.configuration ?? {};
        return (
          `${voter.id} ${voter.process.alive ? status?.role : 'is down'} term ${status?.term} ` +
          `applied ${voter.applied.length} of ${this.#acknowledged.size}, ` +
          `voters ${voters.map(({ id }) => id).join(' ')} learners ${learners.map(({ id }) => id).join(' ')}`
        );
      })
      .join('; ');
  }
}
