/** The faults for containers, each with a way to undo it. */
import { errorMessageOf } from '@relevo/base/errors';
import type { Relevo } from '@relevo/client';
import { activeController } from '../../../lib/active-controller.ts';
import { until } from '../../../lib/wait.ts';
import { DATA } from './broker-container.ts';
import { FaultMissed, PROXY_PORT } from './container-cluster.ts';
import type { ContainerBroker, ContainerCluster } from './container-cluster.ts';
import { toxiproxy } from './tools.ts';

/** Which broker a fault hits. Determined when the fault starts. */
export type Role = 'leader' | 'controller' | 'follower' | 'leaderAndController' | 'all';

/** The cluster that a fault needs. */
export type Setting =
  /** Brokers with volumes. */
  | 'plain'
  /** Data directories in memory, and adjustable clocks. */
  | 'laboratory'
  /** Brokers that run the image of the previous commit. */
  | 'previous';

export interface FaultKind {
  readonly name: string;
  readonly role: Role;
  readonly setting: Setting;
  /** Starts the fault. Resolves with a function that undoes it. */
  readonly inject: (victim: ContainerBroker, scene: Scene) => Promise<Undo>;
  /** Duration, ms. Random plans vary it. */
  readonly lastsMs: number;
  /**
   * Within this time after its last acknowledgement, ms, every partition must acknowledge again.
   */
  readonly ackWithinMs: number;
}

export interface Scene {
  readonly cluster: ContainerCluster;
  /** Resolves when all replicas are in sync and all preferred leaders lead. */
  readonly untilWhole: () => Promise<void>;
  /** The image that a rolling upgrade installs. */
  readonly image: string;
}

/** Throws a `FaultMissed` if the fault had no effect. */
export type Undo = () => Promise<void>;

const kill = async (victim: ContainerBroker): Promise<Undo> => {
  await victim.kill();
  return () => victim.start();
};
const freeze = async (victim: ContainerBroker): Promise<Undo> => {
  await victim.freeze();
  return () => victim.thaw();
};
const cutOff = async (victim: ContainerBroker): Promise<Undo> => {
  await victim.disconnect();
  return () => victim.connect();
};
/** The broker no longer receives from the other brokers, or they no longer receive from it. */
const oneWay =
  (chain: 'INPUT' | 'OUTPUT') =>
  async (victim: ContainerBroker, { cluster }: Scene): Promise<Undo> => {
    const side = chain === 'INPUT' ? '--source' : '--destination';
    const rules: string[][] = [];
    for (const other of cluster.brokers) {
      if (other !== victim) rules.push([chain, side, await other.ip(), '--jump', 'DROP']);
    }
    return victim.filter(...rules);
  };
const lossy = (victim: ContainerBroker): Promise<Undo> =>
  victim.filter([
    ...['INPUT', '--protocol', 'tcp', '--match', 'statistic', '--mode', 'random'],
    ...['--probability', '0.05', '--jump', 'DROP'],
  ]);
const narrow = (victim: ContainerBroker): Promise<Undo> =>
  victim.filter([
    ...['INPUT', '--protocol', 'tcp', '--match', 'hashlimit', '--hashlimit-above', '16kb/s'],
    ...['--hashlimit-mode', 'srcip', '--hashlimit-name', `relevo-${victim.id}`, '--jump', 'DROP'],
  ]);
const restart = async (victim: ContainerBroker): Promise<Undo> => {
  await victim.stop();
  return () => victim.start();
};
const restartEmpty = async (victim: ContainerBroker): Promise<Undo> => {
  await victim.kill();
  await victim.wipe();
  return () => victim.start();
};
const killAll = async (_: ContainerBroker, { cluster }: Scene): Promise<Undo> => {
  await Promise.all(cluster.brokers.map((broker) => broker.kill()));
  return async () => {
    await Promise.all(cluster.brokers.map((broker) => broker.start()));
  };
};

