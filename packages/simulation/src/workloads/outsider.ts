/**
 * A simulated intruder calls the cluster's internal services: without authentication, with a wrong
 * secret, with invented credentials, or with replayed messages. All calls must be rejected
 * (invariant N2). If the cluster has no secret, the intruder instead sends Raft messages that no
 * real node could send, and tries to drive up the term.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { RpcError } from '@relevo/base/ports';
import type { Method, RpcMethodKind, InjectableIoPorts, Transport } from '@relevo/base/ports';
import { peerAuthRpcPathOf, rawBytesRpcMethod } from '@relevo/node/security/peer-auth-routes';
import { PeerAuth } from '@relevo/node/security/peer-auth';
import { MemberHelloCodec, MemberProofCodec } from '@relevo/rpc/gen/cluster/membership';
import { simulatedBrokerGrpcAddress } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import { RpcCallForger } from './forgeries.ts';
import type { ForgedRpcCall } from './forgeries.ts';
import type { SimulatedClusterFixture } from './rig.ts';

/** Average time between two forgeries. */
const PAUSE_MS = 40;
/** If a forged stream is still open after this time, the node has wrongly accepted it, and the run fails. */
const ENDED_WITHIN_MS = 60_000;
/** The highest term that a run may reach. Real elections stay far below it. */
const TERMS_MAX = 10_000;
/** How far an outsider may raise the term of a cluster without a secret during a run. */
const OPEN_TERMS_MAX = 100_000;
/** The deadline of a forged call, which is needed because a frozen node does not answer. */
const CALL_MS = 5_000;
/** The most streams between nodes that the simulated intruder records, to replay them later. */
const OVERHEARD_MAX = 50;

export interface IntruderOptions {
  /** The cluster has no secret. */
  readonly isOpen: boolean;
  /** Average time between two forgeries, ms. Default: 40. */
  readonly pauseMs?: number;
  /** The expected number of topics at the end. Leave it out if others create topics too. */
  readonly topics?: number;
}

/** Starts a simulated intruder. The returned function stops it, and checks that the cluster is unchanged. */
export const startIntruder = (
  rig: SimulatedClusterFixture,
  options: IntruderOptions,
): Promise<() => Promise<void>> => new Intruder(rig, options).start();

type Way = 'plain' | 'otherSecret' | 'madeUp' | 'replayed';

class Intruder {
  readonly #rig: SimulatedClusterFixture;
  readonly #isOpen: boolean;
  readonly #options: IntruderOptions;
  readonly #prng: Prng;
  readonly #forgeries: RpcCallForger;
  /** Streams between nodes that the intruder has captured for replay, each with its gRPC method and messages. */
  readonly #capturedStreams: { readonly path: string; readonly bodies: Uint8Array[] }[] = [];
  readonly #attempts = new Set<Promise<void>>();
  #stopped = false;

