/** Drills of queue workers whose metadata is stale, or whose timers are late. Broker 0 is the only controller. */
import { defined } from '@relevo/base/assert';
import type { RpcChannel, StreamEvents, Transport } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { assertInSimulation } from '../cluster/run.ts';
import { simulatedBrokerGrpcAddress } from '../cluster/simulated-cluster.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import type { FailureDrillFixture, DrillScript } from './failure-drill-fixture.ts';

const QUEUE = 'crew';
const COORDINATORS = ['__share_group_state', '__consumer_offsets'];
const SETTINGS = {
  'min.insync.replicas': '1',
  'offsets.topic.num.partitions': '1',
  'share.coordinator.state.topic.num.partitions': '1',
};

const script = (run: DrillScript['run'], settings = {}): DrillScript => ({
  hasOneVoter: true,
  settings: { ...SETTINGS, ...settings },
  run,
});

export const WORKER_DRILLS: Readonly<Record<string, DrillScript>> = {
  'stale-worker': script(staleWorker),
  'stale-older-worker': script(staleOlderWorker),
  'unaware-queue-leader': script(unawareLeader, { 'broker.session.timeout.ms': '6000' }),
  'late-watch': script(lateWatch),
  'stepping-worker': script(steppingWorker),
};

/** A job that has started. It never finishes. */
interface Start {
  readonly by: string;
  readonly partition: number;
  readonly signal: AbortSignal;
}

interface WorkerOptions {
  /** The broker that gives the worker all its metadata. Default: the SDK chooses. */
  readonly informant?: number;
  /** Whether the worker ignores the fields `leaders` and `lost`, as the SDK of earlier releases does. */
  readonly isOlder?: boolean;
}

/** A planned move must not cost a job, although all the worker's metadata comes from a broker that is cut off. */
async function staleWorker(drill: FailureDrillFixture): Promise<void> {
  const starts = await moveUnderStaleWorker(drill, { informant: 2 });
  assertInSimulation(
    starts.every(({ by, signal }) => by === 'one' && !signal.aborted),
    'S8: a worker has lost a job in a planned move',
  );
}

/** A worker that cannot learn of the new leader must stop the job in time, and no other job. */
async function staleOlderWorker(drill: FailureDrillFixture): Promise<void> {
  const starts = await moveUnderStaleWorker(drill, { informant: 2, isOlder: true });
  const stopped = starts.filter(({ signal }) => signal.aborted).map(({ partition }) => partition);
  assertInSimulation(
    stopped.join() === '0',
    `S8: the jobs of partitions [${stopped.join()}] were stopped`,
  );
  assertInSimulation(starts.length === 3, 'liveness: the other worker has not got the job');
}

async function moveUnderStaleWorker(
  drill: FailureDrillFixture,
  options: WorkerOptions,
): Promise<Start[]> {
  await createQueue(drill, [1, 0], [0, 1]);
  await cutOffAndWait(drill, 2);
  const starts = await startBothJobs(drill, options);
  await moveLeader(drill, [0, 1]);
  await drill.world.sleep(8_000);
  return starts;
}

/** A leader that has missed its own replacement still has its broker's lease. It must not vouch for jobs. */
async function unawareLeader(drill: FailureDrillFixture): Promise<void> {
  await createQueue(drill, [1, 2], [0, 2]);
  const starts = await startBothJobs(drill, { informant: 1 });
  await drill.client.admin.moves.start({
    partitions: [{ topic: DEFAULT_WORKLOAD_TOPIC, partition: 0, replicas: [2, 1] }],
  });
  drill.cut(1, 0);
  await drill.client.admin.electLeaders();
  await drill.until('the other worker gets the job', () => starts.length > 2);
}

/** A watch that begins at a broker that is already cut off must end too, also for a client that does not doubt it. */
async function lateWatch(drill: FailureDrillFixture): Promise<void> {
  await createQueue(drill, [1, 0], [0, 1]);
  await cutOffAndWait(drill, 2);
  const { transport } = await drill.world.boot('latecomer');
  let code: string | undefined;
  transport
    .dial(simulatedBrokerGrpcAddress(2))
    .subscribe(
      MetadataService.watchMetadata,
      { topics: [] },
      { onMessage: () => undefined, onEnd: (error) => (code = error?.code) },
    );
  await drill.world.until('the watch ends', () => code === 'LEADER_NOT_AVAILABLE', 3_000);
}

