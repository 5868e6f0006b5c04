- name: no-check-quorum
  why: A leader of the quorum keeps leading without a majority.
  mistakes: [11, 12]
  edits:
    - file: raft/src/leader.ts
      right: |-
        highestValueReachedByMajority(core.configuration, (id) =>
          id === core.self.id ? Infinity : (role.peers.get(id)?.lastContactMs ?? -Infinity),
        );
      wrong: |-
        highestValueReachedByMajority(core.configuration, (id) => Infinity);
  caughtBy: { scenario: drills, profile: deaf-controller, seed: 1 }
  says: no-majority

- name: no-pre-vote
  why: A voter starts a new term without a pre-vote.
  mistakes: [12]
  edits:
    - file: raft/src/election.ts
      right: |-
        core.electionAttempts++;
      wrong: |-
        return startElection(core, false, nowMs);
        core.electionAttempts++;
  caughtBy: { scenario: drills, profile: deaf-voter, seed: 1 }
  says: needless-election

- name: pre-vote-is-contact
  why: A pre-vote counts as contact with the leader.
  mistakes: [13]
  edits:
    - file: raft/src/election.ts
      right: |-
        export function answerPreVote(
          core: RaftCore,
          message: RaftCoreMessage,
          body: PreVote,
          nowMs: number,
        ): void {
      wrong: |-
        export function answerPreVote(core: RaftCore, message: RaftCoreMessage, body: PreVote, nowMs: number): void {
          if (core.leaderContact) core.leaderContact = { ...core.leaderContact, atMs: nowMs };
  caughtBy: { scenario: drills, profile: frozen-controller, seed: 1 }
  says: another controller is elected

- name: quorum-reads-by-lease
  why: A leader of the quorum answers reads alone until it steps down.
  mistakes: [14]
  edits:
    - file: raft/src/leader.ts
      right: |-
        const states = role.reads.confirmed(acked);
      wrong: |-
        const states = role.reads.confirmed(role.reads.round);
  caughtBy: { scenario: controller-answers, seed: 1 }
  says: K3

- name: leads-before-first-commit
  why: A leader of the quorum answers before it has committed an entry of its term.
  mistakes: [15]
  edits:
    - file: quorum/src/raft-driver.ts
      right: |-
        const hasCommitted = this.#appliedTerm === term;
      wrong: |-
        const hasCommitted = true;
    - file: raft/src/leader-state.ts
      right: |-
        export const hasCommittedInTerm = (core: RaftCore, role: RaftLeaderRole): boolean =>
          core.commit >= role.startIndex;
      wrong: |-
        export const hasCommittedInTerm = (core: RaftCore, role: RaftLeaderRole): boolean => true;
    - file: node/src/controller/controller-service.ts
      right: |-
        await (barrier ? propose(encodeMetadataRecords([])) : undefined);
      wrong: |-
        await undefined;
  caughtBy: { scenario: drills, profile: slow-first-commit, seed: 1 }
  says: K3

- name: learner-refuses-vote
  why: A new voter does not vote until it has heard of its promotion.
  mistakes: [16]
  edits:
    - file: raft/src/election.ts
      right: |-
        const { vote } = core;
      wrong: |-
        if (!isVoter(core.configuration, core.self)) return;
        const { vote } = core;
  caughtBy: { scenario: drills, profile: unaware-voter, seed: 1 }
  says: another controller is elected

- name: quorum-counts-unsynced
  why: A leader of the quorum counts its own entries before they are synced.
  mistakes: [18]
  edits:
    - file: raft/src/leader.ts
      right: |-
        id === core.self.id ? log.persistedIndex : matchOf(role, id),
      wrong: |-
        id === core.self.id ? log.lastIndex : matchOf(role, id),
  caughtBy: { scenario: drills, profile: unsynced-majority, seed: 1 }
  says: K2

- name: voter-trusts-shortened-log
  why: A voter continues with a log that is shorter than what was durable.
  mistakes: [20]
  edits:
    - file: quorum/src/quorum-storage.ts
      right: |-
        const acceptLoss = options.acceptLoss === true;
      wrong: |-
        const acceptLoss = true;
  caughtBy: { scenario: damaged-voters, seed: 1 }
  says: K1|K2|all are voters and have applied everything

- name: snapshot-index-behind
  why: A metadata snapshot is stored with the index before its last entry.
  mistakes: [26]
  edits:
    - file: quorum/src/snapshotter.ts
      right: |-
        const metadata = core.snapshotMetadata(index);
      wrong: |-
        const metadata = core.snapshotMetadata(index - 1);
  caughtBy: { scenario: drills, profile: snapshot-restart, seed: 1 }
  says: a snapshot matches its index

- name: impossible-messages-are-taken
  why: Messages to the quorum are not validated.
  mistakes: [37]
  edits:
    - file: raft/src/raft-node.ts
      right: |-
        return validateRaftMessage(message) ?? findRaftStateContradiction(this.#core, message);
      wrong: |-
        return undefined;
        return validateRaftMessage(message) ?? findRaftStateContradiction(this.#core, message);
  caughtBy: { scenario: forging-outsider, seed: 1 }
  says: the controller on this node has failed

- name: terms-grow-at-will
  why: A single message to the quorum can raise the term by half a year of elections.
  mistakes: [37]
  edits:
    - file: quorum/src/term-growth-limiter.ts
      right: |-
        const left = this.#remainingBudget();
      wrong: |-
        const left = 2 ** 24;
  caughtBy: { scenario: forging-outsider, seed: 4 }
  says: the term has risen to \d{8}

- name: voter-keeps-identity-without-log
  why: A voter that has lost its log keeps the identity it had with the log.
  mistakes: [41]
  edits:
    - file: quorum/src/voter-directory.ts
      right: |-
        throw damagedQuorumFileError(this.#directory, 'the files of the voter are gone');
      wrong: |-
        return;
        throw damagedQuorumFileError(this.#directory, 'the files of the voter are gone');
  caughtBy: { scenario: damaged-voters, seed: 7 }
  says: K1|K2

- name: lost-learner-stays
  why: A new voter that loses its disk before it can vote is not replaced.
  edits:
    - file: quorum/src/membership-reconciler.ts
      right: |-
        const isReady = ({ id }: RaftMember): boolean =>
          shouldVote(id) && silentForMs(status, id, nowMs) < VOTER_TIMEOUT_MS;
        const promotions = learners.filter(isReady).map(({ id }) => promoteLearnerChange(intents, id));
      wrong: |-
        const isReady = ({ id }: RaftMember): boolean => shouldVote(id);
        const promotions = learners.filter(isReady).map(({ id }) => promoteLearnerChange(intents, id));
        if (promotions.length > 0) return promotions;
  caughtBy: { scenario: damaged-voters, seed: 36 }
  says: all are voters and have applied everything

- name: older-quorum-passes
  why: A voter accepts an old copy of its quorum directory though the rest of the disk is newer.
  edits:
    - file: quorum/src/voter-directory.ts
      right: |-
        if (own >= noted) return;
      wrong: |-
        return;
  caughtBy: { scenario: damaged-voters, seed: 21 }
  says: 'has failed: .* is an older copy'

- name: older-voter-is-heard
  why: A voter counts a peer whose disk is an old copy.
  edits:
    - file: quorum/src/raft-peer-rollback-detector.ts
      right: |-
        if (known !== undefined && isRestoredFromOldCopy(incarnations, known)) return known;
      wrong: ''
  caughtBy: { scenario: damaged-voters, seed: 2 }
  says: K1|K2|all are voters and have applied everything

- name: older-voter-votes-early
  why: A voter votes before the candidate has checked its starts.
  edits:
    - file: quorum/src/voter-handshakes.ts
      right: |-
        if (this.#acceptedBy.has(id)) return true;
      wrong: |-
        return true;
  caughtBy: { scenario: damaged-voters, seed: 18 }
  says: K1|K2

- name: quorum-founded-without-all
  why: A majority without a log creates a new cluster, though the other voters may have one.
  edits:
    - file: quorum/src/voter-handshakes.ts
      right: |-
        return unknown === 0 ? members : undefined;
      wrong: |-
        return unknown * 2 < voters.length ? members : undefined;
  caughtBy: { scenario: damaged-voters, seed: 4 }
  says: K1

- name: removed-voter-rejoins
  why: A configured voter gets its vote back after it was removed.
  edits:
    - file: quorum/src/membership-reconciler.ts
      right: |-
        const isRemoved = (id: BrokerId): boolean => intents.removed.includes(id);
      wrong: |-
        const isRemoved = (id: BrokerId): boolean => false;
  caughtBy: { scenario: new-voters, seed: 1 }
  says: wrong-voters

- name: wiped-voter-loses-vote
  why: A voter that is in no settings comes back from a wiped disk as an observer.
  edits:
    - file: quorum/src/membership-reconciler.ts
      right: |-
        return returns
          ? { kind: 'remove', id, intents: withPlannedVoterChange(intents, id, 'returning') }
          : { kind: 'remove', id };
      wrong: |-
        return { kind: 'remove', id };
  caughtBy: { scenario: new-voters, seed: 1 }
  says: wrong-voters

- name: settings-outlast-relocation
  why: Nodes look for a replaced machine at the address in their settings, so it stays fenced.
  edits:
    - file: raft/src/relocations.ts
      right: |-
        return found?.former.includes(address) === true ? found.address : address;
      wrong: |-
        return address;
  caughtBy: { scenario: drills, profile: replaced-machines, seed: 1 }
  says: are ready
