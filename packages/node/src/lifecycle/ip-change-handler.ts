/**
 * Keeps work away from a node that has restarted with a new IP address, until DNS has caught up.
 * DNS may give the old address for half a minute, and nothing answers at that one.
 *
 * The node simply registers later. So it stays fenced: no election picks it, clients do not call
 * it, and it is not ready, which holds up a rolling restart. It waits until every other node has
 * called it back by name, and for `dns.cache.ms`, because clients cannot be asked.
 *
 * The wait must not prolong an outage:
 * - If no other broker serves, the node does not wait.
 * - If a partition cannot take writes without it, it registers at once. It is still not ready, and
 *   its heartbeats ask the controller not to hand any leadership back.
 * - A node that cannot call back delays it by a minute at most.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { hasHostName, kubernetesDomainOf } from '@relevo/base/host-port';
import { brokerId, type BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { isBrokerNeededForWrites } from '@relevo/controller/balancer/can-stop';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurably,
} from '@relevo/log/files/checkpoint-file';
import type { RaftDriver } from '@relevo/quorum/raft-driver';
import type { NodeConfig } from '../config/node-config.ts';
import type { ControllerAdminClient } from './admin-client.ts';
import type { InboundReachabilityProbe } from './inbound-reachability-probe.ts';

/** The file in the data directory that stores the host's IP addresses, to detect a change at the next start. */
const FILE = 'addresses';
/** How long DNS answers are cached in a typical Kubernetes cluster (the TTL of CoreDNS). */
const KUBERNETES_DNS_CACHE_MS = 30_000;
const CALL_BACK_LIMIT_MS = 60_000;
const POLL_MS = 200;
const CONTROLLER_DEADLINE_MS = 2000;

export interface IpChangeHandlerDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'disk' | 'logger'
> {
  readonly ipAddresses?: readonly string[] | undefined;
  readonly directory: { readonly root: string; readonly incarnations: readonly string[] };
  readonly image: () => ClusterImage;
  readonly topicDefaults: TopicSettings;
  readonly reachability: InboundReachabilityProbe;
  readonly controller: Pick<ControllerAdminClient, 'committedIndex'>;
  readonly quorum: RaftDriver | undefined;
}

export class IpChangeHandler {
  readonly #deps: IpChangeHandlerDeps;
  readonly #id: BrokerId;
  /** The host:port at which other nodes reach this one. */
  readonly #address: string;
  readonly #path: string;
  /** The time by which DNS caches will have dropped this node's old IP address. */
  readonly #expiredMs: number;
  #isPending = false;
  /** The controller's committed metadata index, which this node must catch up to. Infinity until it is known. */
  #currentIndex = Infinity;
  /** The nodes that cannot reach this one. Undefined until they have been asked. */
  #missing: readonly number[] | undefined;
  #register: (() => void) | undefined;
  #saving: Promise<void> | undefined;

