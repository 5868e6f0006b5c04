/** Tracks the network addresses of the other controllers in the Raft quorum. */
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import {
  findRaftMember,
  plannedVoterChangesOf,
  makeRaftConfiguration,
} from '@relevo/raft/configuration';
import type { RaftConfiguration, RaftMember } from '@relevo/raft/configuration';
import { relocated, type Relocation } from '@relevo/raft/relocations';
import type { RaftDriverDeps, RaftDriverOptions } from './quorum-types.ts';

const INTRODUCED_MAX = 1000;

export class QuorumAddressBook {
  readonly #options: RaftDriverOptions;
  readonly #known: RaftDriverDeps['known'];
  /** Addresses that nodes have sent us. They are needed to reach a leader that our lagging log does not list yet. */
  readonly #announced = new Map<BrokerId, string>();
  #members: RaftConfiguration = makeRaftConfiguration([]);

  constructor(options: RaftDriverOptions, known: RaftDriverDeps['known']) {
    this.#options = options;
    this.#known = known;
  }

  /** This node's address according to its settings. */
  get ownAddress(): string {
    return this.#configured(this.#options.nodeId) ?? this.#options.address ?? '';
  }

  get relocations(): readonly Relocation[] {
    return this.#known?.relocations() ?? this.#members.relocations ?? [];
  }

  /** As far as this node knows, no other node votes. */
  get isSole(): boolean {
    const { voters, nodeId, joins = false } = this.#options;
    const known = this.#known?.voters() ?? voters;
    return known.length === 1 && known[0]?.id === nodeId && !(joins && known === voters);
  }

  /** Returns a node's address, if known. The settings win over the log, unless the node has left that address. */
  addressOf(id: BrokerId): string | undefined {
    const address =
      this.#configured(id) ??
      findRaftMember(this.#members, id)?.member.address ??
      this.#announced.get(id) ??
      this.#known?.candidates().find((voter) => voter.id === id)?.address;
    return address === undefined ? undefined : relocated(this.relocations, id, address);
  }

  /** The nodes that vote, or may do so soon. */
  voters(): ReadonlySet<BrokerId> {
    const removed: readonly number[] = plannedVoterChangesOf(this.#members).removed;
    const configured = this.#options.voters.filter(({ id }) => !removed.includes(id));
    const all = [...configured, ...this.#members.voters, ...(this.#known?.candidates() ?? [])];
    return new Set(all.map(({ id }) => brokerId(id)));
  }

  /** Takes the addresses from Raft's current member list. Returns whether that list has changed. */
  update(members: RaftConfiguration, history: string): boolean {
    if (members === this.#members || members.voters.length === 0) return false;
    this.#members = members;
    const { voters, learners: observers, relocations = [] } = members;
    this.#known?.learn({ voters, observers, history, relocations });
    return true;
  }

  recordAnnouncedAddress({ id, address }: RaftMember): void {
    if (this.#announced.size >= INTRODUCED_MAX) this.#announced.clear();
    this.#announced.set(id, address);
  }

  #configured(id: BrokerId): string | undefined {
    return this.#options.voters.find((voter) => voter.id === id)?.address;
  }
}