  constructor(rig: SimulatedClusterFixture, options: IntruderOptions) {
    const { isOpen } = options;
    this.#rig = rig;
    this.#isOpen = isOpen;
    this.#options = options;
    this.#prng = rig.world.prng.split('outsider');
    this.#forgeries = new RpcCallForger(this.#prng, {
      impossibleOnly: isOpen,
      term: () => this.#term(),
    });
  }

  async start(): Promise<() => Promise<void>> {
    const { world } = this.#rig;
    const ports = await world.boot('outsider');
    this.#captureStreamOpenings();
    const done = this.#run(ports);
    return async () => {
      this.#stopped = true;
      await world.within('the outsider stops', ENDED_WITHIN_MS, done);
      const all = Promise.all(this.#attempts);
      await world.within('all streams of the outsider have ended', ENDED_WITHIN_MS, all);
      await this.#checkNothingChanged();
    };
  }

  /** The highest Raft term of any node. */
  #term(): number {
    const { cluster } = this.#rig;
    return Math.max(0, ...cluster.ids.map((id) => cluster.node(id)?.quorum()?.term ?? 0));
  }

  async #checkNothingChanged(): Promise<void> {
    const { world, client, cluster } = this.#rig;
    const asked = client.admin.describeCluster();
    const known = await world.within('the cluster is described', ENDED_WITHIN_MS, asked);
    const strangers = known.brokers.filter(({ id }) => !cluster.ids.includes(id));
    if (strangers.length > 0) throw new Error(`${strangers.length} unknown brokers are registered`);
    const { topics = known.topics } = this.#options;
    if (known.topics !== topics) {
      throw new Error(`there are ${known.topics} topics, expected ${topics}`);
    }
    if (known.controllerTerm > (this.#isOpen ? OPEN_TERMS_MAX : TERMS_MAX))
      throw new Error(`the term has risen to ${known.controllerTerm}`);
  }

  /** Records the first messages of authenticated streams between nodes, to replay them later. */
  #captureStreamOpenings(): void {
    const { world } = this.#rig;
    const open = new Map<string, Uint8Array[]>();
    world.network.overhear = (from, to, packet) => {
      if (from === 'outsider' || this.#capturedStreams.length >= OVERHEARD_MAX) return;
      const key = `${from} ${to} ${packet.stream}`;
      if (packet.kind === 'open' && packet.path.startsWith('/relevo.member.')) {
        const bodies: Uint8Array[] = [];
        open.set(key, bodies);
        this.#capturedStreams.push({ path: packet.path, bodies });
      } else if (packet.kind === 'message') {
        const bodies = open.get(key);
        if (bodies !== undefined && bodies.length < 5) bodies.push(packet.body.slice());
      }
    };
  }

  async #run(ports: InjectableIoPorts): Promise<void> {
    const { world, cluster } = this.#rig;
    while (!this.#stopped) {
      await world.sleep(this.#prng.exponential(this.#options.pauseMs ?? PAUSE_MS));
      const address = simulatedBrokerGrpcAddress(this.#prng.pick(cluster.ids));
      const attempt = this.#attempt(ports, address);
      this.#attempts.add(attempt);
    }
  }

  #attempt(ports: InjectableIoPorts, address: string): Promise<void> {
    const ways: Way[] = this.#isOpen ? ['plain'] : ['plain', 'otherSecret', 'madeUp', 'replayed'];
    const way = this.#prng.pick(ways);
    const overheard =
      this.#capturedStreams.length > 0 ? this.#prng.pick(this.#capturedStreams) : undefined;
    if (way === 'replayed' && overheard !== undefined) {
      return this.#sendForgedCall(ports.transport, address, way, {
        method: rawBytesRpcMethod(overheard.path, 'bidi'),
        bodies: [...overheard.bodies],
      });
    }
    const forgery = this.#forgeries.draw();
    if (way === 'otherSecret') {
      return this.#sendForgedCall(this.#wrongSecretTransport(ports), address, way, forgery);
    }
    if (way === 'madeUp') {
      const hello = { clusterId: 'simulated', nodeId: 1, nonce: this.#prng.bytes(32) };
      const proof = { proof: this.#prng.bytes(32) };
      return this.#sendForgedCall(ports.transport, address, way, {
        method: rawBytesRpcMethod(peerAuthRpcPathOf(forgery.method.path), 'bidi'),
        bodies: [MemberHelloCodec.encode(hello), MemberProofCodec.encode(proof), ...forgery.bodies],
      });
    }
    return this.#sendForgedCall(ports.transport, address, 'plain', forgery);
  }

  #wrongSecretTransport(ports: InjectableIoPorts): Transport {
    const secrets = [utf8Encode('the secret of another simulated cluster')];
    const options = { nodeId: 1, clusterId: 'simulated', secrets, required: true };
    return new PeerAuth({ ...ports, others: () => new Map() }, options).transport;
  }

  /** Resolves when the stream has ended. Fails the run if the messages were accepted. */
  #sendForgedCall(
    transport: Transport,
    address: string,
    way: Way,
    { method, bodies }: ForgedRpcCall,
  ): Promise<void> {
    const channel = transport.dial(address);
    const [request] = bodies;
    const ended = new Promise<RpcError | undefined>((resolve) => {
      if (way === 'plain' && method.kind === 'unary' && request !== undefined) {
        const call = channel.call({ ...method, kind: 'unary' }, request, { deadlineMs: CALL_MS });
        // A call rejects only with an RpcError, so the cast of `error` below is safe.
        call.then(
          () => resolve(undefined),
          (error: unknown) => resolve(error as RpcError),
        );
        return;
      }
      // Open a stream even for a unary method, as the cluster's own nodes do.
      const stream = channel.open(asStream(method), {
        onMessage: () => undefined,
        onEnd: resolve,
      });
      for (const body of bodies) stream.send(body);
      if (this.#isOpen) {
        // Nodes silently ignore a Raft message with an old term, so end the stream ourselves.
        void this.#rig.world.sleep(500).then(() => {
          stream.cancel(new RpcError('CANCELLED', 'the outsider is done'));
        });
      }
    });
    return ended.then((error) => {
      channel.close();
      if (this.#isOpen || isRefusal(error)) return;
      const outcome = error === undefined ? 'the call succeeded' : `${error.code ?? error.status}`;
      this.#rig.world.fail(
        new Error(
          `an outsider's call was not rejected (${way}, ${method.path}): ${outcome} ${error?.message}`,
        ),
      );
    });
  }
}

const asStream = (
  method: Method<Uint8Array, Uint8Array>,
): Method<Uint8Array, Uint8Array, 'bidi'> => ({ ...method, kind: 'bidi' satisfies RpcMethodKind });

/** Whether a forged call was refused. A missing service, or a missing or broken connection, counts too. */
function isRefusal(error: RpcError | undefined): boolean {
  if (error === undefined) return false;
  if (error.code !== undefined) return error.code === 'CLUSTER_AUTHORIZATION_FAILED';
  return ['UNIMPLEMENTED', 'UNAVAILABLE', 'RESOURCE_EXHAUSTED', 'DEADLINE_EXCEEDED'].includes(
    error.status,
  );
}
