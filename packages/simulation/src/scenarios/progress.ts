/**
 * A writer, a plain reader, a group, a processor and queue workers run through one long fault.
 * Each of them must move, or say truly why not (`../checkers/progress-checker.ts`).
 * Two workers must never run one key at once (`../checkers/key-exclusion-checker.ts`).
 */
import { defined } from '@relevo/base/assert';
import { KeyMutualExclusionChecker } from '../checkers/key-exclusion-checker.ts';
import {
  ClientProgressChecker,
  POST_FAULT_RECOVERY_GRACE_MS,
} from '../checkers/progress-checker.ts';
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import {
  SIMULATED_CLUSTER_SECRET,
  LIVENESS_TIMEOUT_MS,
  simulatedBrokerGrpcAddress,
} from '../cluster/simulated-cluster.ts';
import {
  LivenessTestClientApps,
  LIVENESS_TEST_PARTITION_COUNTS,
  LIVENESS_TEST_READER_NAMES,
} from '../workloads/progress/applications.ts';
import type { LivenessTestReaderName } from '../workloads/progress/applications.ts';
import * as clients from '../workloads/progress/client-episodes.ts';
import * as brokers from '../workloads/progress/cluster-episodes.ts';
import type { FaultEpisode, FaultEpisodeBrokers } from '../workloads/progress/episode.ts';
import { repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import type { Prng } from '../world/prng.ts';

interface Profile {
  readonly episode: FaultEpisode;
  /** The reader that the episode needs. Each other one runs in some seeds. */
  readonly needs?: LivenessTestReaderName;
}

export const PROGRESS_SCENARIO_PROFILES: Readonly<Record<string, Profile>> = {
  'stale-holder': {
    episode: brokers.staleMetadataWatchEpisode({ holdsJob: true }),
    needs: 'workers',
  },
  'stale-watches': {
    episode: brokers.staleMetadataWatchEpisode({ holdsJob: false }),
    needs: 'mailer',
  },
  'late-timers': { episode: clients.blockedEventLoopEpisode, needs: 'workers' },
  'full-buffer': { episode: brokers.fullProducerBufferEpisode },
  'no-controller': { episode: brokers.lostControllerEpisode },
  'lost-brokers': { episode: brokers.lostBrokersEpisode },
  'lost-clients': { episode: clients.lostClientsEpisode },
  'hanging-handlers': { episode: clients.hangingHandlersEpisode },
  'failing-handlers': { episode: clients.failingHandlersEpisode },
  'rolling-restart': { episode: brokers.rollingRestartEpisode },
  'no-fault': { episode: clients.noFaultEpisode, needs: 'reader' },
};

const BROKERS = [0, 1, 2];
const SETTINGS = {
  // The partitions of a member that dies unseen wait for this long, and no living client knows why.
  'group.consumer.session.timeout.ms': '6000',
  'offsets.topic.num.partitions': '1',
  'share.coordinator.state.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
};
const DEFAULT_BUFFER_BYTES = 32 * 1024 * 1024;
const SMALL_BUFFER_BYTES = 256 * 1024;
const LOOK_MS = 250;

export const clientProgressScenario: Scenario = (seed, options = {}) =>
  scriptedScenario('progress', async ({ world, prng, start }) => {
    const drawn = prng.pick(Object.keys(PROGRESS_SCENARIO_PROFILES));
    const name = options.profile ?? drawn;
    const { episode, needs } = defined(PROGRESS_SCENARIO_PROFILES[name], `the profile ${name}`);
    world.note('phase', 'scenario', name);
    world.count(`progress: ${name}`);
    const hasOwnController = name === 'no-controller';
    const rig = await start({
      ...(hasOwnController && {
        brokers: BROKERS.length + 1,
        voters: [brokers.DEDICATED_CONTROLLER_NODE_ID],
      }),
      secrets: () => [SIMULATED_CLUSTER_SECRET],
      settings: (id) =>
        id === brokers.DEDICATED_CONTROLLER_NODE_ID
          ? { ...SETTINGS, 'process.roles': 'controller' }
          : SETTINGS,
    });
    const roles = await createTopics(rig, prng);

    const nowMs = (): number => world.nowMs;
    const progress = new ClientProgressChecker(nowMs, (what) => world.count(what));
    const keys = new KeyMutualExclusionChecker(nowMs);
    // It takes a second of real time to fill the default producers' buffer, so most seeds use a small one.
    const isSmall = name === 'full-buffer' && prng.chance(0.8);
    const sure = needs ?? prng.pick(LIVENESS_TEST_READER_NAMES);
    const applications = new LivenessTestClientApps(
      {
        world,
        prng: prng.split('work'),
        brokers: BROKERS.map(simulatedBrokerGrpcAddress),
        progress,
        keys,
      },
      {
        readers: LIVENESS_TEST_READER_NAMES.filter((reader) => reader === sure || prng.chance(0.5)),
        output: prng.pick(['copies', 'copies', 'audit'] as const),
        bufferBytes: isSmall ? SMALL_BUFFER_BYTES : undefined,
      },
    );
    const untilWell = async (): Promise<void> => {
      const sinceMs = world.nowMs + 1_000;
      const isWell = (): boolean => world.nowMs > sinceMs && progress.isHealthySince(sinceMs);
      await rig.cluster.until(
        () => (isWell() ? [] : ['C4: not all is well']),
        2 * POST_FAULT_RECOVERY_GRACE_MS,
      );
    };
    await applications.start(rig.client);
    await untilWell();

    const stopChecking = repeatUntilStopped(() => {
      failOnAnomalies([...keys.check(), ...progress.check()]);
      return world.sleep(LOOK_MS);
    });
    await world.sleep(prng.between(0, 2_000));
    const bufferBytes = isSmall ? SMALL_BUFFER_BYTES : DEFAULT_BUFFER_BYTES;
    await episode({ ...rig, ...roles, prng, progress, keys, applications, bufferBytes });
    world.note('phase', 'scenario', 'healed');
    await untilWell();
    await rig.cluster.until(() => rig.cluster.healthProblems());
    await untilWell();
    await world.within('the checks end', LIVENESS_TIMEOUT_MS, stopChecking());
    await Promise.all(applications.services.map((service) => service.kill()));
  })(seed, options);

/** Creates the topics, all with the same leader. */
async function createTopics(
  { client }: SimulatedClusterFixture,
  prng: Prng,
): Promise<FaultEpisodeBrokers> {
  const leader = prng.pick(BROKERS);
  const successor = prng.pick(BROKERS.filter((id) => id !== leader));
  const third = prng.pick(BROKERS.filter((id) => id !== leader && id !== successor));
  for (const [topic, length] of Object.entries(LIVENESS_TEST_PARTITION_COUNTS)) {
    const assignment = Array.from({ length }, () => [leader, successor, third]);
    const config = { 'min.insync.replicas': topic === 'audit' ? '3' : '2' };
    await client.admin.createTopic({ topic, assignment, config });
  }
  return { leader, successor, third };
}
