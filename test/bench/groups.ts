/**
 * `npm run bench -- groups [--quick] [--only heartbeats,commits,failover,load] [--json FILE] [--profile DIR]
 * [--offsets-per-s N] [--offsets-partitions N]`
 *
 * What groups cost on three brokers on this machine. `--profile DIR` keeps their logs and CPU profiles.
 *
 * - heartbeats: the CPU time of the brokers while 5,000 members in 1,000 groups are idle
 * - commits: how many offsets are committed per second, 20 in each request, and the latency
 * - failover: how long it takes until heartbeats and commits are answered again after the coordinator was killed
 * - load: how long a broker takes to load 1,000,000 committed offsets, and how late the heartbeats
 *   of other groups are meanwhile
 */
import { copyFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import {
  GroupsService,
  commitOffsetsRequest,
  committedOffset,
} from '@relevo/rpc/gen/client/groups';
import { createIoPorts } from '@relevo/runtime/ports';
import { printFigures, type Figures, type Bars } from '../lib/figures.ts';
import { chosen, writeJson } from '../lib/command.ts';
import { LONG_TIMEOUTS, nowMs, processCost, TestCluster } from '../lib/cluster.ts';
import { GroupConnections, GroupMember } from '../lib/group-members.ts';
import { pause, until } from '../lib/wait.ts';
import { Committers } from './committers.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    only: { type: 'string' },
    json: { type: 'string' },
    profile: { type: 'string' },
    // More than the bar, so that the latency is that of a loaded cluster.
    'offsets-per-s': { type: 'string' },
    // With fewer, more commits share a sync.
    'offsets-partitions': { type: 'string' },
  },
});

const GROUPS = values.quick ? 5 : 1000;
const MEMBERS_PER_GROUP = 5;
const CONNECTIONS = values.quick ? 3 : 50;
const PARTITIONS = values.quick ? 20 : 200;
const BROKERS = 3;
const MEASURED_MS = values.quick ? 300 : 20_000;
/** The share of the usual pauses and warm-ups. */
const SETTLING = values.quick ? 0.05 : 1;
const OFFSETS_PER_REQUEST = 20;
/** Groups that commit. */
const COMMITTERS = values.quick ? 5 : 100;
const OFFERED_OFFSETS_PER_S = Number(values['offsets-per-s'] ?? (values.quick ? 2000 : 24_000));
const OFFSETS_PARTITIONS = values.quick ? BROKERS : 50;
const COMMIT_SETTINGS = {
  'offsets.topic.num.partitions': Number(values['offsets-partitions'] ?? OFFSETS_PARTITIONS),
};
/** Requests without an answer. */
const WAITING_MAX = 2_000;
/** Each has committed an offset for every partition. */
const LOADED_GROUPS = values.quick ? 10 : 5000;
const WRITERS = 16;
/** `group.consumer.heartbeat.interval.ms`. */
const HEARTBEAT_MS = 1000;
const DEADLINE_MS = 30_000;

interface Setup {
  readonly cluster: TestCluster;
  readonly connections: GroupConnections;
  readonly transport: ReturnType<typeof createIoPorts>['transport'];
}

async function onCluster<Result>(
  settings: Readonly<Record<string, number>>,
  measure: (setup: Setup) => Promise<Result>,
): Promise<Result> {
  const profile = values.profile;
  const cluster = await TestCluster.start({
    brokers: BROKERS,
    settings: {
      ...(values.quick && LONG_TIMEOUTS),
      'offsets.topic.num.partitions': OFFSETS_PARTITIONS,
      ...settings,
    },
    ...(profile !== undefined && {
      nodeArguments: (id) => ['--cpu-prof', `--cpu-prof-dir=${profile}/broker-${id}`],
    }),
  });
  const { transport } = createIoPorts();
  const connections = new GroupConnections(
    transport,
    cluster.bootstrap,
    Math.ceil(CONNECTIONS / BROKERS),
  );
  try {
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    await relevo.admin.createTopic({ topic: 'bench', partitions: PARTITIONS });
    await relevo.close();
    return await measure({ cluster, connections, transport });
  } finally {
    connections.close();
    if (profile !== undefined) {
      await Promise.all(cluster.brokers.map((broker) => broker.stop()));
      for (const { id, logFile } of cluster.brokers) {
        copyFileSync(logFile, `${profile}/broker-${id}.log`);
      }
    }
    await cluster.destroy();
  }
}

const cpuMs = ({ brokers }: TestCluster): number =>
  brokers.reduce((sum, { pid }) => sum + (pid === undefined ? 0 : processCost(pid).cpuMs), 0);

