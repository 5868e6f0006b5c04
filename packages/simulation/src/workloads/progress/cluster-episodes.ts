/** Faults of the cluster in the scenario `progress`. */
import { beginOutage } from '../../faults/outages.ts';
import { LIVENESS_TEST_PARTITION_COUNTS } from './applications.ts';
import { hangNextHandler, restartAppProcess } from './client-episodes.ts';
import { FAULT_DURATION_MS } from './episode.ts';
import type { FaultEpisode, FaultEpisodeContext } from './episode.ts';
import type { ApplicationProcess } from './service.ts';

/** The node that is only a controller, in the runs that have one. */
export const DEDICATED_CONTROLLER_NODE_ID = 3;
/** A broker has lost its lease, and has been replaced as a leader, this long after it was cut off. */
const FENCED_AFTER_MS = 3_000;
/** A client tries a silent broker for a second, so it has tried all three after this long. */
const STEERS_MS = 2_500;
const FLOOD_RECORDS = 40;

/** Registers that a broker is gone. Others take over, but the topic `audit` cannot do without it. */
function brokerIsGone({ progress }: FaultEpisodeContext, what: string): () => void {
  progress.noteTransientProblem({ what });
  const end = progress.begin({
    what: 'audit is below min.insync.replicas',
    touches: ({ topic, output }) => topic === 'audit' || output === 'audit',
    causes: ['unavailable', 'buffer-full'],
  });
  return () => {
    end();
    progress.noteTransientProblem({ what: 'the broker is back' });
  };
}

/** Restarts a process while it reaches only the third broker, so that it watches the metadata there if it may. */
async function steerWatch(
  setting: FaultEpisodeContext,
  service: ApplicationProcess,
): Promise<void> {
  const { world, cluster, leader, successor } = setting;
  const mend = world.cut(service.host, [cluster.hostOf(leader), cluster.hostOf(successor)]);
  const restarted = restartAppProcess(setting, service);
  await Promise.race([restarted, world.sleep(1_000 + STEERS_MS)]);
  mend();
  await restarted;
}

/**
 * The third broker is cut off from its peers but not from clients, and some clients begin to watch
 * it. Then the leaders move by plan between the other two. `holdsJob`: a worker runs a job meanwhile.
 */
export const staleMetadataWatchEpisode =
  ({ holdsJob }: { readonly holdsJob: boolean }): FaultEpisode =>
  async (setting) => {
    const { world, prng, cluster, client, progress, applications } = setting;
    const { leader, successor, third } = setting;
    const ends = [
      await beginOutage(cluster, third, 'isolate', []),
      brokerIsGone(setting, `broker ${third} is cut off from its peers`),
    ];
    await world.sleep(FENCED_AFTER_MS);
    const [holder, rival] = holdsJob ? applications.servicesOf('workers') : [];
    const victims = holder
      ? [holder]
      : applications.services.filter(({ host }) => host === 'mailer' || prng.chance(0.5));
    // Without its rival, the steered worker is sure to get the next job.
    if (rival) await applications.kill(rival);
    await Promise.all(victims.map((service) => steerWatch(setting, service)));
    const hang = holder && (await hangNextHandler(setting, [holder]));
    if (rival) await restartAppProcess(setting, rival);
    await world.sleep(prng.between(1_000, 4_000));

    const replicas = [successor, leader, third];
    const partitions = Object.entries(LIVENESS_TEST_PARTITION_COUNTS).flatMap(([topic, length]) =>
      Array.from({ length }, (_, partition) => ({ topic, partition, replicas })),
    );
    const endMove = progress.begin({ what: 'the leaders move by plan' });
    await client.admin.moves.start({ partitions });
    const hasMoved = (): boolean => cluster.partitions('jobs')[0]?.leader === successor;
    await world.until('the preferred leader is elected', hasMoved, FAULT_DURATION_MS);
    endMove();
    await world.sleep(FAULT_DURATION_MS);
    hang?.end();
    for (const end of ends) end();
  };

/** A broker is lost, and the writer sends more than its buffer holds to the topic that needs all replicas. */
export const fullProducerBufferEpisode: FaultEpisode = async (setting) => {
  const { world, prng, cluster, applications, bufferBytes } = setting;
  const id = prng.pick(cluster.ids);
  const kind = prng.pick(['kill', 'stop', 'silentPowerCut'] as const);
  const ends = [
    brokerIsGone(setting, `${kind} of broker ${id}`),
    await beginOutage(cluster, id, kind),
  ];
  await world.sleep(prng.between(0, FENCED_AFTER_MS));
  const value = 'x'.repeat(Math.ceil((1.1 * bufferBytes) / FLOOD_RECORDS));
  for (let sent = 0; sent < FLOOD_RECORDS; sent++) applications.send({ topic: 'audit', value });
  // Small records could slip into the room that the last large one has left.
  applications.send({ topic: 'mails', value });
  await world.sleep(FAULT_DURATION_MS);
  for (const end of ends) end();
};

/** The only controller is killed. Queues, transactions and records with an id wait for it, and all else goes on. */
export const lostControllerEpisode: FaultEpisode = async ({
  world,
  cluster,
  progress,
  applications,
}) => {
  const waiting = ['workers', 'mailer', 'processor', 'writer of ids'];
  progress.noteTransientProblem({ what: 'the leases end' });
  const ends = [
    progress.begin({
      what: 'there is no controller',
      touches: ({ application }) => waiting.includes(application),
      causes: ['unavailable'],
    }),
    await beginOutage(cluster, DEDICATED_CONTROLLER_NODE_ID, 'kill'),
  ];
  await world.sleep(FENCED_AFTER_MS);
  applications.send({ topic: 'events', key: 'dora', value: 'once', id: 'order-1' });
  await world.sleep(FAULT_DURATION_MS);
  for (const end of ends) end();
};

/** One broker is lost, which only `audit` may notice, or two are, which stops everything. */
export const lostBrokersEpisode: FaultEpisode = async (setting) => {
  const { world, prng, cluster, progress } = setting;
  const first = prng.pick(cluster.ids);
  const ids = prng.chance(0.5) ? [first] : cluster.ids.filter((id) => id !== first);
  const kind = prng.pick(['kill', 'silentPowerCut', 'freeze', 'isolate'] as const);
  const what = `${kind} of broker ${ids.join(' and ')}`;
  const ends = [
    ids.length === 1
      ? brokerIsGone(setting, what)
      : progress.begin({ what, causes: ['unavailable', 'disconnected'] }),
  ];
  for (const id of ids) ends.push(await beginOutage(cluster, id, kind, []));
  await world.sleep(FAULT_DURATION_MS);
  for (const end of ends) end();
};

/** Each broker is stopped and started in turn. No client may report anything. */
export const rollingRestartEpisode: FaultEpisode = async ({ world, prng, cluster, progress }) => {
  const end = progress.begin({ what: 'a rolling restart' });
  for (const id of cluster.ids) {
    const boot = await beginOutage(cluster, id, 'stop');
    await world.sleep(prng.between(0, 1_500));
    boot();
    await cluster.until(() => cluster.healthProblems());
    await world.sleep(prng.between(0, 2_500));
  }
  end();
};
