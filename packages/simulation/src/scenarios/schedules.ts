/**
 * Checks that each tick of a schedule gives exactly one record (invariant E1). A run passes through
 * the night in which Berlin's clocks go forward. Then most brokers die in the middle of a tick, and
 * return seven months later, as the clocks go back. In both nights, brokers fail during ticks, their
 * clocks differ and jump, and clients repeat and change declarations.
 */
import { defined } from '@relevo/base/assert';
import { tickOf } from '@relevo/client';
import type { ScheduleOptions } from '@relevo/client';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import type { LeaderPartitionState } from '@relevo/replicas/partition-io';
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { beginOutage, killNodesAtOnce, runOutage } from '../faults/outages.ts';
import type { NodeOutageKind } from '../faults/outages.ts';
import { visitRecordsUntil, repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import type { Prng } from '../world/prng.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../world/simulated-process.ts';

const [MINUTE_MS, WEEK_MS] = [60_000, 7 * 86_400_000];
/** In Berlin, 2:00 becomes 3:00 at the first of these times, and 3:00 becomes 2:00 at the second. */
const [SPRING_MS, AUTUMN_MS] = [Date.UTC(2026, 2, 29, 1), Date.UTC(2026, 9, 25, 1)];
const SKEW_MS = 2_000;
const FORGET_MS = 3_000;
const timeZone = 'Europe/Berlin';

const series = (fromMs: number, toMs: number, stepMs: number): number[] =>
  Array.from({ length: Math.floor((toMs - fromMs) / stepMs) + 1 }, (_, at) => fromMs + at * stepMs);
const thrice = (fromMs: number, ...minutes: number[]): number[] =>
  minutes.flatMap((minute) => [0, 20_000, 40_000].map((ms) => fromMs + minute * MINUTE_MS + ms));
const SUMMER_SUNDAYS = series(SPRING_MS + WEEK_MS, AUTUMN_MS, WEEK_MS).map(
  (ms) => ms - 60 * MINUTE_MS,
);

/** Cron schedules, each with all its ticks up to a minute after the clocks go back. */
const CRONS: readonly (readonly [ScheduleOptions, readonly number[]])[] = [
  [{ name: 'all', cron: '0 2 * * SUN', timeZone, catchUp: 'all' }, [SPRING_MS, ...SUMMER_SUNDAYS]],
  [{ name: 'latest', cron: '0 2 * * SUN', timeZone }, [SPRING_MS, ...SUMMER_SUNDAYS.slice(-1)]],
  [{ name: 'none', cron: '0 2 * * SUN', timeZone, catchUp: 'none' }, [SPRING_MS]],
  [
    { name: 'recurring', cron: '*/20 0 2,3 * 3,10 0L', timeZone, catchUp: 'all' },
    [...thrice(SPRING_MS, 0), ...thrice(AUTUMN_MS, -60, 0)],
  ],
];
/** Clients switch one schedule between these timings, which all tick at each even second. */
const CHANGING = [{ everyMs: 2_000 }, { cron: '*/2 * * * * *', timeZone }].map(
  (timing): ScheduleOptions => ({ name: 'changing', catchUp: 'none', ...timing }),
);

export const schedulesScenario: Scenario = scriptedScenario(
  'schedules',
  async ({ world, prng, start }) => {
    // In some runs, logs forget producers during the long outage. Their other faults are only
    // crashes, because a write that is delayed for longer than that memory can be stored twice.
    const forgets = prng.chance(0.5);
    const outages: NodeOutageKind[] = forgets
      ? ['kill', 'powerCut']
      : ['kill', 'stop', 'pause', 'mute', 'isolate', 'deaf'];
    const rig = await start({
      settings: () => (forgets ? { 'producer.id.expiration.ms': `${FORGET_MS}` } : {}),
    });
    const { cluster, client } = rig;
    await client.admin.createTopic({
      topic: DEFAULT_WORKLOAD_TOPIC,
      partitions: 1,
      config: { 'retention.ms': -1 },
    });
    const night = new ScheduleRun(rig, prng);
    night.setClocks(SPRING_MS - 5_000);
    const { nextMs: firstMs } = await night.declare(prng.pick(CHANGING));
    await Promise.all(CRONS.map(([options]) => night.declare(options)));
    // Change a schedule while all clocks are behind the tick that it has just written.
    await night.untilWrite(DEFAULT_WORKLOAD_TOPIC);
    for (const id of cluster.ids) cluster.process(id).clock.wallOffsetMs -= 500;
    for (const options of CHANGING) await night.declare(options);
    if (!forgets && prng.chance(0.5)) await night.delayTick();
    const springEndMs = await night.injectFaults(SPRING_MS, outages);

    const coordinator = await night.untilWrite(SCHEDULES_TOPIC);
    const survivor = prng.chance(0.85) ? await night.untilWrite(DEFAULT_WORKLOAD_TOPIC) : undefined;
    const down = cluster.ids.filter((id) => id === coordinator || id !== survivor);
    await killNodesAtOnce(cluster, down, 'lose');
    const downMs = night.nowMs + SKEW_MS;
    if (forgets) await world.sleep(FORGET_MS);
    night.setClocks(AUTUMN_MS - 5_000);
    await cluster.start(down);
    await cluster.untilReady();
    const endMs = await night.injectFaults(AUTUMN_MS, outages);

    const found = await readTicks(rig);
    world.tally.acknowledged = [...found.values()].flat().length;
    // The ticks that were due just before the long outage, or about a minute before its end, may be missed.
    const required = [
      ...series(firstMs, springEndMs, 2_000),
      ...series(AUTUMN_MS - 30_000, endMs, 2_000),
    ];
    const allowed = [
      ...series(firstMs, downMs, 2_000),
      ...series(AUTUMN_MS - 68_000, night.nowMs + SKEW_MS, 2_000),
    ];
    failOnAnomalies([
      ...anomalies('changing', found, required, allowed),
      ...CRONS.flatMap(([{ name }, ticks]) => [
        ...anomalies(
          name,
          found,
          ticks.filter((ms) => ms <= endMs),
          ticks,
        ),
      ]),
    ]);
  },
);

class ScheduleRun {
  readonly #rig: SimulatedClusterFixture;
  readonly #prng: Prng;
  #offsetMs = 0;

  constructor(rig: SimulatedClusterFixture, prng: Prng) {
    this.#rig = rig;
    this.#prng = prng;
  }

  get nowMs(): number {
    return SIMULATION_START_WALL_CLOCK_MS + this.#rig.world.nowMs + this.#offsetMs;
  }

  /** Sets each broker's wall clock to about this time. */
  setClocks(timeMs: number): void {
    const { cluster } = this.#rig;
    this.#offsetMs += timeMs - this.nowMs;
    for (const id of cluster.ids)
      cluster.process(id).clock.wallOffsetMs =
        this.#offsetMs + this.#prng.between(-SKEW_MS, SKEW_MS);
  }

  declare(options: ScheduleOptions): Promise<{ readonly nextMs: number }> {
    return this.#rig.client
      .producer()
      .schedule({ topic: DEFAULT_WORKLOAD_TOPIC, value: options.name }, options);
  }

  /** Injects faults. Returns a time after `changeMs` up to which the cluster says that all ticks are written. */
  async injectFaults(changeMs: number, outages: readonly NodeOutageKind[]): Promise<number> {
    const [{ world, cluster, client }, prng] = [this.#rig, this.#prng];
    const stop = repeatUntilStopped(async () => {
      const both = [prng.pick(CHANGING), prng.pick(CRONS)[0]].map((one) => this.declare(one));
      await Promise.allSettled([...both, world.sleep(prng.between(200, 1_500))]);
    });
    for (let round = prng.integer(1, 2); round > 0; round--) {
      const leader = await this.untilWrite(
        prng.chance(0.3) ? DEFAULT_WORKLOAD_TOPIC : SCHEDULES_TOPIC,
      );
      const victim = prng.chance(0.7) ? leader : prng.pick(cluster.ids);
      const kind = prng.pick(outages);
      await runOutage(cluster, victim, kind, prng.between(500, 3_500));
      this.setClocks(this.nowMs);
    }
    await stop();
    const endMs = Math.max(this.nowMs, changeMs);
    const catchUp = async (): Promise<void> => {
      while ((await client.admin.schedules.list()).some(({ nextMs }) => nextMs <= endMs))
        await world.sleep(300);
    };
    await world.within('all schedules have caught up', LIVENESS_TIMEOUT_MS, catchUp());
    return endMs;
  }

  /** Cuts the coordinator off as it sends a tick's record, so that the record arrives after its successor has written that tick. */
  async delayTick(): Promise<void> {
    const { world, cluster } = this.#rig;
    const cutOff = new Promise<() => void>((resolve) => {
      let isArmed = true;
      cluster.watchBrokers(({ relay: { producer } }, id) => {
        const write = producer.joinRun.bind(producer);
        producer.joinRun = (...call) => {
          if (isArmed) resolve(beginOutage(cluster, id, 'isolate', []));
          isArmed = false;
          return write(...call);
        };
      });
    });
    const heal = await world.within('a tick is sent', LIVENESS_TIMEOUT_MS, cutOff);
    const before = this.#highWatermarkOf(DEFAULT_WORKLOAD_TOPIC);
    await world.until(
      'the next coordinator has written',
      () => this.#highWatermarkOf(DEFAULT_WORKLOAD_TOPIC) > before,
      LIVENESS_TIMEOUT_MS,
    );
    heal();
    await cluster.untilReady();
  }

  /** Waits until the topic's leader commits a record, and returns that broker. */
  async untilWrite(topic: string): Promise<number> {
    const { world } = this.#rig;
    const before = this.#highWatermarkOf(topic);
    for (const endMs = world.nowMs + LIVENESS_TIMEOUT_MS; world.nowMs < endMs;) {
      const logs = this.#logsOf(topic);
      const leader = logs.findIndex((log) => log && log.highWatermark > before);
      if (leader >= 0) return leader;
      // Look closely during a write, so that a fault strikes before the messages that follow it arrive.
      await world.sleep(logs.some((log) => log && log.logEndOffset > before) ? 0.05 : 2);
    }
    throw new Error(`nothing is written to ${topic}`);
  }

  #highWatermarkOf(topic: string): number {
    return Math.max(...this.#logsOf(topic).map((log) => log?.highWatermark ?? -1));
  }

  /** For each broker: the topic's first partition, if that broker takes itself for the leader. */
  #logsOf(topic: string): (LeaderPartitionState | undefined)[] {
    const { cluster } = this.#rig;
    return cluster.ids.map((id) => {
      const { image, partitions } = defined(cluster.parts(id), 'a started broker');
      return partitions.led({ topicId: image().topicsByName.get(topic)?.id ?? '', partition: 0 });
    });
  }
}

/** Returns the planned times of each schedule's records, in the order of the log. */
async function readTicks(rig: SimulatedClusterFixture): Promise<Map<string, number[]>> {
  const [end] = await rig.client.admin.listOffsets({ topic: DEFAULT_WORKLOAD_TOPIC });
  const found = new Map<string, number[]>();
  await visitRecordsUntil(rig, { topics: [DEFAULT_WORKLOAD_TOPIC], from: 'earliest' }, (record) => {
    const { schedule, plannedMs } = defined(tickOf(record), 'the headers of a tick');
    found.set(schedule, [...(found.get(schedule) ?? []), plannedMs]);
    return record.offset + 1 === end?.offset;
  });
  return found;
}

function* anomalies(
  name: string,
  found: ReadonlyMap<string, readonly number[]>,
  required: readonly number[],
  allowed: readonly number[],
): Generator<string> {
  const ticks = found.get(name) ?? [];
  const tick = (ms: number): string => `"${name}" at ${new Date(ms).toISOString()} (E1)`;
  for (const ms of required) if (!ticks.includes(ms)) yield `lost-tick: ${tick(ms)}`;
  for (const [at, ms] of ticks.entries()) {
    if (!allowed.includes(ms)) yield `unplanned-tick: ${tick(ms)}`;
    else if (ticks.indexOf(ms) < at) yield `duplicate-tick: ${tick(ms)}`;
    else if (ms < (ticks[at - 1] ?? 0)) yield `reordered-tick: ${tick(ms)}`;
  }
}
