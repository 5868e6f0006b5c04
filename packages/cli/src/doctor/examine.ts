/**
 * Examines the given addresses and every address that the brokers behind them advertise. Each address is
 * examined once, all in parallel.
 */
import { isIP } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, Method } from '@relevo/base/ports';
import type { Acl } from '@relevo/base/rights';
import type { ConnectionSecurity } from '@relevo/client/internal';
import {
  AdminService,
  describeClusterRequest,
  describeTopicsRequest,
  type DescribeClusterResponse,
} from '@relevo/rpc/gen/client/admin';
import { BackupsService } from '@relevo/rpc/gen/client/backups';
import {
  MetadataService,
  getMetadataRequest,
  getNodeRequest,
} from '@relevo/rpc/gen/client/metadata';
import { MirrorsService } from '@relevo/rpc/gen/client/mirrors';
import { BalancerService, MovesService, rebalanceRequest } from '@relevo/rpc/gen/client/moves';
import { fetchMoveActivity, type ReplicaMoveActivity } from '../moves/activity.ts';
import type {
  ClusterMetadata,
  NodeDescription,
  TopicMetadata,
} from '@relevo/rpc/gen/client/metadata';
import { SchedulesService } from '@relevo/rpc/gen/client/schedules';
import {
  SecurityService,
  checkRightsRequest,
  describeSecurityRequest,
} from '@relevo/rpc/gen/client/security';
import { VERSION } from '@relevo/base/version';
import { createCliRpcTransport } from '../security/credentials.ts';
import { hasRoomForCopies } from './check-copies.ts';
import { hasZones } from './facts.ts';
import type {
  AddressProbeResults,
  RespondingNode,
  DoctorClusterFacts,
  BootstrapBrokerClusterReport,
  GroupAndQueueFacts,
  ClockSample,
  DetectedService,
  ZoneFacts,
} from './facts.ts';
import {
  DOCTOR_RPC_TIMEOUT_MS,
  TCP_CONNECT_TIMEOUT_MS,
  DoctorRunDeadline,
  DOCTOR_FIRST_RPC_TIMEOUT_MS,
  DOCTOR_EXTRA_PROBE_CONNECTIONS,
  IPS_PER_HOST_MAX,
  SOLE_REPLICA_READ_TIMEOUT_MS,
  IDENTIFY_SERVICE_TIMEOUT_MS,
  DNS_TIMEOUT_MS,
  DOCTOR_RUN_TIMEOUT_MS,
  CLOCK_SAMPLES,
  CLOCK_SAMPLING_TIMEOUT_MS,
} from './limits.ts';
import { readSoleReplicas } from './only-copies.ts';
import { describeGroupsAndQueues } from './readers.ts';
import { identifyServiceAtPort } from './identify-service.ts';
import { isRelevoNode } from './troubles.ts';
import {
  parseHostPort,
  formatHostPort,
  resolveHost,
  tryConnection,
  type HostPort,
} from './reach.ts';

/** Limit for the under-replicated topics whose `min.insync.replicas` is looked up. */
const TOPICS_MAX = 200;

/** Probes the bootstrap addresses and their brokers. Unreachable addresses are part of the result, not errors. */
export async function collectDoctorFacts(
  given: readonly string[],
  security: ConnectionSecurity,
): Promise<DoctorClusterFacts> {
  const examination = new FactCollector(security);
  const told = await Promise.all(given.map((address) => examination.begin(address)));
  const topics = told.find(({ metadata }) => metadata !== undefined)?.metadata?.topics ?? [];
  const addresses = await examination.addresses(topics);
  return { version: VERSION, given: told, addresses, minInSync: examination.minInSync };
}

class FactCollector {
  readonly minInSync = new Map<string, number>();
  readonly #deadline = new DoctorRunDeadline(DOCTOR_RUN_TIMEOUT_MS);
  readonly #security: ConnectionSecurity;
  readonly #probes = new Map<string, Promise<AddressProbeResults>>();
  /** The groups and queues are described once, through the first broker that answers. */
  #readers: Promise<GroupAndQueueFacts> | undefined;

  constructor(security: ConnectionSecurity) {
    this.#security = security;
  }

