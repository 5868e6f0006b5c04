/**
 * Tracks the addresses of the quorum's voters. A controller learns them from its Raft log, and a
 * broker from the controller that sends it metadata. They are saved in the file `controllers` in
 * the data directory.
 *
 * If the node cannot find an active controller, it asks all nodes that it knows who the voters are.
 * Their answers may be outdated, so it tries those addresses, but does not save them.
 */
import { timeoutPlusConnectLatency, type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts, RpcRoute, TimerHandle } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurably,
} from '@relevo/log/files/checkpoint-file';
import { isValidRaftMemberAddress } from '@relevo/raft/message-check';
import { newestRelocations, relocated, type Relocation } from '@relevo/raft/relocations';
import { DiscoveryService } from '@relevo/rpc/gen/cluster/discovery';
import type { QuorumMembers } from '@relevo/rpc/gen/cluster/discovery';
import type { NodeConfig, Voter } from '../config/node-config.ts';

const FILE = 'controllers';
const HISTORY = 'history ';
const LINE = /^(voter|other) (\d+) (\S+)$/;
const RELOCATION = /^relocation (\d+) (\d+) (\S+) from (.+)$/;
/**
 * Limit for the non-voters (observers and former quorum members) that this node remembers, to ask
 * them where the controllers are.
 */
const OTHERS_MAX = 100;
const SEARCH_EVERY_MS = 1000;
const ANSWER_MS = 1000;
/**
 * A warning is logged each time this many searches for the controllers have gone unanswered. It
 * lists the nodes that were asked.
 */
const WARN_EVERY = 5;

export interface KnownVotersDeps
  extends RoundTripTimeDeps, Pick<InjectableIoPorts, 'disk' | 'timers' | 'logger'> {
  readonly dial: InjectableIoPorts['transport']['dial'];
  /** Whether this node has no contact with an active controller. */
  readonly isLost: () => boolean;
}

export class KnownVoters {
  readonly #config: NodeConfig;
  readonly #deps: KnownVotersDeps;
  readonly #path: string;
  readonly #listeners: (() => void)[] = [];
  #members: QuorumMembers;
  /** Known nodes that are not voters now, but can be asked where the controllers are. The most recent is first. */
  #others: readonly Voter[];
  /** The voters that other nodes named when this node last searched for the controllers. */
  #reported: readonly Voter[] = [];
  /** The relocations that other nodes have reported. They are kept, because this node's log may be far behind. */
  #heard: readonly Relocation[] = [];
  #unanswered = 0;
  #writing: Promise<void> = Promise.resolve();
  #timer: TimerHandle | undefined;
  #closed = false;