/** A worker whose handler computes in steps keeps its jobs while it is connected, and stops them in time when it is not. */
async function steppingWorker(drill: FailureDrillFixture): Promise<void> {
  const { world, prng } = drill;
  await createQueue(drill, [1, 0], [0, 1]);
  const starts = await startBothJobs(drill, {});
  const step = async (stepMs: number): Promise<void> => {
    world.process('one').pause();
    await world.sleep(stepMs);
    world.process('one').resume();
    await world.sleep(1);
  };
  for (const stepMs of [800, 800, 800, 800, 6_000, 2_500, 2_500, 2_500, 800, 800, 800])
    await step(stepMs);
  const isRunning = (): boolean => starts.some(({ signal }) => !signal.aborted);
  assertInSimulation(
    !starts.some(({ signal }) => signal.aborted),
    'a blocked worker has dropped its jobs',
  );
  const stepMs = prng.between(700, 800);
  const cutMs = world.nowMs;
  world.cut('one', drill.cluster.hosts);
  while (isRunning()) {
    assertInSimulation(
      world.nowMs - cutMs < 2_500,
      'S8: a worker that is cut off goes on with its jobs',
    );
    await step(stepMs);
  }
}

/** Creates a topic whose two partitions have one job each, and puts the queue's coordinators on `coordinators`. */
async function createQueue(
  drill: FailureDrillFixture,
  replicas: readonly number[],
  coordinators: readonly number[],
): Promise<void> {
  const { admin } = drill.client;
  await admin.createTopic({ topic: DEFAULT_WORKLOAD_TOPIC, assignment: [replicas, replicas] });
  await admin.queues.create(QUEUE, { topics: [DEFAULT_WORKLOAD_TOPIC] });
  const partitions = COORDINATORS.map((topic) => ({ topic, partition: 0, replicas: coordinators }));
  await admin.moves.start({ partitions });
  await drill.until('the coordinators have moved', () =>
    COORDINATORS.every((topic) => drill.partitionOf(topic).replicas.length === 2),
  );
  const jobs = [0, 1].map((partition) => ({
    topic: DEFAULT_WORKLOAD_TOPIC,
    partition,
    key: 'key',
    value: 'job',
  }));
  await drill.client.producer().send(jobs);
  drill.world.tally.acknowledged += jobs.length;
}

async function cutOffAndWait(drill: FailureDrillFixture, id: number): Promise<void> {
  drill.cluster.isolate(id, { out: true, into: true }, ['client']);
  await drill.until('the broker has lost its lease', () => !drill.cluster.serves(id));
  await drill.world.sleep(2_000);
}

async function moveLeader(drill: FailureDrillFixture, replicas: readonly number[]): Promise<void> {
  await drill.client.admin.moves.start({
    partitions: [{ topic: DEFAULT_WORKLOAD_TOPIC, partition: 0, replicas }],
  });
  await drill.client.admin.electLeaders();
  await drill.untilLedBy(defined(replicas[0], 'the preferred leader'));
}

/** The worker "one" starts both jobs. Then the worker "other" joins, and waits. */
async function startBothJobs(drill: FailureDrillFixture, options: WorkerOptions): Promise<Start[]> {
  const starts: Start[] = [];
  await work(drill, 'one', starts, options);
  await drill.until('both jobs run', () => starts.length === 2);
  await work(drill, 'other', starts, { informant: 0 });
  return starts;
}

async function work(
  { world, cluster }: FailureDrillFixture,
  by: string,
  starts: Start[],
  options: WorkerOptions,
): Promise<void> {
  const ports = await world.boot(by);
  const transport = altered(ports.transport, options);
  const client = await Relevo.over(
    { ...ports, transport, codecs: simulatedCodecs },
    { brokers: cluster.addresses },
  );
  const queue = client.queue({ group: QUEUE, topics: [DEFAULT_WORKLOAD_TOPIC] });
  const handler = ({ partition, signal }: Omit<Start, 'by'>): Promise<never> => {
    if (starts.some((each) => each.partition === partition && !each.signal.aborted))
      world.fail(new Error(`S8: "${by}" has got a key whose job still runs`));
    starts.push({ by, partition, signal });
    return new Promise(() => undefined);
  };
  queue.run({ by: 'key', concurrency: 2, handler }).catch((error: unknown) => world.fail(error));
  await queue.start();
}

function altered(transport: Transport, { informant, isOlder }: WorkerOptions): Transport {
  const source =
    informant === undefined ? undefined : transport.dial(simulatedBrokerGrpcAddress(informant));
  const ignoring = <Response>(events: StreamEvents<Response>): StreamEvents<Response> => ({
    ...events,
    onMessage: (response) => events.onMessage({ ...response, leaders: [], lost: [] }),
  });
  const dial: Transport['dial'] = (address, expected): RpcChannel => {
    const channel = transport.dial(address, expected);
    const to = ({ path }: { readonly path: string }): RpcChannel =>
      path.endsWith('Metadata') ? (source ?? channel) : channel;
    return {
      address,
      call: (method, request, callOptions) => to(method).call(method, request, callOptions),
      subscribe: (method, request, events) => to(method).subscribe(method, request, events),
      open: (method, events) => channel.open(method, isOlder === true ? ignoring(events) : events),
      close: () => channel.close(),
    };
  };
  return { dial, listen: transport.listen.bind(transport), probe: transport.probe.bind(transport) };
}
