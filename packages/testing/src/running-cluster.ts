import { assert } from '@relevo/base/assert';
import type { TestBroker } from './broker.ts';
import { testBrokerAddress } from './broker-configs.ts';
import { NO_TEST_CLUSTER_CREDENTIALS, writeTestSecurityFiles } from './cluster-security.ts';
import type { TestClusterCredentials } from './cluster-security.ts';
import type { TestClusterDataDirectory } from './data-directory.ts';
import { findFreePorts } from './free-ports.ts';
import { TEST_CLUSTER_BROKERS_MAX, isIntegerInRange, invalidOptionError } from './options.ts';
import type { TestCluster } from './test-cluster.ts';

/**
 * How long `partitionLeader` waits for a leader. It is below the 5 s test timeout of vitest and
 * jest, so that the test fails with our more helpful message.
 */
const LEADER_WAIT_MS = 4000;
const TOPIC_WAIT_MS = 500;
const POLL_MS = 3;
const PARTITION_MAX = 2 ** 31 - 1;

/** Creates the brokers that the data directory lists, starting at index `from`. */
export type TestBrokerFactory = (
  data: TestClusterDataDirectory,
  from: number,
  onRemoved: (id: number) => void,
) => readonly TestBroker[];

export class RunningTestCluster implements TestCluster {
  /** All brokers in the order of their ids, including decommissioned ones. */
  readonly #brokers: TestBroker[] = [];
  readonly #createBrokers: TestBrokerFactory;
  readonly #hasMqtt: boolean;
  #data: TestClusterDataDirectory;
  #security: TestClusterCredentials = NO_TEST_CLUSTER_CREDENTIALS;
  #stopping: Promise<void> | undefined;

  constructor(data: TestClusterDataDirectory, make: TestBrokerFactory, hasMqtt: boolean) {
    this.#hasMqtt = hasMqtt;
    this.#data = data;
    this.#createBrokers = make;
  }

  get bootstrap(): readonly string[] {
    return this.#data.ports.map(testBrokerAddress);
  }

  get kafkaBootstrap(): readonly string[] {
    return this.#data.kafkaPorts.map(testBrokerAddress);
  }

  get httpUrl(): string {
    const broker = this.#brokers.find(({ running }) => running) ?? this.#brokers[0];
    assert(broker !== undefined, 'a started cluster has a broker');
    return broker.httpUrl;
  }

  get httpUrls(): readonly string[] {
    return this.#brokers.map(({ httpUrl }) => httpUrl);
  }

  get mqttUrls(): readonly string[] {
    const scheme = this.caFile === undefined ? 'mqtt' : 'mqtts';
    return this.#hasMqtt
      ? this.#data.mqttPorts.map((port) => `${scheme}://${testBrokerAddress(port)}`)
      : [];
  }