/** Delays what others send to the broker, and its answers, by 100 to 200 ms. */
const slow = async (victim: ContainerBroker): Promise<Undo> => {
  const api = ['-host', '127.0.0.1', '-port', PROXY_API_PORT];
  const undo = await victim.intercept(toxiproxy(), ...api);
  const listen = `0.0.0.0:${PROXY_PORT}`;
  const proxy = { name: 'broker', listen, upstream: '127.0.0.1:9093', enabled: true };
  const latency = { type: 'latency', attributes: { latency: 150, jitter: 50 } };
  await until('the proxy to answer', async () => {
    await ask(victim, '/proxies', proxy);
    return true;
  });
  for (const stream of ['upstream', 'downstream']) {
    await ask(victim, '/proxies/broker/toxics', { ...latency, name: stream, stream });
  }
  return undo;
};
const PROXY_API_PORT = '29094';

/** Calls the proxy's API from within the container. */
const ask = (victim: ContainerBroker, path: string, body: object): Promise<string> =>
  fetchInside(victim, `http://127.0.0.1:${PROXY_API_PORT}${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
  });

const fetchInside = (victim: ContainerBroker, url: string, options: object): Promise<string> =>
  victim.exec(
    ...['node', '--input-type=module', '--eval'],
    `const answer = await fetch(${JSON.stringify(url)}, ${JSON.stringify(options)});
     console.log(await answer.text());
     process.exit(answer.ok ? 0 : 1);`,
  );

/** A broker measures its free space every 5 s, even if it appends nothing. */
const SHORTAGE_WITHIN_MS = 20_000;

/**
 * Fills the disk completely with a foreign file, until the broker has noticed. It may be well again
 * before the fault ends, because it then deletes its journal.
 */
const fillDisk = async (victim: ContainerBroker): Promise<Undo> => {
  const undo: Undo = async () => {
    await victim.exec('rm', `${DATA}/ballast`);
  };
  let metrics = '';
  const isRefusing = async (): Promise<boolean> => {
    // `cat` fails when the disk is full.
    await victim.exec('sh', '-c', `cat /dev/zero >>${DATA}/ballast || true`);
    metrics = await fetchInside(victim, 'http://127.0.0.1:9094/metrics', {});
    return /^relevo_appends_refused\S* [1-9]/m.test(metrics);
  };
  try {
    await until(`${victim.name} to refuse appends`, isRefusing, {
      deadlineMs: SHORTAGE_WITHIN_MS,
      everyMs: 500,
      state: () => metrics.match(/^relevo_(appends_refused|disk_\w+_bytes).*/gm),
    });
  } catch (error) {
    await undo();
    throw new FaultMissed(errorMessageOf(error));
  }
  return undo;
};

const setClock =
  (offsetSeconds: number) =>
  async (victim: ContainerBroker): Promise<Undo> => {
    await victim.setClock(offsetSeconds);
    return async () => {
      const timeMs = Number(await victim.exec('node', '--print', 'Date.now()'));
      await victim.setClock(0);
      if (Math.abs(timeMs - Date.now() - offsetSeconds * 1000) < 10_000) return;
      throw new FaultMissed(`the clock of ${victim.name} shows ${new Date(timeMs).toISOString()}`);
    };
  };

/** One broker after the other, each when the cluster is healthy again. */
const upgrade = async (_: ContainerBroker, scene: Scene): Promise<Undo> => {
  for (const broker of scene.cluster.brokers) {
    const before = await broker.imageId();
    await broker.upgrade(scene.image);
    if ((await broker.imageId()) === before) {
      throw new FaultMissed(`${broker.name} already ran ${scene.image} before the upgrade`);
    }
    await scene.untilWhole();
  }
  return () => Promise.resolve();
};

/** `ackWithinMs` is shorter than the fault, so the other brokers must acknowledge. */
const plain = { setting: 'plain', lastsMs: 6_000, ackWithinMs: 5_000 } as const;
const laboratory = { setting: 'laboratory', lastsMs: 5_000, ackWithinMs: 4_000 } as const;
/** With all brokers down, nobody can acknowledge until they are back. */
const ALL_ACK_WITHIN_MS = 20_000;
const HOUR_S = 3600;

export const FAULTS: readonly FaultKind[] = [
  { ...plain, name: 'kill-leader', role: 'leader', inject: kill, lastsMs: 3_000 },
  { ...plain, name: 'kill-controller', role: 'controller', inject: kill, lastsMs: 3_000 },
  { ...plain, name: 'kill-both', role: 'leaderAndController', inject: kill, lastsMs: 3_000 },
  { ...plain, name: 'freeze-leader', role: 'leader', inject: freeze },
  { ...plain, name: 'cut-off-leader', role: 'leader', inject: cutOff },
  { ...plain, name: 'cut-off-follower', role: 'follower', inject: cutOff },
  { ...plain, name: 'cut-off-controller', role: 'controller', inject: cutOff },
  { ...plain, name: 'leader-hears-nobody', role: 'leader', inject: oneWay('INPUT') },
  { ...plain, name: 'leader-is-not-heard', role: 'leader', inject: oneWay('OUTPUT') },
  { ...plain, name: 'lossy-leader', role: 'leader', inject: lossy },
  { ...plain, name: 'narrow-leader', role: 'leader', inject: narrow },
  { ...plain, name: 'slow-leader', role: 'leader', inject: slow },
  { ...plain, name: 'restart-leader', role: 'leader', inject: restart, lastsMs: 500 },
  { ...plain, name: 'empty-volume', role: 'leader', inject: restartEmpty, lastsMs: 1_000 },
  {
    setting: 'plain',
    name: 'kill-all',
    role: 'all',
    inject: killAll,
    lastsMs: 1_000,
    ackWithinMs: ALL_ACK_WITHIN_MS,
  },
  { ...laboratory, name: 'disk-full-leader', role: 'leader', inject: fillDisk },
  { ...laboratory, name: 'disk-full-follower', role: 'follower', inject: fillDisk },
  { ...laboratory, name: 'disk-full-controller', role: 'controller', inject: fillDisk },
  { ...laboratory, name: 'clock-ahead', role: 'leader', inject: setClock(HOUR_S) },
  { ...laboratory, name: 'clock-behind', role: 'leader', inject: setClock(-HOUR_S) },
  { ...laboratory, name: 'clock-of-controller', role: 'controller', inject: setClock(HOUR_S) },
  {
    setting: 'previous',
    name: 'rolling-upgrade',
    role: 'all',
    inject: upgrade,
    lastsMs: 0,
    ackWithinMs: 3_000,
  },
];

export interface Stage {
  readonly cluster: ContainerCluster;
  readonly relevo: Relevo;
  readonly topic: string;
  readonly untilWhole: () => Promise<void>;
}

/** How many elections to hold until the active controller is a broker that fits. */
const ELECTIONS_MAX = 10;

/**
 * Returns a broker with the role. If none has it, stops and starts the active controller until one
 * does.
 */
export async function victimOf(
  role: Role,
  { cluster, relevo, topic, untilWhole }: Stage,
  pick: (count: number) => number,
): Promise<ContainerBroker> {
  for (let election = 0; election < ELECTIONS_MAX; election++) {
    const controllerId = await activeController(relevo);
    const { partitions } = await relevo.admin.describeTopic(topic);
    const leaders = new Set(partitions.map(({ leader }) => leader));
    const fits = cluster.brokers.filter(({ id }) => {
      const [leads, controls] = [leaders.has(id), id === controllerId];
      switch (role) {
        case 'leader':
          return leads && !controls;
        case 'follower':
          return !leads && !controls;
        case 'leaderAndController':
          return controls && leads;
        case 'controller':
        case 'all':
          return controls;
      }
    });
    const victim = fits[pick(fits.length)];
    if (victim !== undefined) return victim;
    const controller = cluster.broker(controllerId);
    await controller.stop();
    await controller.start();
    await untilWhole();
  }
  throw new Error(`no broker has the role ${role} after ${ELECTIONS_MAX} elections`);
}
