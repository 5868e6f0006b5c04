/**
 * Keeps the client's view of the cluster up to date.
 *
 * The client watches one broker at a time. That broker sends every metadata change and at least one message
 * per 500 ms. If nothing arrives for a second, or the stream breaks, the client switches to another broker.
 * New leaders from errors, and answers to GetMetadata, are merged into the same view.
 *
 *   picking --subscribe--> watching --end | silence--> picking (next broker; backoff after a full round)
 *
 * A broker that has not answered yet keeps its stream while the next ones are tried, and the first answer
 * wins. So a broker that hangs costs a second, and a slow link still has all of `connectTimeoutMs`.
 *
 * The watched broker may be cut off from the controllers. So after errors the client calls `refresh`, which
 * asks another broker. It also switches if `StaleMetadataWatchCheck` finds that others have newer metadata.
 */
import { errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import { clusterQualifiedNodeId } from '@relevo/base/ids';
import { closestSpelling } from '@relevo/base/closest-spelling';
import type { TimerHandle } from '@relevo/base/ports';
import { CLIENT_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { MetadataService, getNodeRequest } from '@relevo/rpc/gen/client/metadata';
import type { MetadataUpdate, TopicMetadata } from '@relevo/rpc/gen/client/metadata';
import type { TopicLeaders } from '@relevo/rpc/gen/client/queues';
import type { CurrentLeader } from '@relevo/rpc/gen/common/errors';
import { AnyAvailableBrokerCaller } from './any-available-broker-caller.ts';
import type { ClientPorts } from './client-ports.ts';
import { ClusterView, NO_CLUSTER_VIEW_CHANGE } from './cluster-view.ts';
import type { KnownBroker, PartitionView, TopicView, ClusterViewChange } from './cluster-view.ts';
import { ConnectionStatusTracker } from './connection-status.ts';
import type { BrokerConnectionPool } from './broker-connection-pool.ts';
import {
  RelevoError,
  abortedError,
  brokerError,
  toRelevoError,
  closedError,
  isAuthenticationFailure,
} from './errors.ts';
import { MetadataWatch } from './metadata-watch.ts';
import { ClusterDataRollbackDetector } from './rollback-check.ts';
import { withTimeoutAndSignal, onAbort, sleepUnlessAborted } from './waiting.ts';
import { StaleMetadataWatchCheck } from './stale-watch-check.ts';
import type { MissingControllerObservation } from './stale-watch-check.ts';

/** The minimum time between two metadata refreshes. After a slow refresh, the client waits longer. */
const REFRESH_INTERVAL_MS = 100;
const REFRESH_PART = 4;
const REFRESH_TIMEOUT_MS = 2_000;
/** How long to retry before a topic counts as unknown: brokers learn about it at different times. */
const UNKNOWN_TOPIC_MS = 1_500;
const UNKNOWN_TOPIC_RETRY_MS = 50;
const PROBE_TIMEOUT_MS = 3_000;
/** How long to wait for an active controller. An election takes less than a second or two. */
export const CONTROLLER_WAIT_MS = 5_000;
const CONTROLLER_RETRY_MS = 100;
/** The timeout for asking a broker for the list of controllers, which only goes into an error message. */
const VOTERS_TIMEOUT_MS = 500;

export type ClusterViewListener = (change: ClusterViewChange) => void;

export interface WaitForTopicOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

export interface FirstClusterContactOptions {
  readonly timeoutMs: number;
  /** Whether to keep trying while every address refuses the connection. */
  readonly waitForBrokers: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** Throws if the metadata response has TOPIC_AUTHORIZATION_FAILED for the topic. */
export function checkTopicAuthorized(told: TopicMetadata | undefined): void {
  if (told === undefined || errorCodeFromWireNumber(told.error) !== 'TOPIC_AUTHORIZATION_FAILED')
    return;
  throw brokerError(`looking up topic "${told.name}"`, told.error, '');
}

export class ClientMetadataManager {
  readonly contact: ConnectionStatusTracker;
  readonly view: ClusterView = new ClusterView();
  readonly anyBroker: AnyAvailableBrokerCaller;
  readonly #rollbackCheck: ClusterDataRollbackDetector;
  readonly #watchCheck: StaleMetadataWatchCheck;
  /** The fatal error that has stopped the client, if any. */
  #failure: RelevoError | undefined;
  readonly #failureListeners = new Set<(error: RelevoError) => void>();
  readonly #ports: ClientPorts;
  readonly #connections: BrokerConnectionPool;
  readonly #bootstrap: readonly string[];
  readonly #listeners = new Set<ClusterViewListener>();
  /** For each broker address, why the last metadata stream to it ended. */
  readonly #failures = new Map<string, string>();
  /** The unexpected cluster id that each address has answered with. Cleared when our own cluster answers. */
  readonly #foreignClusterIds = new Map<string, string>();
  readonly #ready: PromiseWithResolvers<void> = Promise.withResolvers();
  #isReady = false;
  /** Whether to fail when every address refuses the first connection. */
  #mustFailFast = false;
  #waitsForBrokers = false;
  /** The error message for each bootstrap address that turned out to be a Kafka or HTTP port instead of gRPC. */
  readonly #wrongPorts = new Map<string, string>();
  readonly #portsInCheck = new Set<string>();
  /** The error from each bootstrap address during the initial `connect`. Timeouts are not recorded. */
  readonly #firstErrors = new Map<string, string>();
  #watch: MetadataWatch | undefined;
  /** Metadata streams, by address, that have not answered yet. They stay open while other brokers are tried. */
  readonly #unansweredWatches = new Map<string, MetadataWatch>();
  #retryTimer: TimerHandle | undefined;
  #failedInARow = 0;
  /** The sequence number of the last attempt at each address, to find the least recently tried one. */
  readonly #lastAttempts = new Map<string, number>();
  #tries = 0;
  #nextRefreshMs = -Infinity;
  #refreshing = false;
  #closed = false;

  constructor(ports: ClientPorts, connections: BrokerConnectionPool, bootstrap: readonly string[]) {
    this.#ports = ports;
    this.#connections = connections;
    connections.nodeAt = (address) => this.#nodeAt(address);
    this.#bootstrap = bootstrap;
    this.anyBroker = new AnyAvailableBrokerCaller(ports, connections, () => this.#candidates());
    const { view, anyBroker } = this;
    this.#rollbackCheck = new ClusterDataRollbackDetector({
      ports,
      view,
      anyBroker,
      onRollback: (error) => this.#fail(error),
    });
    this.#watchCheck = new StaleMetadataWatchCheck({
      ports,
      view,
      anyBroker,
      watch: () => this.#watch,
    });
    this.#ready.promise.catch(() => undefined);
    this.contact = new ConnectionStatusTracker({
      ports,
      connections,
      reason: () => this.#reasons(),
    });
  }

  /** Starts watching; resolves when the first full metadata has arrived. */
  start({ timeoutMs, waitForBrokers, signal }: FirstClusterContactOptions): Promise<void> {
    this.#mustFailFast = !waitForBrokers;
    this.#waitsForBrokers = waitForBrokers;
    this.#watchNext();
    const { timers } = this.#ports;
    const onTimeout = (): RelevoError => this.#unreachableError(timeoutMs);
    return withTimeoutAndSignal(this.#ready, { timers, timeoutMs, onTimeout, signal });
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.contact.close(this.#failure?.message);
    this.anyBroker.close(this.#failure);
    this.#watchCheck.close();
    this.#retryTimer?.cancel();
    this.#watch?.cancel();
    for (const watch of this.#unansweredWatches.values()) watch.cancel();
    this.#listeners.clear();
  }

  /** Throws if the client was closed, or was stopped by a fatal error. */
  checkOpen(): void {
    if (this.#closed) throw this.#failure ?? closedError('the client');
  }

  /** Throws the fatal error that has stopped the client, if there is one. */
  checkNotFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Calls `listener` if a fatal error stops the client. Returns a function that removes the listener. */
  onFailure(listener: (error: RelevoError) => void): () => void {
    this.#failureListeners.add(listener);
    return () => this.#failureListeners.delete(listener);
  }

  /** Stops the client. Connections close before listeners are told, so that no consumer commits a stale position. */
  #fail(error: RelevoError): void {
    if (this.#closed) return;
    this.#failure = error;
    this.#ports.logger.error(error.message);
    this.close();
    this.#connections.close();
    for (const listener of [...this.#failureListeners]) listener(error);
  }

  /** Calls `listener` after each change; returns a function that stops this. */
  onChange(listener: ClusterViewListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The address of the partition's leader; undefined if there is none or it is unknown. */
  leaderAddress(partition: PartitionView): string | undefined {
    return partition.leader < 0 ? undefined : this.view.addressOf(partition.leader);
  }

  /** Updates a partition's leader from the hint in a broker's error response. Returns whether anything changed. */
  applyHint(topicId: string, partition: number, hint: CurrentLeader | undefined): boolean {
    if (hint === undefined) return false;
    const change = this.view.applyHint(topicId, partition, hint);
    this.#publishHinted(change);
    return change.partitions.length > 0;
  }

  /** Updates the leaders of many partitions at once, as `applyHint` does. */
  applyLeaders(topics: readonly TopicLeaders[]): void {
    const partitions = topics.flatMap(({ topicId, partitions: leaders }) =>
      leaders.flatMap(({ partition, ...leader }) => {
        if (this.view.partition(topicId, partition) === undefined) this.#watchCheck.scheduleCheck();
        return this.view.applyHint(topicId, partition, { ...leader, address: '' }).partitions;
      }),
    );
    this.#publishHinted({ ...NO_CLUSTER_VIEW_CHANGE, partitions });
  }

  /** Set while the watched broker names no controller. */
  get doubt(): MissingControllerObservation | undefined {
    return this.#watchCheck.doubt;
  }

  /** Asks another broker for metadata. Calls in quick succession are combined. */
  refresh(): void {
    const now = this.#ports.clock.monotonicMs();
    if (this.#closed || this.#refreshing || now < this.#nextRefreshMs) return;
    this.#refreshing = true;
    const avoid = this.#watch?.address;
    const timeoutMs = this.#connections.allowing(REFRESH_TIMEOUT_MS);
    const options = { what: 'refreshing the metadata', timeoutMs, avoid };
    this.anyBroker
      .call(MetadataService.getMetadata, { topics: [] }, options)
      .then((metadata) => {
        if (this.#closed) return;
        this.#watchCheck.compare(metadata);
        this.#publish(this.view.applyMetadata(metadata, true));
      })
      .catch((error: unknown) => {
        this.#rollbackCheck.onError(error);
        this.#ports.logger.debug('metadata refresh failed', { error: errorMessageOf(error) });
      })
      .finally(() => {
        this.#refreshing = false;
        const tookMs = this.#ports.clock.monotonicMs() - now;
        this.#nextRefreshMs = now + Math.max(REFRESH_INTERVAL_MS, REFRESH_PART * tookMs);
      });
  }

  /** Waits until the topic is known. Rejects with UNKNOWN_TOPIC_OR_PARTITION if brokers keep saying it is missing. */
  async waitForTopic(name: string, options: WaitForTopicOptions): Promise<TopicView> {
    this.checkNotFailed();
    const known = this.view.topic(name);
    if (known !== undefined) return known;
    const { clock, timers } = this.#ports;
    const startMs = clock.monotonicMs();
    const giveUpMs = startMs + Math.min(options.timeoutMs, UNKNOWN_TOPIC_MS);
    for (;;) {
      const left = startMs + options.timeoutMs - clock.monotonicMs();
      const metadata = await this.anyBroker.call(
        MetadataService.getMetadata,
        { topics: [name] },
        {
          what: `looking up topic "${name}"`,
          timeoutMs: Math.max(1, left),
          signal: options.signal,
        },
      );
      if (this.#closed) throw closedError('the client');
      this.#publish(this.view.applyMetadata(metadata, false));
      const found = this.view.topic(name);
      if (found !== undefined) return found;
      // A broker that cannot reach the controller answers LEADER_NOT_AVAILABLE. The topic may exist
      // in that case, so keep asking.
      const told = metadata.topics.find((topic) => topic.name === name);
      checkTopicAuthorized(told);
      const isSure =
        told === undefined || errorCodeFromWireNumber(told.error) !== 'LEADER_NOT_AVAILABLE';
      const nowMs = clock.monotonicMs();
      if (isSure && nowMs >= giveUpMs) throw this.unknownTopic(name);
      if (nowMs >= startMs + options.timeoutMs) {
        const message = `could not find out within ${options.timeoutMs} ms whether topic "${name}" exists`;
        throw new RelevoError('TIMED_OUT', message);
      }
      await sleepUnlessAborted(timers, UNKNOWN_TOPIC_RETRY_MS, options.signal);
    }
  }

  /** Whether the latest metadata names an active controller. */
  get hasController(): boolean {
    return this.view.controllerId >= 0;
  }

  /** Waits up to 5 s for the cluster to have an active controller. Rejects with TIMED_OUT if it has none by then. */
  async untilController(what: string, { timeoutMs, signal }: WaitForTopicOptions): Promise<void> {
    const { clock, timers } = this.#ports;
    const endMs = clock.monotonicMs() + Math.min(timeoutMs, CONTROLLER_WAIT_MS);
    while (!this.hasController) {
      if (this.#closed) throw closedError('the client');
      const left = endMs - clock.monotonicMs();
      if (left <= 0) throw await this.noControllerError(what);
      this.refresh();
      await sleepUnlessAborted(timers, Math.min(left, CONTROLLER_RETRY_MS), signal);
    }
  }

  /** The error for a call that failed because there is no active controller. */
  async noControllerError(what: string, outcomeUnknown = false): Promise<RelevoError> {
    const options = {
      what,
      timeoutMs: this.#connections.allowing(VOTERS_TIMEOUT_MS),
      attemptMs: VOTERS_TIMEOUT_MS,
    };
    const voters = await this.anyBroker
      .call(MetadataService.getNode, getNodeRequest(), options)
      .then((node) => ` (${node.voters.join(', ')})`)
      .catch(() => '');
    const message =
      `${what}: the cluster has no active controller; start a majority of the controllers${voters}` +
      (outcomeUnknown ? '; the operation may have taken effect' : '');
    return new RelevoError('TIMED_OUT', message, { outcomeUnknown });
  }

  /** Resolves at the next metadata change, or after `ms`. Rejects with ABORTED if the signal is aborted. */
  async nextChange(ms: number, signal?: AbortSignal): Promise<void> {
    const { timers } = this.#ports;
    const change = Promise.withResolvers<void>();
    const timer = timers.after(ms, () => change.resolve());
    const stop = this.onChange(() => change.resolve());
    const abort = (): void => change.reject(abortedError('the wait', { cause: signal?.reason }));
    if (signal?.aborted === true) abort();
    const stopListening = onAbort(signal, abort);
    try {
      await change.promise;
    } finally {
      timer.cancel();
      stop();
      stopListening();
    }
  }

  unknownTopic(name: string): RelevoError {
    const near = closestSpelling(
      name,
      this.view.topics().map((topic) => topic.name),
    );
    return new RelevoError(
      'UNKNOWN_TOPIC_OR_PARTITION',
      `topic "${name}" does not exist${near === undefined ? '' : ` (did you mean "${near}"?)`}; if it was deleted ` +
        `by mistake, see "relevo topic list --deleted"; otherwise create it first, for example with: relevo topic create ${name}`,
    );
  }

  #nodeAt(address: string): string | undefined {
    const [broker, another] = this.view.brokers().filter((one) => one.address === address);
    // Expect no particular broker if several share this address, as they do behind a proxy.
    if (another !== undefined || (broker === undefined && !this.#foreignClusterIds.has(address)))
      return undefined;
    return clusterQualifiedNodeId(this.view.clusterId, broker?.id);
  }

  /** Unfenced brokers first, then the bootstrap addresses. */
  #candidates(): readonly string[] {
    const addresses = new Set<string>();
    for (const broker of this.view.brokers()) if (!broker.fenced) addresses.add(broker.address);
    for (const address of this.#bootstrap) addresses.add(address);
    return [...addresses];
  }

  /** Picks the least recently tried broker address, or a random one among those never tried. */
  #nextAddress(): string {
    const candidates = this.#candidates();
    const triedAt = (address: string): number => this.#lastAttempts.get(address) ?? 0;
    const oldest = Math.min(...candidates.map(triedAt));
    const choice = candidates.filter((address) => triedAt(address) === oldest);
    const address = choice[Math.floor(this.#ports.random.float() * choice.length)];
    if (address === undefined) throw new RelevoError('NO_BROKER', 'no broker address is known');
    this.#lastAttempts.set(address, ++this.#tries);
    return address;
  }

  #watchNext(): void {
    if (this.#closed) return;
    const address = this.#nextAddress();
    this.#watch = this.#unansweredWatches.get(address) ?? this.#open(address);
    this.#unansweredWatches.delete(address);
    this.#watch.expectMessage();
  }

  #open(address: string): MetadataWatch {
    const watch: MetadataWatch = new MetadataWatch(this.#ports, this.#connections, address, {
      onUpdate: (update) => {
        if (this.#unansweredWatches.size > 0) this.#cancelOtherWatches(watch);
        this.#onUpdate(address, update);
      },
      onLate: (reason) => {
        this.#unansweredWatches.set(address, watch);
        // Prefer this address's previous error, if any: it is more specific than a timeout.
        this.#onWatchEnd(address, this.#failures.get(address) ?? reason);
      },
      onEnd: (reason, error) => {
        this.#rollbackCheck.onError(error);
        // A broker that has lost its controller sends its watchers away, which is still an answer.
        if (watch.version > 0 && error?.code === 'LEADER_NOT_AVAILABLE')
          this.contact.heard(address);
        if (this.#unansweredWatches.delete(address)) this.#failures.set(address, reason);
        else if (watch === this.#watch) this.#onWatchEnd(address, reason);
        if (this.#isReady || error === undefined || error.status === 'CANCELLED') return;
        if (isAuthenticationFailure(error))
          this.#ready.reject(toRelevoError(`logging in at ${address}`, error));
        this.#firstErrors.set(address, reason);
        if (error.status === 'UNAVAILABLE' && !NOT_CONNECTED.test(reason)) this.#checkPort(address);
        const isAll = this.#firstErrors.size === this.#candidates().length;
        if (isAll && this.#mustFailFast) this.#failIfRefused();
      },
    });
    return watch;
  }

  /** Keeps this metadata stream, the first to get a response, and cancels those to other brokers. */
  #cancelOtherWatches(watch: MetadataWatch): void {
    const all = [this.#watch, ...this.#unansweredWatches.values()];
    this.#unansweredWatches.clear();
    this.#watch = watch;
    this.#retryTimer?.cancel();
    for (const other of all) if (other !== watch) other?.cancel();
  }

  #onUpdate(address: string, update: MetadataUpdate): void {
    const known = this.view.clusterId;
    if (known !== '' && update.clusterId !== '' && update.clusterId !== known) {
      this.#foreignClusterIds.set(address, update.clusterId);
      if (!update.full || !this.#isReplacedBy(update.clusterId)) {
        const reason = `it belongs to another cluster (${update.clusterId}, not ${known})`;
        this.#ports.logger.error('this broker belongs to another cluster', { address, reason });
        this.#watch?.cancel(reason);
        return;
      }
      const ids = { before: known, now: update.clusterId };
      this.#ports.logger.warn('another cluster has replaced all brokers, continuing with it', ids);
      // Reset the version, or the new cluster's metadata would look older than ours and be ignored.
      this.view.version = 0;
    }
    if (update.clusterId !== '') this.#connections.clusterId = update.clusterId;
    this.#connections.seenStarts.note(update.brokers);
    this.#foreignClusterIds.clear();
    this.#failedInARow = 0;
    this.#failures.clear();
    this.#wrongPorts.clear();
    this.contact.heard(address);
    this.#publish(this.view.apply(update));
    this.#rollbackCheck.onUpdate(update);
    this.#watchCheck.onUpdate(address, update);
    if (!update.full || this.#isReady) return;
    this.#isReady = true;
    this.#ready.resolve();
  }

  /** Whether the cluster was replaced: every unfenced broker's address now answers with this new cluster id. */
  #isReplacedBy(clusterId: string): boolean {
    const brokers = this.view.brokers();
    const isReplaced = ({ address }: KnownBroker): boolean =>
      this.#foreignClusterIds.get(address) === clusterId;
    return brokers.some(isReplaced) && brokers.every((each) => each.fenced || isReplaced(each));
  }

  #onWatchEnd(address: string, reason: string): void {
    if (this.#closed) return;
    this.#failures.set(address, reason);
    this.#failedInARow++;
    this.#ports.logger.debug('metadata watch ended', { address, reason });
    this.contact.startDisconnectTimer();
    const rounds = Math.floor(this.#failedInARow / Math.max(1, this.#candidates().length));
    const waitMs =
      rounds === 0 ? 0 : backoffMs(CLIENT_STREAM_RETRY, rounds - 1, this.#ports.random);
    this.#retryTimer = this.#ports.timers.after(waitMs, () => this.#watchNext());
  }

  /** Publishes a change that the watch should have told. */
  #publishHinted(change: ClusterViewChange): void {
    if (change.partitions.length > 0) this.#watchCheck.scheduleCheck();
    this.#publish(change);
  }

  #publish(change: ClusterViewChange): void {
    const { partitions, inSync, topics, deleted, brokersChanged } = change;
    if (brokersChanged) {
      const addresses = this.view.brokers().map((broker) => broker.address);
      this.#connections.keepOnly(new Set([...addresses, ...this.#bootstrap]));
    }
    const count = partitions.length + inSync.length + topics.length + deleted.length;
    if (count === 0 && !brokersChanged) return;
    for (const listener of [...this.#listeners]) listener(change);
  }

  /** Fails `connect` without waiting for its timeout if all addresses refuse the connection, or all fail TLS. */
  #failIfRefused(): void {
    this.#mustFailFast = false;
    if ([...this.#firstErrors.values()].every((reason) => reason.includes(TLS_REFUSED))) {
      return this.#ready.reject(new RelevoError('NO_BROKER', this.#reasons()));
    }
    const { transport } = this.#ports;
    const probes = this.#bootstrap.map((address) => transport.probe(address, PROBE_TIMEOUT_MS));
    Promise.all(probes)
      .then((results) => {
        if (this.#isReady || results.some((result) => result !== 'refused')) return;
        const where = this.#bootstrap.join(', ');
        const what = `no broker is running at ${where}: the connection was refused`;
        this.#ready.reject(new RelevoError('NO_BROKER', `${what}; ${ADVICE}`));
      })
      .catch((error: unknown) => {
        this.#ports.logger.debug('probing the brokers failed', { error: errorMessageOf(error) });
      });
  }

  /** Checks whether the address is a Kafka or HTTP port. gRPC reports that like a network failure. */
  #checkPort(address: string): void {
    if (this.#portsInCheck.has(address) || this.#wrongPorts.has(address)) return;
    this.#portsInCheck.add(address);
    this.#ports
      .otherProtocolAt?.(address)
      .then((protocol) => {
        this.#portsInCheck.delete(address);
        if (protocol === undefined || this.#isReady || this.#closed) return;
        const why = `${address} is a port for ${protocol} clients: ${WRONG_PORT_ADVICE}`;
        this.#wrongPorts.set(address, why);
        if (this.#waitsForBrokers) this.#ports.logger.warn('bootstrap has a wrong port', { why });
        else if (this.#bootstrap.every((each) => this.#wrongPorts.has(each)))
          this.#ready.reject(new RelevoError('NO_BROKER', this.#reasons()));
      })
      .catch((error: unknown) => {
        this.#ports.logger.debug('checking a port failed', {
          address,
          error: errorMessageOf(error),
        });
      });
  }

  #reasons(): string {
    const addresses = new Set([...this.#failures.keys(), ...this.#bootstrap]);
    const reasons = [...addresses].map((address) => {
      const reason = this.#wrongPorts.get(address) ?? this.#failures.get(address) ?? 'no answer';
      return reason.includes(address) ? reason : `${address}: ${reason}`;
    });
    return reasons.join('; ');
  }

  #unreachableError(timeoutMs: number): RelevoError {
    const message = `no broker answered within ${timeoutMs} ms (${this.#reasons()}); ${ADVICE}, and whether they need TLS`;
    return new RelevoError('NO_BROKER', message);
  }
}

/** This text marks the errors of TLS handshakes that a retry cannot fix. */
const TLS_REFUSED = 'TLS failed';
/** Matches errors in opening a connection. They say nothing about which protocol the port serves. */
const NOT_CONNECTED = new RegExp(`ECONNREFUSED|ENOTFOUND|${TLS_REFUSED}`);

const WRONG_PORT_ADVICE =
  'bootstrap needs the gRPC port of a broker (listener.grpc, by default 9093)';
const ADVICE =
  'check that the cluster is running and that these are the gRPC addresses of its brokers';