  get zones(): TestCluster['zones'] {
    const zones: Record<string, number[]> = {};
    for (const { id, zone } of this.#brokers) {
      if (zone !== '' && !this.#isRemoved(id)) (zones[zone] ??= []).push(id);
    }
    return zones;
  }

  get credentials(): TestCluster['credentials'] {
    return this.#security.credentials;
  }

  get caFile(): string | undefined {
    return this.#security.caFile;
  }

  /** Creates certificates and secrets. Called before the first `start`. */
  async secure(): Promise<void> {
    this.#security = await writeTestSecurityFiles(this.#data.path);
  }

  /** Starts the brokers that have ports but do not exist yet. Resolves when they serve clients. */
  async start(): Promise<void> {
    const made = this.#createBrokers(this.#data, this.#brokers.length, (id) =>
      this.#noteRemoved(id),
    );
    this.#brokers.push(...made);
    const brokers = made.filter(({ id }) => !this.#isRemoved(id));
    // A broker that was decommissioned while it was down finds out now. That is no failure.
    const unlessRemoved = (id: number) => (error: unknown) => {
      if (!this.#isRemoved(id)) throw error;
    };
    await Promise.all(brokers.map((one) => one.listen().catch(unlessRemoved(one.id))));
    await Promise.all(
      brokers.map((one) => one.ready(this.#hasQuorum).catch(unlessRemoved(one.id))),
    );
  }

  async addBroker(): Promise<number> {
    // Exclude the cluster's own ports, because those of a stopped broker look free.
    const free = await findFreePorts(4, [
      ...this.#data.ports,
      ...this.#data.kafkaPorts,
      ...this.#data.httpPorts,
      ...this.#data.mqttPorts,
    ]);
    this.#checkRunning();
    const { ports, kafkaPorts, httpPorts, mqttPorts } = this.#data;
    if (ports.length === TEST_CLUSTER_BROKERS_MAX) {
      throw new RangeError(
        `a cluster has at most ${TEST_CLUSTER_BROKERS_MAX} brokers, including decommissioned ones`,
      );
    }
    this.#data = this.#data.with({
      ports: [...ports, ...free.slice(0, 1)],
      kafkaPorts: [...kafkaPorts, ...free.slice(1, 2)],
      httpPorts: [...httpPorts, ...free.slice(2, 3)],
      mqttPorts: [...mqttPorts, ...free.slice(3)],
    });
    await this.start();
    return ports.length + 1;
  }

  async kill(id: number): Promise<void> {
    const broker = this.#broker(id);
    if (!broker.running) {
      throw new Error(
        `broker ${id} cannot be killed: ${broker.notReadyReason}; restart(${id}) starts it again`,
      );
    }
    await broker.kill();
  }

  async restart(id: number): Promise<void> {
    const broker = this.#broker(id);
    await broker.shutDown();
    await broker.listen();
    await broker.ready(this.#hasQuorum);
  }

  async stopZone(zone: string): Promise<void> {
    await Promise.all(this.#brokersIn(zone).map((broker) => broker.kill()));
  }

  async startZone(zone: string): Promise<void> {
    const brokers = this.#brokersIn(zone);
    await Promise.all(brokers.filter(({ running }) => !running).map((broker) => broker.listen()));
    await Promise.all(brokers.map((broker) => broker.ready(this.#hasQuorum)));
  }

  async partitionLeader(topic: string, partition: number): Promise<number> {
    if (typeof topic !== 'string' || topic === '')
      throw invalidOptionError('topic', 'the name of one', topic);
    if (!isIntegerInRange(partition, 0, PARTITION_MAX)) {
      throw invalidOptionError('partition', 'a whole number from 0', partition);
    }
    const beganMs = performance.now();
    for (;;) {
      this.#checkRunning();
      const found = this.#leaderOf(topic, partition);
      if (typeof found === 'number') return found;
      const waitedMs = performance.now() - beganMs;
      if (waitedMs > (found.isMissing ? TOPIC_WAIT_MS : LEADER_WAIT_MS)) throw new Error(found.why);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #stop(): Promise<void> {
    try {
      await Promise.all(this.#brokers.map((broker) => broker.retire()));
    } finally {
      await this.#data.release();
    }
  }

  /** Whether most controllers run. Otherwise no broker can become ready, however long it waits. */
  readonly #hasQuorum = (): boolean => {
    const running = this.#brokers.filter((broker) => broker.running);
    return running.some(({ voters = [] }) => {
      return running.filter(({ id }) => voters.includes(id)).length > voters.length / 2;
    });
  };

  #isRemoved(id: number): boolean {
    return this.#data.removed.includes(id);
  }

  #noteRemoved(id: number): void {
    this.#data = this.#data.with({ removed: [...this.#data.removed, id] });
  }

  #broker(id: number): TestBroker {
    this.#checkRunning();
    if (typeof id !== 'number') {
      throw invalidOptionError(
        'id',
        `the number of a broker, from 1 to ${this.#brokers.length}`,
        id,
      );
    }
    if (this.#isRemoved(id)) {
      throw new Error(`broker ${id} was decommissioned: addBroker() starts a new one`);
    }
    const broker = this.#brokers.find((one) => one.id === id);
    if (broker !== undefined) return broker;
    throw new RangeError(`there is no broker ${id}: the ids are 1 to ${this.#brokers.length}`);
  }

  #brokersIn(zone: string): TestBroker[] {
    const names = Object.keys(this.zones);
    if (names.length === 0) throw new Error('there are no zones: use startCluster({ zones: 3 })');
    if (!names.includes(zone)) throw invalidOptionError('zone', `one of ${names.join(', ')}`, zone);
    return (this.zones[zone] ?? []).map((id) => this.#broker(id));
  }

  #checkRunning(): void {
    if (this.#stopping === undefined) return;
    throw new Error('the cluster was stopped: start a new one with startCluster');
  }

  #leaderOf(topic: string, partition: number): number | { isMissing: boolean; why: string } {
    const images = this.#brokers.flatMap((broker) => broker.image ?? []);
    const newest = images.toSorted((a, b) => b.index - a.index)[0];
    if (newest === undefined) {
      return { isMissing: false, why: `no broker runs:${this.#describeProblems(this.#brokers)}` };
    }
    const partitions = newest.topicsByName.get(topic)?.partitions;
    const found = partitions?.[partition];
    if (partitions === undefined) {
      const why = `topic "${topic}" does not exist: create it first, with admin.createTopic`;
      return { isMissing: true, why };
    }
    if (found === undefined) {
      const last = partitions.length - 1;
      const why = `topic "${topic}" has no partition ${partition}, only 0${last === 0 ? '' : ` to ${last}`}`;
      return { isMissing: true, why };
    }
    const replicas = this.#brokers.filter((broker) =>
      found.replicas.some((id) => id === broker.id),
    );
    const leader = replicas.find((broker) => broker.id === found.leader);
    if (leader?.running === true) return leader.id;
    const why = `${topic}-${partition} has had no leader for ${LEADER_WAIT_MS} ms`;
    return { isMissing: false, why: `${why}:${this.#describeProblems(replicas)}` };
  }

  /** What is wrong with these brokers, one per line, and what to do. */
  #describeProblems(brokers: readonly TestBroker[]): string {
    const lines = brokers
      .filter((broker) => broker.notReadyReason !== undefined)
      .map((broker) => `\n  - broker ${broker.id}: ${broker.notReadyReason}`);
    const down = brokers.find((broker) => !broker.running);
    const advice =
      down === undefined
        ? "See the log of the brokers (logLevel: 'info')"
        : `Start it with restart(${down.id})`;
    return `${lines.join('')}\n${advice}`;
  }
}
