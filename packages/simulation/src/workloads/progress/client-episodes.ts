/** Faults of the applications in the scenario `progress`, and states of theirs that only look like faults. */
import { defined } from '@relevo/base/assert';
import { assertInSimulation } from '../../cluster/run.ts';
import { beginEventLoopStalls } from '../../faults/late-timers.ts';
import { FAULT_DURATION_MS, isConsumedByAppProcess } from './episode.ts';
import type { FaultEpisode, FaultEpisodeContext } from './episode.ts';
import type { HandledRecordOrJob, ApplicationProcess } from './service.ts';

/** `health()` reports a handler after 30 s, and looks at the handlers every 2 s. */
const HANG_REPORTED_WITHIN_MS = 36_000;
const STEPS_MS = [300, 600, 700, 800, 800];

interface Hang {
  readonly service: ApplicationProcess;
  readonly signal: AbortSignal | undefined;
  readonly end: () => void;
}

/** Makes the next handler that one of these processes calls hang, until `end` or its signal. Resolves when it hangs. */
export async function hangNextHandler(
  { world, progress }: FaultEpisodeContext,
  services: readonly ApplicationProcess[],
): Promise<Hang> {
  const hanging = Promise.withResolvers<Hang>();
  const released = Promise.withResolvers<void>();
  const hang = async (
    service: ApplicationProcess,
    record: HandledRecordOrJob,
    signal?: AbortSignal,
  ): Promise<void> => {
    for (const each of services) each.extraBehaviour = undefined;
    const { host } = service;
    world.note('fault', host, `hangs at ${record.offset} of ${record.topic}-${record.partition}`);
    // A loop, which has no signal, takes one record at a time, so all of its partitions wait.
    const isLoop = signal === undefined;
    const endTrouble = progress.begin({
      what: `a handler of ${host} hangs`,
      host,
      touches: (lane) =>
        isConsumedByAppProcess(service)(lane) && (isLoop || lane.partition === record.partition),
      causes: isLoop ? ['hanging', 'unread'] : ['hanging', 'holding'],
      isCulprit: (partition, offset) => partition === record.partition && offset === record.offset,
      reportedWithinMs: HANG_REPORTED_WITHIN_MS,
      holdsRecord: true,
    });
    const end = (): void => released.resolve();
    signal?.addEventListener('abort', end);
    hanging.resolve({ service, signal, end });
    await released.promise;
    endTrouble();
  };
  for (const service of services)
    service.extraBehaviour = (record, signal) => hang(service, record, signal);
  return world.within('a handler is called', FAULT_DURATION_MS, hanging.promise);
}

export const hangingHandlersEpisode: FaultEpisode = async (setting) => {
  const { world, prng, applications } = setting;
  const names = applications.readers.filter((_, at) => at === 0 || prng.chance(0.6));
  const hangs = await Promise.all(
    names.map((name) => hangNextHandler(setting, applications.servicesOf(name))),
  );
  await world.sleep(HANG_REPORTED_WITHIN_MS + 1_000);
  for (const { end } of hangs) end();
};

/** All handlers of some applications throw, as if their database were down. */
export const failingHandlersEpisode: FaultEpisode = async ({
  world,
  prng,
  progress,
  applications,
}) => {
  const names = applications.readers.filter((name) => name !== 'reader' && prng.chance(0.7));
  const ends = names.map((name) => {
    const failed = new Set<string>();
    for (const service of applications.servicesOf(name)) {
      service.extraBehaviour = ({ partition, offset }) => {
        failed.add(`${partition} ${offset}`);
        return Promise.reject(new Error('the database is down'));
      };
    }
    return progress.begin({
      what: `the handlers of "${name}" fail`,
      touches: ({ application }) => application === name,
      causes: ['failing', 'holding'],
      isCulprit: (partition, offset) => failed.has(`${partition} ${offset}`),
    });
  });
  await world.sleep(FAULT_DURATION_MS);
  for (const service of applications.services) service.extraBehaviour = undefined;
  for (const end of ends) end();
};

function blockInSteps(
  { world, prng, progress, keys }: FaultEpisodeContext,
  service: ApplicationProcess,
): () => void {
  const stepMs = prng.pick(STEPS_MS);
  const what = `${service.host} computes in steps of ${stepMs} ms`;
  const ends = [
    beginEventLoopStalls(world, service.host, service.timers, stepMs),
    progress.begin({ what, touches: isConsumedByAppProcess(service) }),
  ];
  keys.blockMs.set(service.host, stepMs);
  return () => ends.forEach((end) => end());
}

