/**
 * Sends messages that no real client would send to every method of every service, also to the
 * internal ones: fields with extreme values, existing names and ids, damaged messages, and random
 * bytes.
 */
import { RpcError } from '@relevo/base/ports';
import type {
  RpcChannel,
  RpcMessageCodec,
  RpcStreamSender,
  Method,
  RpcMethodKind,
  Transport,
} from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import { Prng } from '@relevo/simulation/prng';
import protobuf from 'protobufjs';
import { type Figures, percentile } from '../../lib/figures.ts';
import { loadRoot } from '../../../packages/rpc/proto-files.ts';
import type { TestCluster } from '../../lib/cluster.ts';
import type { Readiness } from './ask-ready.ts';
import { ReadinessProbe, fencings, memoryOver, residentBytes } from './probe.ts';

const TOPIC = 'fuzzed';
/** Concurrent calls. */
const AT_ONCE = 64;
/** Time limit of a unary call. */
const DEADLINE_MS = 1_000;
/** Time after which a silent stream is closed. */
const SILENCE_MS = 50;
/** A requested hand-over may leave the cluster without a controller for this long around its log line. */
const HAND_OVER_MS = 2_000;

const bytes: RpcMessageCodec<Uint8Array> = { encode: (value) => value, decode: (value) => value };

interface Target {
  readonly method: Method<Uint8Array, Uint8Array>;
  readonly request: protobuf.Type;
}

export interface FuzzOptions {
  readonly messages: number;
  readonly seed: string;
  /** Prefix of the figures' names. */
  readonly prefix: string;
  /** Stop and start all brokers at the end. No earlier message may prevent that. */
  readonly restart: boolean;
}

