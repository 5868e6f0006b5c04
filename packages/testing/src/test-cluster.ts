/** A running cluster, made by `startCluster`. */
export interface TestCluster {
  /**
   * The addresses of all brokers, also of those that do not run now, ordered by id. For
   * `Relevo.connect({ bootstrap: cluster.bootstrap })`.
   */
  readonly bootstrap: readonly string[];

  /**
   * The Kafka protocol addresses of all brokers, ordered by id. Use them as `brokers` of KafkaJS,
   * or joined with commas as `bootstrap.servers` of other clients.
   */
  readonly kafkaBootstrap: readonly string[];

  /**
   * The console and the HTTP API of the first broker that runs now, such as `http://127.0.0.1:20417`. With the option
   * `secure` it has `https`, and needs a login.
   */
  readonly httpUrl: string;

  /** The HTTP URLs of all brokers, including stopped ones, ordered by id. */
  readonly httpUrls: readonly string[];

  /**
   * Where MQTT clients connect, ordered by id, such as `mqtt://127.0.0.1:20418`; `mqtts` with the option `secure`. The
   * same ports serve WebSocket. Empty without the option `mqtt`.
   */
  readonly mqttUrls: readonly string[];

  /** The ids of the brokers in each zone, such as `{ a: [1, 4], b: [2], c: [3] }`. It is empty without the option `zones`. */
  readonly zones: Readonly<Record<string, readonly number[]>>;

  /**
   * The CA and the admin's login, as options of both the SDK and KafkaJS:
   * `Relevo.connect({ bootstrap, ...cluster.credentials })`. Empty without the option `secure`.
   */
  readonly credentials: {
    readonly ssl?: { readonly ca: string };
    readonly sasl?: {
      readonly mechanism: 'scram-sha-256';
      readonly username: string;
      readonly password: string;
    };
  };

  /** The CA as a PEM file, for `ssl.ca.location` of librdkafka. Undefined without the option `secure`. */
  readonly caFile: string | undefined;

  /**
   * Starts one more broker, and resolves with its id when it serves clients. The balancer then moves its share of
   * replicas to it. To remove a broker, use `admin.brokers.decommission`: it ends by itself, and its id is not used again.
   */
  addBroker(): Promise<number>;

  /**
   * Ends a broker as SIGKILL does: it hands nothing over, its connections break, and it writes
   * nothing any more. What it has written stays for `restart`. Other brokers take over its
   * partitions within a fraction of a second; `partitionLeader` waits for that.
   */
  kill(id: number): Promise<void>;

  /**
   * Restarts a broker with its data and its address. A running one is first shut down, as by
   * SIGTERM. Resolves when the broker serves clients. That is impossible while a majority of the
   * controllers (brokers 1 to 3) is down. In that case it resolves as soon as the broker listens,
   * so that you can restart all brokers one after the other.
   */
  restart(id: number): Promise<void>;

  /** Ends all running brokers of a zone at the same moment, as `kill` does. */
  stopZone(zone: string): Promise<void>;

  /** Starts the brokers of a zone that do not run, and resolves as `restart` does. */
  startZone(zone: string): Promise<void>;

  /**
   * The id of the broker that leads the partition. If it has no running leader now, waits up to 4 s
   * for one.
   */
  partitionLeader(topic: string, partition: number): Promise<number>;

  /**
   * Ends all brokers, and removes their data unless it is in a directory of yours. Nothing stays
   * behind: no port, timer, file or listener. May be called again.
   */
  stop(): Promise<void>;

  /** `await using cluster = await startCluster()` stops it at the end of the block. */
  [Symbol.asyncDispose](): Promise<void>;
}