  constructor(config: NodeConfig, root: string, deps: KnownVotersDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#path = `${root}/${FILE}`;
    const bytes = readFileIfReadable(deps.disk, this.#path);
    const lines = (bytes && decodeCheckpoint(bytes)) ?? [];
    const relocations = lines.flatMap((line) => {
      const [, id, count, address = '', former] = RELOCATION.exec(line) ?? [];
      if (former === undefined) return [];
      return { id: Number(id), count: Number(count), address, former: former.split(' ') };
    });
    const stored = (kind: string): Voter[] =>
      lines.flatMap((line) => {
        const [, found, id, address = ''] = LINE.exec(line) ?? [];
        return found === kind ? this.#located({ id: Number(id), address }, relocations) : [];
      });
    const voters = lines.length > 0 ? stored('voter') : config['controller.quorum.voters'];
    const history = lines.find((line) => line.startsWith(HISTORY))?.slice(HISTORY.length) ?? '';
    this.#members = { voters, observers: [], history, relocations };
    this.#others = stored('other');
  }

  /** Returns the known quorum voters. Without `controller.quorum.voters`, a new node knows none until it joins. */
  voters(): readonly Voter[] {
    return this.#members.voters;
  }

  /** Returns the members of the quorum, as the same object until they change. */
  members(): QuorumMembers {
    return this.#members;
  }

  /** The known voters, and those that other nodes have reported as voters. */
  candidates(): readonly Voter[] {
    const relocations = this.relocations();
    return distinct([...this.voters(), ...this.#reported]).map((one) =>
      this.#located(one, relocations),
    );
  }

  relocations(): readonly Relocation[] {
    return newestRelocations([...this.#members.relocations, ...this.#heard]);
  }

  hear(relocations: readonly Relocation[]): void {
    const valid = relocations.filter(({ address }) => isValidRaftMemberAddress(address));
    this.#heard = newestRelocations([...valid, ...this.#heard]);
  }

  /** Where to look for the active controller; at least one address. */
  addresses(): readonly string[] {
    const found = this.candidates().map(({ address }) => address);
    return found.length > 0 ? found : this.#config['controller.quorum.bootstrap.servers'];
  }

  /** Calls `listener` when a search for the controllers has ended. */
  onSearched(listener: () => void): void {
    this.#listeners.push(listener);
  }

  learn(members: QuorumMembers): void {
    const before = this.#lines();
    const { history, relocations } = members;
    const voters = members.voters.map((voter) => this.#located(voter, relocations));
    const observers = members.observers.map((observer) => this.#located(observer, relocations));
    const all = distinct([...voters, ...observers, ...this.voters(), ...this.#others]);
    this.#members = { voters, observers, history, relocations };
    this.#others = all.slice(voters.length, voters.length + OTHERS_MAX);
    const lines = this.#lines();
    if (this.#closed || lines.toSorted().join() === before.toSorted().join()) return;
    const { disk, logger } = this.#deps;
    this.#writing = this.#writing
      .then(() =>
        replaceFileDurably(disk, this.#path, encodeCheckpoint([...lines, HISTORY + history])),
      )
      .catch((error: unknown) => {
        const facts = { path: this.#path, error: errorMessageOf(error) };
        logger.warn('could not save the addresses of the controllers', facts);
      });
  }

  routes(): RpcRoute[] {
    const ours = this.#config['cluster.id'];
    return [
      createRpcRoute(DiscoveryService.findControllers, ({ clusterId }) => {
        if (clusterId === ours) return Promise.resolve(this.#members);
        const message = `this is cluster "${ours}", not "${clusterId}"; check cluster.id`;
        return Promise.reject(new ApiError('INCONSISTENT_CLUSTER_ID', message));
      }),
    ];
  }

  start(): void {
    this.#watch(this.voters().length === 0 ? 0 : SEARCH_EVERY_MS);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#timer?.cancel();
    await this.#writing;
  }

  #watch(waitMs: number): void {
    if (this.#closed) return;
    this.#timer = this.#deps.timers.after(waitMs, () => {
      if (this.#deps.isLost()) return void this.#search().then(() => this.#watch(SEARCH_EVERY_MS));
      this.#reported = [];
      this.#unanswered = 0;
      this.#watch(SEARCH_EVERY_MS);
    });
  }

  async #search(): Promise<void> {
    const bootstrap = this.#config['controller.quorum.bootstrap.servers'];
    const nodes = [
      ...this.candidates(),
      ...this.#others,
      ...this.#config['controller.quorum.voters'],
    ];
    const known = nodes.filter(({ id }) => id !== this.#config['node.id']);
    const addresses = new Set([...bootstrap, ...known.map(({ address }) => address)]);
    const troubles: string[] = [];
    const answers = await Promise.all([...addresses].map((to) => this.#ask(to, troubles)));
    if (this.#closed) return;
    this.#reported = distinct(answers.flat());
    for (const listener of this.#listeners) listener();
    // Warn only if no voter is known at all. Voters that are known but unreachable are reported by
    // the components that wait for them.
    if (this.candidates().length > 0 || ++this.#unanswered % WARN_EVERY !== 0) return;
    this.#deps.logger.warn('cannot find the cluster: no bootstrap server knows its controllers', {
      troubles,
      hint: 'set controller.quorum.bootstrap.servers to gRPC addresses of running nodes. The first nodes of a new cluster need controller.quorum.voters instead',
    });
  }

  async #ask(address: string, troubles: string[]): Promise<readonly Voter[]> {
    const channel = this.#deps.dial(address);
    try {
      const request = { clusterId: this.#config['cluster.id'] };
      const options = { deadlineMs: timeoutPlusConnectLatency(this.#deps, ANSWER_MS) };
      const { voters, history, relocations } = await channel.call(
        DiscoveryService.findControllers,
        request,
        options,
      );
      // Ignore the answer if it describes a different quorum. `history` is an id that each quorum
      // gets when it is first formed. Comparing cluster ids is not enough, because former voters
      // may have been wiped, and have formed a new cluster with the same cluster id.
      if (history !== '' && ![history, ''].includes(this.#members.history)) return [];
      this.hear(relocations);
      return voters.filter(({ id }) => id >= 0).slice(0, OTHERS_MAX);
    } catch (error) {
      troubles.push(`${address}: ${errorMessageOf(error)}`);
      return [];
    } finally {
      channel.close();
    }
  }

  /**
   * Returns the voter with its address from `controller.quorum.voters`, if it is listed there. That
   * setting wins, because the stored addresses are useless if all voters have moved. But an address
   * that the voter has left gives way to its new one.
   */
  #located({ id, address }: Voter, relocations: readonly Relocation[]): Voter {
    const configured = this.#config['controller.quorum.voters'].find((one) => one.id === id);
    return { id, address: relocated(relocations, id, configured?.address ?? address) };
  }

  #lines(): string[] {
    return [
      ...this.voters().map(({ id, address }) => `voter ${id} ${address}`),
      ...this.#others.map(({ id, address }) => `other ${id} ${address}`),
      ...this.#members.relocations.map(
        ({ id, count, address, former }) =>
          `relocation ${id} ${count} ${address} from ${former.join(' ')}`,
      ),
    ];
  }
}

/** Removes duplicates from a list of nodes, keeping the first entry for each id. */
const distinct = (nodes: readonly Voter[]): Voter[] =>
  nodes.filter(({ id }, at) => nodes.findIndex((other) => other.id === id) === at);