export async function fuzz(
  cluster: TestCluster,
  relevo: Relevo,
  transport: Transport,
  { messages, seed, prefix, restart }: FuzzOptions,
): Promise<Figures> {
  const { topicId } = await relevo.admin.createTopic({ topic: TOPIC, partitions: 3 });
  const producer = relevo.producer();
  await producer.send({ topic: TOPIC, value: 'before' });
  const pids = cluster.brokers.map(({ pid }) => pid);
  const before = await residentBytes(cluster);
  const probe = new ReadinessProbe(cluster);
  await probe.start();

  const prng = new Prng(seed);
  const generator = new Generator(prng, { topicId, words: [TOPIC, topicId, ...cluster.bootstrap] });
  const targets = targetsOf(loadRoot());
  const channels = cluster.bootstrap.map((address) => transport.dial(address));
  const outcomes = new Map<string, number>();
  let sent = 0;
  const worker = async (): Promise<void> => {
    while (sent < messages) {
      const target = prng.pick(targets);
      const { request, method } = target;
      const count = method.kind === 'bidi' ? prng.integer(1, 4) : 1;
      const batch = Array.from({ length: count }, () => generator.message(request));
      const outcome = await send(prng.pick(channels), target, batch);
      sent += count;
      outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  for (const channel of channels) channel.close();
  const ready = await probe.stop();

  const over = await memoryOver(cluster, before);
  const survivors = cluster.brokers.filter(({ pid, running }, at) => running && pid === pids[at]);
  if (restart) {
    for (const broker of survivors) await broker.stop();
    for (const broker of survivors) broker.start();
    await cluster.ready();
  }
  // The fuzzed topic may have been deleted or written to, because its name and id were used. So this
  // checks an acknowledgement of another topic.
  await relevo.admin.createTopic({ topic: `${TOPIC}-after`, partitions: 3 });
  const after = await producer.send({ topic: `${TOPIC}-after`, value: 'after' });
  await producer.close();
  console.log(`  outcomes: ${[...outcomes].map(([name, n]) => `${name} ${n}`).join(', ')}`);
  const figures: Figures = {
    Messages: sent,
    Methods: targets.length,
    BrokersLost: cluster.brokers.length - survivors.length,
    ReadyzMsP99: percentile(ready.answersMs, 0.99),
    ReadyzMsMax: Math.max(...ready.answersMs),
    Unready: withoutHandOvers(cluster, ready).length,
    Fenced: fencings(cluster),
    MemoryOverMiB: over / 2 ** 20,
    SyncedAfter: after.syncedOn.length,
  };
  return Object.fromEntries(
    Object.entries(figures).map(([name, value]) => [`${prefix}${name}`, value]),
  );
}

/**
 * A random request to remove a voter or to degrade a broker can be valid. If it names the active
 * controller, that one hands over, and there is none for a moment.
 */
function withoutHandOvers(cluster: TestCluster, { refusals }: Readiness): Readiness['refusals'] {
  const lines = cluster.brokers.flatMap((broker) => broker.logLines());
  const degradedOnRequest = new Set(
    lines
      .filter(({ event }) => event === 'broker degraded')
      .filter(({ reason }) => String(reason).startsWith('an operator asked for it'))
      .map(({ broker }) => broker),
  );
  const handOversMs = lines
    .filter(
      ({ event, node, why }) =>
        event === 'a voter was removed on request' ||
        (why === 'this broker is degraded' && degradedOnRequest.has(node)),
    )
    .map(({ time }) => Date.parse(String(time)));
  return refusals.filter(
    ({ wallMs, text }) =>
      !text.includes('no active controller') ||
      handOversMs.every((handOverMs) => Math.abs(handOverMs - wallMs) > HAND_OVER_MS),
  );
}

function targetsOf(root: protobuf.Root): Target[] {
  const services: protobuf.Service[] = [];
  const visit = (namespace: protobuf.NamespaceBase): void => {
    for (const object of namespace.nestedArray) {
      if (object instanceof protobuf.Service) services.push(object);
      else if (object instanceof protobuf.Namespace) visit(object);
    }
  };
  visit(root);
  return services.flatMap((service) =>
    service.methodsArray.map((method): Target => {
      const path = `/${service.fullName.slice(1)}/${method.name}`;
      const kind: RpcMethodKind =
        method.requestStream === true
          ? 'bidi'
          : method.responseStream === true
            ? 'serverStream'
            : 'unary';
      const audience = path.includes('.cluster.') ? 'cluster' : 'client';
      method.resolve();
      const { resolvedRequestType } = method;
      if (resolvedRequestType === null) throw new Error(`${path} has no request type`);
      return {
        method: { path, kind, audience, request: bytes, response: bytes },
        request: resolvedRequestType,
      };
    }),
  );
}

/** Sends one message, or a few on one stream. Returns the outcome. */
function send(
  channel: RpcChannel,
  { method }: Target,
  messages: readonly Uint8Array[],
): Promise<string> {
  const [first = new Uint8Array(0)] = messages;
  if (method.kind === 'unary') {
    return channel.call(as<'unary'>(method), first, { deadlineMs: DEADLINE_MS }).then(
      () => 'answered',
      (error: unknown) => (error instanceof RpcError ? error.status : String(error)),
    );
  }
  return new Promise((resolve) => {
    const events = {
      onMessage: () => finish('answered'),
      onEnd: (error: RpcError | undefined) => finish(error?.status ?? 'ended'),
    };
    const stream: RpcStreamSender<Uint8Array> | RpcStreamSender<never> =
      method.kind === 'bidi'
        ? channel.open(as<'bidi'>(method), events)
        : channel.subscribe(as<'serverStream'>(method), first, events);
    const timer = setTimeout(() => finish('silent'), SILENCE_MS);
    const finish = (outcome: string): void => {
      clearTimeout(timer);
      stream.cancel(new RpcError('CANCELLED', 'enough'));
      resolve(outcome);
    };
    if (method.kind !== 'bidi') return;
    for (const message of messages) (stream as RpcStreamSender<Uint8Array>).send(message);
  });
}

/** The caller has already checked the kind. */
const as = <Kind extends RpcMethodKind>(
  method: Method<Uint8Array, Uint8Array>,
): Method<Uint8Array, Uint8Array, Kind> => method as Method<Uint8Array, Uint8Array, Kind>;

/**
 * Generates messages of a type: fields with extreme or existing values, and sometimes damaged
 * bytes.
 */
class Generator {
  readonly #prng: Prng;
  readonly #known: { readonly topicId: string; readonly words: readonly string[] };

  constructor(prng: Prng, known: { topicId: string; words: readonly string[] }) {
    this.#prng = prng;
    this.#known = known;
  }

  message(type: protobuf.Type): Uint8Array {
    const prng = this.#prng;
    if (prng.chance(0.05)) return this.#bytes(prng.pick([0, 1, 10, 300]));
    const made = Uint8Array.from(type.encode(type.fromObject(this.#fields(type, 0))).finish());
    if (made.length > 0 && prng.chance(0.2)) {
      const at = prng.integer(0, made.length - 1);
      made[at] = prng.integer(0, 255);
    }
    return prng.chance(0.05) ? made.subarray(0, prng.integer(0, made.length)) : made;
  }

  #fields(type: protobuf.Type, depth: number): Record<string, unknown> {
    const made: Record<string, unknown> = {};
    for (const field of type.fieldsArray) {
      if (this.#prng.chance(0.25)) continue;
      made[field.name] = this.#field(field, depth);
    }
    return made;
  }

  #field(field: protobuf.Field, depth: number): unknown {
    if (field.map) return { [this.#word()]: this.#value(field, depth) };
    if (!field.repeated) return this.#value(field, depth);
    const count = this.#prng.pick([0, 1, 1, 2, 20]);
    return Array.from({ length: count }, () => this.#value(field, depth));
  }

  #value(field: protobuf.Field, depth: number): unknown {
    const type = field.resolvedType;
    if (type instanceof protobuf.Type) return depth > 5 ? {} : this.#fields(type, depth + 1);
    if (type instanceof protobuf.Enum) return this.#prng.integer(-1, 12);
    switch (field.type) {
      case 'bool':
        return this.#prng.chance(0.5);
      case 'string':
        return field.name.endsWith('Id') && this.#prng.chance(0.6)
          ? this.#known.topicId
          : this.#word();
      case 'bytes':
        return this.#bytes(this.#prng.pick([0, 1, 16, 61, 80, 1_000, 100_000]));
      default:
        return this.#number(field);
    }
  }

  #number(field: protobuf.Field): number {
    const prng = this.#prng;
    // Brokers keep what an admin call creates, so keep the counts small enough for the machine.
    if (field.name === 'partitions' || field.name === 'count') return prng.pick([-1, 0, 1, 3, 2e9]);
    const bits = field.type.endsWith('64') ? 53 : 31;
    const edge = Math.min(2 ** prng.integer(0, bits), 2 ** bits - 1);
    const wide = prng.chance(0.5) ? edge : edge - 1;
    const signed = field.type.startsWith('u') ? wide : prng.pick([wide, -wide]);
    return prng.chance(0.6) ? prng.integer(0, 3) : signed;
  }

  #word(): string {
    const prng = this.#prng;
    const odd = ['', '.', '..', '__cluster_metadata', '/etc/passwd', '\0', 'é'.repeat(300)];
    return prng.pick([...this.#known.words, ...odd, `word-${prng.integer(0, 20)}`]);
  }

  #bytes(length: number): Uint8Array {
    return Uint8Array.from({ length }, () => this.#prng.integer(0, 255));
  }
}