  /** Examines `address` and every broker listed by the broker there. */
  async begin(address: string): Promise<BootstrapBrokerClusterReport> {
    const nothing: BootstrapBrokerClusterReport = {
      address,
      metadata: undefined,
      refusal: undefined,
      cluster: undefined,
      clusterRefusal: undefined,
    };
    const { service } = await this.#probe(address);
    if (!isRelevoNode(service)) return nothing;
    return this.#withChannel(address, async (channel) => {
      const asked = await this.#ask(channel, MetadataService.getMetadata, getMetadataRequest());
      const metadata = asked.answer;
      if (metadata === undefined) return { ...nothing, refusal: asked.error?.message };
      const looks = metadata.brokers.map((broker) => this.#probe(broker.address));
      if (service.kind === 'restricted') return { ...nothing, metadata };
      const cluster = await this.#ask(
        channel,
        AdminService.describeCluster,
        describeClusterRequest(),
      );
      if ((cluster.answer?.underMinIsr ?? 0) > 0) await this.#askMinInSync(channel, metadata);
      const isControlled = (cluster.answer?.controllerId ?? -1) >= 0;
      if (isControlled)
        this.#readers ??= this.#withChannel(address, (own) =>
          describeGroupsAndQueues(async (...call) => (await this.#ask(own, ...call)).answer),
        );
      const activity = isControlled ? await this.#askActivity(channel) : undefined;
      const deleted = isControlled
        ? await this.#ask(channel, AdminService.listDeletedTopics, {})
        : {};
      const schedules = isControlled
        ? await this.#ask(channel, SchedulesService.listSchedules, { topic: '' })
        : {};
      const hasRules = service.kind === 'relevo' && service.node.aclMode !== 'off';
      const rights =
        isControlled && hasRules
          ? await this.#ask(channel, SecurityService.listDeadLetterRights, {})
          : {};
      const rules =
        isControlled && hasRules
          ? await this.#ask(
              channel,
              SecurityService.describeSecurity,
              describeSecurityRequest({ acls: true }),
            )
          : {};
      const archive = isControlled ? await this.#askArchive(channel) : undefined;
      const mirrors = isControlled
        ? await this.#ask(
            channel,
            MirrorsService.describeMirrors,
            { name: '', asksSource: true },
            2 * DOCTOR_RPC_TIMEOUT_MS,
          )
        : {};
      const zones = cluster.answer && (await this.#askZones(channel, cluster.answer));
      const defaults =
        isControlled && hasRoomForCopies(metadata) ? await this.#askDefaults(channel) : undefined;
      await Promise.all(looks);
      await this.#probeOtherAddresses(service, metadata);
      return {
        ...nothing,
        metadata,
        cluster: cluster.answer,
        clusterRefusal: cluster.error?.message,
        activity,
        deletedTopics: deleted.answer?.topics,
        schedules: schedules.answer?.schedules,
        readers: await this.#readers,
        archive,
        mirrors: mirrors.answer?.mirrors,
        frozenTopics: mirrors.answer?.frozenTopics,
        mirrorsFailure: mirrors.error?.message,
        zones,
        defaults,
        deadLetterRights: rights.answer?.queues,
        // The cast is safe, because brokers store only ACLs with valid actions and resource types.
        acls: rules.answer?.acls as readonly Acl[] | undefined,
      };
    });
  }

  async #askArchive(channel: RpcChannel): Promise<BootstrapBrokerClusterReport['archive']> {
    // The timeout is doubled, because the controller may wait for a broker that hangs.
    const { answer, error } = await this.#ask(
      channel,
      BackupsService.describeArchive,
      {},
      2 * DOCTOR_RPC_TIMEOUT_MS,
    );
    if (answer !== undefined) return { status: answer, atMs: Date.now() };
    return { failure: `its state is unknown: ${error?.message}`, atMs: Date.now() };
  }

  async #askDefaults(channel: RpcChannel): Promise<BootstrapBrokerClusterReport['defaults']> {
    const request = {
      brokerId: undefined,
      names: ['default.replication.factor', 'min.insync.replicas'],
    };
    const { answer } = await this.#ask(channel, AdminService.describeBrokerSettings, request);
    return answer && new Map(answer.settings.map(({ name, value }) => [name, value]));
  }

  async #askZones(
    channel: RpcChannel,
    cluster: DescribeClusterResponse,
  ): Promise<ZoneFacts | undefined> {
    const { controllerId, brokers, voters, underMinIsr } = cluster;
    if (controllerId < 0 || (!hasZones(cluster) && underMinIsr === 0)) return undefined;
    const askNode = (voter: RpcChannel) =>
      this.#ask(voter, MetadataService.getNode, getNodeRequest());
    const [{ answer, error }, ...nodes] = await Promise.all([
      this.#ask(channel, AdminService.describeTopics, describeTopicsRequest()),
      ...voters
        .filter(({ id, address }) => address !== '' && !brokers.some((broker) => broker.id === id))
        .map(({ address }) => this.#withChannel(address, askNode)),
    ]);
    const hidden = answer?.topics.find(({ config }) => config.length === 0)?.topic;
    return {
      topics: answer?.topics ?? [],
      voters: nodes.flatMap((node) => node.answer ?? []),
      failure: error?.message ?? (hidden && `this user may not see the settings of ${hidden.name}`),
    };
  }

  /** If a node cannot be reached at its address in the metadata, probes the addresses of all its listeners. */
  async #probeOtherAddresses(
    service: DetectedService,
    { brokers }: ClusterMetadata,
  ): Promise<void> {
    if (service.kind !== 'relevo') return;
    const { node } = service;
    const told = brokers.find(({ id }) => id === node.nodeId);
    if (told === undefined || isRelevoNode((await this.#probe(told.address)).service)) return;
    await Promise.all(node.advertised.map(({ address }) => this.#probe(address)));
  }

  async addresses(
    topics: readonly TopicMetadata[],
  ): Promise<ReadonlyMap<string, AddressProbeResults>> {
    const looked = await Promise.all(this.#probes.values());
    const read = await Promise.all(looked.map((facts) => this.#withCorruptReplicas(facts, topics)));
    return new Map(read.map((facts) => [facts.address, facts]));
  }

  /**
   * Adds a broker's corrupt replicas to `facts`. A broker notices corruption when records are read,
   * so this first consumes the partitions for which the broker is the only in-sync replica.
   */
  async #withCorruptReplicas(
    facts: AddressProbeResults,
    topics: readonly TopicMetadata[],
  ): Promise<AddressProbeResults> {
    if (facts.service?.kind !== 'relevo') return facts;
    const { node } = facts.service;
    return this.#withChannel(facts.address, async (channel) => {
      const readable = await this.#readableTopics(channel, node, topics);
      const limitMs = this.#deadline.timeoutFor(SOLE_REPLICA_READ_TIMEOUT_MS);
      if (!(await readSoleReplicas(channel, node.nodeId, readable, limitMs))) return facts;
      const { answer } = await this.#ask(channel, MetadataService.getNode, getNodeRequest());
      if (answer?.nodeId !== node.nodeId) return facts;
      const { damagedReplicas } = answer;
      return { ...facts, service: { kind: 'relevo', node: { ...node, damagedReplicas } } };
    });
  }

  /** Returns the topics that the user may read. Trying to read the others would fill the audit log with denials. */
  async #readableTopics(
    channel: RpcChannel,
    { aclMode }: NodeDescription,
    topics: readonly TopicMetadata[],
  ): Promise<readonly TopicMetadata[]> {
    if (aclMode === '' || aclMode === 'off') return topics;
    const rights = topics.map(({ name }) => ({ action: 'read', type: 'topic', name }));
    const { answer } = await this.#ask(
      channel,
      SecurityService.checkRights,
      checkRightsRequest({ rights }),
    );
    return topics.filter((_, at) => answer?.verdicts[at]?.allowed);
  }

  #probe(address: string): Promise<AddressProbeResults> {
    return this.#probes.getOrInsertComputed(address, () => this.#probeAddress(address));
  }

  async #probeAddress(address: string): Promise<AddressProbeResults> {
    const parts = parseHostPort(address);
    if (parts === undefined) {
      const resolution = { kind: 'failed', reason: `"${address}" is not host:port` } as const;
      return { ...UNSEEN, address, host: address, port: 0, resolution };
    }
    const { host, port } = parts;
    const resolution = await resolveHost(host, this.#deadline.timeoutFor(DNS_TIMEOUT_MS));
    const ips = resolution.kind === 'resolved' ? resolution.ips.slice(0, IPS_PER_HOST_MAX) : [];
    const endpoints = await Promise.all(
      ips.map(async (ip) => ({
        ip,
        connection: await tryConnection(
          ip,
          port,
          this.#deadline.timeoutFor(TCP_CONNECT_TIMEOUT_MS),
        ),
      })),
    );
    const seen = { ...UNSEEN, address, host, port, resolution, endpoints };
    const open = endpoints.filter(({ connection }) => connection.kind === 'connected');
    const [first] = open;
    if (first === undefined) return seen;
    const { service, samples } = await this.#withChannel(address, (channel) =>
      this.#identifyService(channel, { host, ip: first.ip, port }),
    );
    if (service.kind !== 'relevo') return { ...seen, service };
    const answerers = await this.#respondingNodes(
      open.map(({ ip }) => ip),
      parts,
    );
    return { ...seen, service, samples, answerers };
  }

  async #identifyService(
    channel: RpcChannel,
    endpoint: { readonly host: string; readonly ip: string; readonly port: number },
  ): Promise<{ readonly service: DetectedService; readonly samples: readonly ClockSample[] }> {
    const startMs = performance.now();
    const asking = this.#ask(
      channel,
      MetadataService.getNode,
      getNodeRequest(),
      DOCTOR_FIRST_RPC_TIMEOUT_MS,
    );
    const waitFor = (ms: number): Promise<unknown> =>
      Promise.race([asking, sleep(ms, undefined, { ref: false })]);
    let stranger: DetectedService | undefined;
    if ((await waitFor(this.#deadline.timeoutFor(DOCTOR_RPC_TIMEOUT_MS))) === undefined) {
      // The gRPC call has no answer yet. Find out which protocol the port speaks, and stop waiting
      // if that rules out a Relevo node.
      stranger = await identifyServiceAtPort(
        endpoint,
        undefined,
        this.#deadline.timeoutFor(IDENTIFY_SERVICE_TIMEOUT_MS),
      );
      if (!mayBeNode(stranger) && (await waitFor(0)) === undefined)
        return { service: stranger, samples: [] };
    }
    const asked = await asking;
    if (asked.error === undefined || asked.error.code !== undefined)
      this.#deadline.noteConnectTime(performance.now() - startMs);
    if (asked.answer !== undefined) {
      const service = { kind: 'relevo', node: asked.answer } as const;
      return { service, samples: await this.#sampleClock(channel) };
    }
    const { error } = asked;
    const guarded = error && guardedService(error);
    if (guarded !== undefined) return { service: guarded, samples: [] };
    const ended = error !== undefined && error.status === 'UNIMPLEMENTED';
    const said = ended && !/HTTP status/i.test(error.message) ? error.message : undefined;
    const service =
      stranger ??
      (await identifyServiceAtPort(
        endpoint,
        said,
        this.#deadline.timeoutFor(IDENTIFY_SERVICE_TIMEOUT_MS),
      ));
    return { service: (mayBeNode(service) && failedHandshake(error)) || service, samples: [] };
  }

  /** Samples a node's clock and round-trip time. It reuses the channel, so that connecting is not measured. */
  async #sampleClock(channel: RpcChannel): Promise<ClockSample[]> {
    const samples: ClockSample[] = [];
    const limit = new DoctorRunDeadline(
      Math.min(this.#deadline.timeoutFor(CLOCK_SAMPLING_TIMEOUT_MS), 2 * CLOCK_SAMPLING_TIMEOUT_MS),
    );
    while (samples.length < CLOCK_SAMPLES) {
      const sentMs = Date.now();
      const startMs = performance.now();
      const deadlineMs = limit.timeoutFor(DOCTOR_RPC_TIMEOUT_MS);
      if (deadlineMs <= 1) break;
      try {
        const node = await channel.call(MetadataService.getNode, getNodeRequest(), { deadlineMs });
        samples.push({ sentMs, roundTripMs: performance.now() - startMs, node });
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        break;
      }
    }
    return samples;
  }

  /** Connects to one address several times, and returns the node reached each time. This reveals load balancers. */
  async #respondingNodes(
    ips: readonly string[],
    { host, port }: HostPort,
  ): Promise<RespondingNode[]> {
    const rounds = Math.ceil(DOCTOR_EXTRA_PROBE_CONNECTIONS / ips.length);
    const targets = Array.from({ length: rounds }, () => ips).flat();
    const answers = await Promise.all(
      targets.map((ip) =>
        this.#withChannel(
          formatHostPort(ip, port),
          async (channel) => {
            const asked = await this.#ask(channel, MetadataService.getNode, getNodeRequest());
            return { ip, node: asked.answer };
          },
          host,
        ),
      ),
    );
    return answers.flatMap(({ ip, node }) => (node === undefined ? [] : [answerer(ip, node)]));
  }

  #askActivity(channel: RpcChannel): Promise<ReplicaMoveActivity> {
    const within = () => ({ deadlineMs: this.#deadline.timeoutFor(DOCTOR_RPC_TIMEOUT_MS) });
    return fetchMoveActivity({
      list: () => channel.call(MovesService.listMoves, { topics: [] }, within()),
      plan: () => channel.call(BalancerService.rebalance, rebalanceRequest(), within()),
    });
  }

  /** Fetches `min.insync.replicas` of each under-replicated topic, and stores it in `this.minInSync`. */
  async #askMinInSync(channel: RpcChannel, metadata: ClusterMetadata): Promise<void> {
    const lacking = metadata.topics
      .filter(({ partitions }) =>
        partitions.some(({ isr, replicas }) => isr.length < replicas.length),
      )
      .slice(0, TOPICS_MAX)
      .map(({ name }) => name);
    const request = describeTopicsRequest({ topics: lacking });
    const { answer } = await this.#ask(channel, AdminService.describeTopics, request);
    for (const { topic, config } of answer?.topics ?? []) {
      const entry = config.find(({ name }) => name === 'min.insync.replicas');
      if (topic !== undefined && entry !== undefined) {
        this.minInSync.set(topic.name, Number(entry.value));
      }
    }
  }

  async #ask<Request, Response>(
    channel: RpcChannel,
    method: Method<Request, Response, 'unary'>,
    request: Request,
    limitMs: number = DOCTOR_RPC_TIMEOUT_MS,
  ): Promise<{ readonly answer?: Response; readonly error?: RpcError }> {
    try {
      const deadlineMs = this.#deadline.timeoutFor(limitMs);
      return { answer: await channel.call(method, request, { deadlineMs }) };
    } catch (error) {
      if (error instanceof RpcError) return { error };
      throw error;
    }
  }

  /** Runs `use` on a new gRPC channel. `servername` is the host name to expect in the TLS certificate. */
  async #withChannel<Result>(
    address: string,
    use: (channel: RpcChannel) => Promise<Result>,
    servername?: string,
  ): Promise<Result> {
    const { tls, sasl } = this.#security;
    const named = servername !== undefined && isIP(servername) === 0 && { servername };
    const dialer = await createCliRpcTransport({ sasl, tls: tls && { ...tls, ...named } });
    const channel = dialer.dial(address);
    try {
      return await use(channel);
    } finally {
      channel.close();
    }
  }
}

const mayBeNode = ({ kind }: DetectedService): boolean => kind === 'tls' || kind === 'http2';

function guardedService({ code, message: said }: RpcError): DetectedService | undefined {
  if (code === 'CLUSTER_AUTHORIZATION_FAILED') return { kind: 'restricted' };
  if (code === 'LOGIN_UNAVAILABLE') return { kind: 'unchecked', said };
  return code?.includes('SASL') === true ? { kind: 'login', said } : undefined;
}

/** Recognizes a failed TLS handshake by its message, because gRPC passes on only the text of the error. */
function failedHandshake(error: RpcError | undefined): DetectedService | undefined {
  const [, said, advice = ''] = /(TLS failed \(.*?\)): (.*)/.exec(error?.message ?? '') ?? [];
  return said === undefined ? undefined : { kind: 'handshake', said, advice };
}

const UNSEEN = { endpoints: [], service: undefined, samples: [], answerers: [] } as const;

const answerer = (ip: string, { nodeId, clusterId }: NodeDescription): RespondingNode => ({
  ip,
  nodeId,
  clusterId,
});