function cutOff(
  { world, cluster, progress, keys }: FaultEpisodeContext,
  service: ApplicationProcess,
): () => void {
  const { host } = service;
  world.note('fault', host, 'is cut off');
  keys.cutOff(host);
  const ends = [
    world.cut(host, cluster.hosts),
    progress.begin({
      what: `${host} is cut off`,
      host,
      touches: isConsumedByAppProcess(service),
      causes: ['disconnected', 'unavailable'],
      mustBeTold: true,
    }),
  ];
  return () => ends.forEach((end) => end());
}

/** Processes compute in long steps, and a worker keeps its job through that. Then they are cut off too. */
export const blockedEventLoopEpisode: FaultEpisode = async (setting) => {
  const { world, prng, applications } = setting;
  const hang = await hangNextHandler(setting, applications.servicesOf('workers'));
  const others = applications.services.filter(({ host }) => !host.startsWith('workers'));
  const victims = [hang.service, prng.pick(others)];
  const ends = victims.map((service) => blockInSteps(setting, service));
  await world.sleep(prng.pick([2_000, FAULT_DURATION_MS - 2_000]) + prng.between(0, 2_000));
  const reason = String(hang.signal?.reason);
  assertInSimulation(
    hang.signal?.aborted === false,
    `C5 lost-job: ${hang.service.host} is only slow: ${reason}`,
  );
  ends.push(...victims.map((service) => cutOff(setting, service)));
  await world.sleep(FAULT_DURATION_MS);
  for (const end of [...ends, hang.end]) end();
};

/** One process is cut off from all brokers, and another is killed and started. A worker may hold a job meanwhile. */
export const lostClientsEpisode: FaultEpisode = async (setting) => {
  const { world, prng, applications } = setting;
  const workers = applications.servicesOf('workers');
  const hang = workers.length > 0 ? await hangNextHandler(setting, workers) : undefined;
  await world.sleep(prng.between(0, 500));
  const cut = hang && prng.chance(0.5) ? hang.service : prng.pick(applications.services);
  const mend = cutOff(setting, cut);
  if (cut !== hang?.service) hang?.end();
  const others = applications.services.filter((service) => service !== cut);
  await Promise.all([
    world.sleep(FAULT_DURATION_MS),
    restartAppProcess(setting, prng.pick(others)),
  ]);
  mend();
};

/** Kills a process and starts it again. */
export async function restartAppProcess(
  { world, prng, progress, applications }: FaultEpisodeContext,
  service: ApplicationProcess,
): Promise<void> {
  const { host } = service;
  const what = `${host} restarts`;
  const end = progress.begin({
    what,
    host,
    touches: isConsumedByAppProcess(service),
    causes: ['starting'],
  });
  await applications.kill(service);
  await world.sleep(prng.between(0, 1_000));
  await service.start();
  end();
}

/** No fault: readers are idle or paused, a job is delayed, and then a backlog shrinks slowly. */
export const noFaultEpisode: FaultEpisode = async ({ world, prng, progress, applications }) => {
  const consumer = defined(applications.consumer, 'the reader runs');
  const resume = progress.begin({
    what: 'the reader is paused',
    touches: ({ application }) => application === 'reader',
    reportedWithinMs: Infinity,
  });
  consumer.pause();
  await world.sleep(1_500);
  applications.isWriting = false;
  const idleMs = prng.pick([8_000, 35_000]);
  for (const topic of ['jobs', 'mails'] as const)
    applications.send({ topic, value: 'reminder' }, idleMs - 1_000);
  await world.sleep(idleMs);
  consumer.resume();
  resume();
  await world.sleep(1_000);
  for (const service of applications.services) service.extraBehaviour = () => service.sleep(400);
  for (let sent = 0; sent < 25; sent++)
    for (const topic of ['events', 'jobs', 'mails'] as const)
      applications.send({ topic, partition: 0, key: 'anna', value: 'backlog' });
  await world.sleep(FAULT_DURATION_MS);
  for (const service of applications.services) service.extraBehaviour = undefined;
  applications.isWriting = true;
};