async function joined(connections: GroupConnections, groups: number): Promise<GroupMember[]> {
  const members: GroupMember[] = [];
  for (let group = 0; group < groups; group++) {
    for (let member = 0; member < MEMBERS_PER_GROUP; member++) {
      const memberId = `member-${group}-${member}`;
      members.push(
        new GroupMember(connections, { group: `group-${group}`, memberId, topics: ['bench'] }),
      );
    }
    if (group % 10 === 9) await pause(10);
  }
  const share = PARTITIONS / MEMBERS_PER_GROUP;
  await until(
    'all members have their share',
    () => members.every(({ partitions }) => partitions.length === share),
    {
      everyMs: 500,
      deadlineMs: 60_000,
      state: () =>
        members
          .filter(({ partitions }) => partitions.length !== share)
          .map(({ group, partitions, epoch, fenced }) => [group, epoch, partitions.length, fenced]),
    },
  );
  return members;
}

const PARTS: Readonly<Record<string, () => Promise<Figures>>> = {
  heartbeats: () =>
    onCluster({}, async ({ cluster, connections }) => {
      const idleFrom = cpuMs(cluster);
      await pause(3000 * SETTLING);
      const idle = (cpuMs(cluster) - idleFrom) / (3000 * SETTLING);
      const members = await joined(connections, GROUPS);
      await pause(2000 * SETTLING);
      for (const member of members) member.forgetGaps();
      const before = members.reduce((sum, { heartbeats }) => sum + heartbeats, 0);
      const startMs = nowMs();
      const startCpuMs = cpuMs(cluster);
      await pause(MEASURED_MS);
      const tookMs = nowMs() - startMs;
      const cpu = (cpuMs(cluster) - startCpuMs) / tookMs;
      const after = members.reduce((sum, { heartbeats }) => sum + heartbeats, 0);
      const longest = Math.max(...members.map(({ longestGapMs }) => longestGapMs));
      for (const member of members) member.vanish();
      return {
        members: members.length,
        heartbeatsPerS: ((after - before) / tookMs) * 1000,
        idleCpuPercentOfACore: idle * 100,
        heartbeatsCpuPercentOfACore: cpu * 100,
        heartbeatsLongestGapMs: longest,
      };
    }),

  commits: () =>
    onCluster(COMMIT_SETTINGS, async ({ cluster, connections }) => {
      const committers = new Committers(connections, 'bench');
      let failed = 0;
      const commit = async (number: number, dueMs: number): Promise<number> => {
        const first = (number * OFFSETS_PER_REQUEST) % PARTITIONS;
        const partitions = Array.from({ length: OFFSETS_PER_REQUEST }, (_, at) => first + at);
        await committers.commit(number % COMMITTERS, partitions, number);
        return nowMs() - dueMs;
      };
      // Offered at a constant rate, so that a slow answer does not lower the load. What cannot be sent in
      // time counts from when it was due.
      const offered = async (
        forMs: number,
      ): Promise<{ readonly latencies: number[]; readonly tookMs: number }> => {
        const latencies: number[] = [];
        const running = new Set<Promise<void>>();
        const startMs = nowMs();
        const everyMs = (1000 * OFFSETS_PER_REQUEST) / OFFERED_OFFSETS_PER_S;
        for (let sent = 0; sent * everyMs < forMs;) {
          for (; running.size < WAITING_MAX && sent * everyMs < nowMs() - startMs; sent++) {
            const one = commit(sent, startMs + sent * everyMs).then(
              (ms) => void latencies.push(ms),
              () => void (failed += 1),
            );
            running.add(one);
            void one.then(() => running.delete(one));
          }
          await pause(1);
        }
        await Promise.all(running);
        return { latencies, tookMs: nowMs() - startMs };
      };
      // The coordinators load first.
      for (let group = 0; group < COMMITTERS; group++) await commit(group, nowMs());
      await offered(2000 * SETTLING);
      const startCpuMs = cpuMs(cluster);
      const ownCpu = process.cpuUsage();
      const { latencies, tookMs } = await offered(MEASURED_MS);
      const brokersCpuMs = cpuMs(cluster) - startCpuMs;
      const { user, system } = process.cpuUsage(ownCpu);
      for (const [reason, times] of committers.failures) {
        console.log(`  ${times} requests failed with ${reason} and were sent again`);
      }
      const sorted = latencies.toSorted((one, other) => one - other);
      const quantile = (part: number): number => sorted[Math.floor(sorted.length * part)] ?? NaN;
      if (failed > 0) throw new Error(`${failed} requests were never answered`);
      return {
        committedOffsetsPerS: ((latencies.length * OFFSETS_PER_REQUEST) / tookMs) * 1000,
        commitP50Ms: quantile(0.5),
        commitP99Ms: quantile(0.99),
        commitMaxMs: quantile(0.999999),
        commitsBrokersCpuPercentOfACore: (brokersCpuMs / tookMs) * 100,
        commitsClientCpuPercentOfACore: (user + system) / 10 / tookMs,
      };
    }),

  failover: () =>
    onCluster({}, async ({ cluster, connections }) => {
      const members = await joined(connections, Math.min(GROUPS, 20));
      const address = await connections.find('group-0');
      const victim = cluster.brokers.find((broker) => broker.address === address);
      const own: GroupMember[] = [];
      for (const member of members) {
        if ((await connections.find(member.group)) === address) own.push(member);
      }
      const heartbeats = new Map(own.map((member) => [member, member.heartbeats]));
      await victim?.kill();
      const startMs = nowMs();
      const commits = own.map(async (member) => {
        const partition = member.assignment[0]?.partitions[0] ?? 0;
        await member.commit('bench', new Map([[partition, 1]]));
        return nowMs() - startMs;
      });
      const answered = own.map(async (member) => {
        const before = heartbeats.get(member) ?? 0;
        await until('heartbeats', () => member.heartbeats > before, { everyMs: 5 });
        return nowMs() - startMs;
      });
      const figures = {
        failoverMembers: own.length,
        failoverHeartbeatsMs: Math.max(...(await Promise.all(answered))),
        failoverCommitsMs: Math.max(...(await Promise.all(commits))),
        failoverFenced: own.reduce((sum, { fenced }) => sum + fenced, 0),
      };
      for (const member of members) member.vanish();
      return figures;
    }),

  load: () =>
    // One partition for each broker, so that others heartbeat where the state is loaded.
    onCluster({ 'offsets.topic.num.partitions': BROKERS }, async ({ cluster, connections }) => {
      const address = await connections.find('any');
      const names = Array.from({ length: 4 * LOADED_GROUPS + 100 }, (_, at) => `loaded-${at}`);
      const ofKilled: string[] = [];
      const ofOthers: string[] = [];
      for (const group of names) {
        const isHere = (await connections.find(group)) === address;
        (isHere ? ofKilled : ofOthers).push(group);
        if (ofKilled.length === LOADED_GROUPS) break;
      }
      const writers = Array.from({ length: WRITERS }, async () => {
        for (let group = ofKilled.pop(); group !== undefined; group = ofKilled.pop()) {
          const offsets = Array.from({ length: PARTITIONS }, (_, partition) =>
            committedOffset({ topic: 'bench', partition, offset: partition }),
          );
          const request = commitOffsetsRequest({ group, memberEpoch: -1, offsets });
          await connections
            .to(address)
            .call(GroupsService.commitOffsets, request, { deadlineMs: DEADLINE_MS });
        }
      });
      await Promise.all(writers);
      const members = ofOthers
        .slice(0, 50)
        .map(
          (group) => new GroupMember(connections, { group, memberId: 'one', topics: ['bench'] }),
        );
      const isUp = (member: GroupMember): boolean => member.heartbeats > 5 * SETTLING;
      await until('the others are members', () => members.every(isUp));
      for (const member of members) member.forgetGaps();
      await cluster.brokers.find((broker) => broker.address === address)?.kill();
      const records = LOADED_GROUPS * PARTITIONS;
      const loaded = await until('another broker has loaded the offsets', () =>
        cluster.brokers
          .flatMap((broker) => broker.logLines())
          .find(
            (line) =>
              line.event === 'a coordinator has loaded' && Number(line['records']) >= records,
          ),
      );
      await pause(1500 * SETTLING);
      const gaps = members.map(({ longestGapMs }) => longestGapMs - HEARTBEAT_MS);
      for (const member of members) member.vanish();
      return {
        loadedOffsets: records,
        loadS: Number(loaded['tookMs']) / 1000,
        heartbeatsLateMs: Math.max(...gaps),
      };
    }),
};

const BARS: Bars = {
  heartbeatsCpuPercentOfACore: 50,
  committedOffsetsPerS: { least: 20_000 },
  commitP99Ms: 50,
  failoverHeartbeatsMs: 1000,
  failoverCommitsMs: 1000,
  failoverFenced: 0,
  heartbeatsLateMs: 300,
  loadS: 5,
};

export async function run(): Promise<boolean> {
  const figures: Figures = {};
  for (const [name, part] of chosen('part', values.only, PARTS)) {
    console.log(`${name} …`);
    Object.assign(figures, await part());
  }
  const missed = printFigures('', figures, BARS);
  writeJson(values.json, figures);
  // A quick run is too short for a verdict.
  return missed.length === 0 || values.quick;
}