  constructor(config: NodeConfig, deps: IpChangeHandlerDeps) {
    this.#deps = deps;
    this.#id = brokerId(config['node.id']);
    const name = config['inter.broker.listener.name'];
    this.#address = config['advertised.grpc'].find((own) => own.listener === name)?.address ?? '';
    this.#path = `${deps.directory.root}/${FILE}`;
    const usualMs = kubernetesDomainOf(this.#address) === undefined ? 0 : KUBERNETES_DNS_CACHE_MS;
    this.#expiredMs = deps.clock.monotonicMs() + (config['dns.cache.ms'] ?? usualMs);
  }

  /** A message that says why the node is not ready after a change of its IP address; undefined if it is ready. */
  get pending(): string | undefined {
    if (!this.#isPending) return undefined;
    const leftSeconds = Math.ceil((this.#expiredMs - this.#deps.clock.monotonicMs()) / 1000);
    const who = this.#missing?.length ? `node ${this.#missing.join(', ')}` : 'the other nodes';
    return leftSeconds > 0
      ? `this node has a new IP address, and DNS may give the old one for ${leftSeconds} s more (dns.cache.ms)`
      : `this node has a new IP address, and waits until ${who} can reach it at ${this.#address}`;
  }

  /** Calls `register` to register this broker: at once, or after DNS has caught up if its IP address has changed. */
  start(register: () => void): void {
    const { ipAddresses, directory, disk } = this.#deps;
    if (ipAddresses === undefined || !hasHostName(this.#address)) return register();
    this.#register = register;
    const bytes = readFileIfReadable(disk, this.#path);
    const before = bytes && decodeCheckpoint(bytes);
    // If the node has run before but stored no IP addresses (an older version), assume that they
    // changed.
    this.#isPending =
      before?.some((ip) => !ipAddresses.includes(ip)) ?? directory.incarnations.length > 1;
    if (this.#isPending) void this.#wait();
    else this.#finish();
  }

  async stop(): Promise<void> {
    this.#isPending = false;
    await this.#saving;
  }

  async #wait(): Promise<void> {
    const { reachability, timers, logger, image, topicDefaults } = this.#deps;
    if (await reachability.isAnyServing()) {
      logger.info('this node may have a new IP address: it leads nothing until all can reach it');
      void this.#askForCallBacks();
      let checked: ClusterImage | undefined;
      while (this.#isPending && !this.#isOver()) {
        if (this.#register && image() !== checked && image().index >= this.#currentIndex) {
          checked = image();
          if (isBrokerNeededForWrites(checked, this.#id, topicDefaults)) this.#registerNow();
        }
        await sleep(timers, POLL_MS);
      }
    }
    if (!this.#isPending) return;
    if (this.#isOverdue()) {
      logger.warn('going on, although some nodes cannot reach this one', {
        nodes: this.#missing,
        do: `check that ${this.#address} leads to this node from everywhere`,
      });
    }
    this.#finish();
  }

  #isOver(): boolean {
    if (this.#isOverdue()) return true;
    const { index, brokers } = this.#deps.image();
    if (index < this.#currentIndex) return false;
    // If the node's host name has changed too, no DNS cache can have a stale entry for it. So
    // register at once, which is also how the other nodes learn the new name.
    const registered = brokers.get(this.#id)?.peerAddress;
    const isOnlyController = registered === undefined && this.#deps.quorum !== undefined;
    if (registered !== this.#address && !isOnlyController) return true;
    if ([...brokers.values()].every(({ id, fenced }) => fenced || id === this.#id)) return true;
    return this.#missing?.length === 0 && this.#deps.clock.monotonicMs() >= this.#expiredMs;
  }

  #isOverdue(): boolean {
    return this.#deps.clock.monotonicMs() >= this.#expiredMs + CALL_BACK_LIMIT_MS;
  }

  async #askForCallBacks(): Promise<void> {
    const { reachability, controller, quorum, timers, image, logger } = this.#deps;
    while (this.#isPending && this.#missing?.length !== 0) {
      try {
        if (this.#currentIndex === Infinity)
          this.#currentIndex = await controller.committedIndex(CONTROLLER_DEADLINE_MS);
        // Ask the other nodes whether they can reach this node's new IP address. First wait for
        // up-to-date metadata, so that the list of nodes is complete.
        if (image().index >= this.#currentIndex)
          this.#missing = await reachability.nodesUnableToConnect();
        // Give up Raft leadership if some brokers cannot reach this node. As the active controller,
        // it would miss their heartbeats and fence them.
        if (this.#missing?.length && quorum?.status().isLeader) await quorum.transferLeadership();
      } catch (error) {
        logger.debug('could not check who can reach this node', { error: errorMessageOf(error) });
      }
      await sleep(timers, POLL_MS);
    }
  }

  #registerNow(): void {
    this.#register?.();
    this.#register = undefined;
  }

  #finish(): void {
    const { disk, logger, ipAddresses = [] } = this.#deps;
    this.#isPending = false;
    this.#registerNow();
    this.#saving = replaceFileDurably(disk, this.#path, encodeCheckpoint(ipAddresses)).catch(
      (error: unknown) => {
        const facts = { path: this.#path, error: errorMessageOf(error) };
        logger.warn('could not save the IP addresses of this node', facts);
      },
    );
  }
}
