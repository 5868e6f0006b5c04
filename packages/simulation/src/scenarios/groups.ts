/**
 * A group whose members join, leave, crash, freeze and are cut off, while brokers and with them the group's coordinator fail
 * too. Each record must be processed, in order by key, and no partition may have two owners. Only abrupt ends may cause
 * repeats. In the end the members that are left share the partitions evenly, and everything is processed.
 */
import { GroupWorkload } from '../workloads/group-workload.ts';
import type { GroupInstance } from '../workloads/group-member.ts';
import type { RunFigures, RunOptions } from './failover.ts';
import { KAFKA_SETTINGS } from '../workloads/kafka/kafka-clients.ts';
import type { Prng } from '../world/prng.ts';
import { CLUSTER_SECRET, SimulatedCluster, hostOf } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';

const START_WITHIN_MS = 30_000;
const WITHIN_MS = 120_000;
const SESSION_TIMEOUT_MS = 6_000;
const SETTINGS = {
  'offsets.topic.num.partitions': '2',
  'group.consumer.session.timeout.ms': String(SESSION_TIMEOUT_MS),
  'group.consumer.heartbeat.interval.ms': '500',
  'group.consumer.disconnect.grace.ms': '1500',
};

const MEMBER_FAULTS = ['kill', 'freeze', 'cut off', 'cut out', 'cut into'] as const;
const BROKER_FAULTS = ['kill', 'power', 'freeze', 'stop'] as const;

export async function groupsRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const world = new World({
    seed,
    clockDrift: 0.005,
    ...(options.onLog === undefined ? {} : { onLog: options.onLog }),
  });
  const run = new GroupsRun(world, options.speaksKafka ?? false);
  await world.run(() => run.run());
  return run.figures();
}

class GroupsRun {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #cluster: SimulatedCluster;
  readonly #group: GroupWorkload;
  /** Without abrupt ends no record may be processed twice. */
  readonly #isGentle: boolean;
  readonly #coverage: Record<string, number> = {};
  /** Those that are frozen or cut off at the moment. */
  readonly #hurtMembers = new Set<string>();

  /** `speaksKafka`: some members, or all, speak the Kafka protocol. */
  constructor(world: World, speaksKafka: boolean) {
    this.#world = world;
    this.#prng = world.prng.split('groups');
    const partitions = this.#prng.integer(1, 8);
    this.#isGentle = this.#prng.chance(0.2);
    this.#cluster = new SimulatedCluster(world, {
      secrets: () => [CLUSTER_SECRET],
      settings: () => ({ ...SETTINGS, ...(speaksKafka && KAFKA_SETTINGS) }),
    });
    this.#group = new GroupWorkload(world, this.#prng, {
      topic: 'orders',
      group: 'billing',
      brokers: this.#cluster.addresses,
      partitions,
      keys: 10,
      workMs: this.#prng.pick([1, 20, 200]),
      isGentle: this.#isGentle,
      speaksKafka,
    });
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#group.sent, unknown: 0, failed: 0 },
      ...{ failoverMs: [], wholeMs: [], elections: 0 },
      events: trace.events,
      virtualMs: nowMs,
      coverage: { ...this.#coverage, repeated: this.#group.ledger.repeated },
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#cluster.bootAll();
    await this.#allServe(START_WITHIN_MS);
    const client = await connectClient(world, 'client', this.#cluster.addresses);
    await this.#group.start(client);
    for (let round = this.#prng.integer(4, 10); round > 0; round--) {
      await world.sleep(this.#prng.integer(0, 3_000));
      await this.#disturb();
      await this.#group.checkCommitted(client);
    }
    await this.#group.stopSending();
    await world.until('no member is hurt', () => this.#hurtMembers.size === 0, WITHIN_MS);
    await this.#group.finish(client);
    await client.close();
  }

  async #disturb(): Promise<void> {
    const running = this.#group.members.filter(
      ({ name, process }) => process.alive && !this.#hurtMembers.has(name),
    );
    const away = this.#group.members.filter(({ process }) => !process.alive);
    const kinds: string[] = [];
    if (away.length > 0) kinds.push('join', 'join');
    if (running.length > 1) kinds.push('leave');
    if (!this.#isGentle) kinds.push('broker');
    if (!this.#isGentle && running.length > 0) kinds.push('member', 'member');
    if (kinds.length === 0) return;
    const kind = this.#prng.pick(kinds);
    if (kind === 'join') {
      const member = this.#prng.pick(away);
      this.#count('join', member.name);
      member.boot();
    } else if (kind === 'leave') {
      const member = this.#prng.pick(running);
      this.#count('leave', member.name);
      await this.#world.within(`${member.name} leaves`, WITHIN_MS, member.stop());
    } else if (kind === 'member') {
      await this.#hurt(this.#prng.pick(running));
    } else {
      await this.#hurtBroker();
    }
  }

  async #hurt({ name, process }: GroupInstance): Promise<void> {
    const fault = this.#prng.pick(MEMBER_FAULTS);
    this.#count(fault, name);
    const forMs = this.#prng.pick([300, 2_000, SESSION_TIMEOUT_MS, 2 * SESSION_TIMEOUT_MS]);
    if (fault === 'kill') {
      const silent = this.#prng.chance(0.3);
      await process.kill({ unsynced: 'keep', silent });
      return;
    }
    this.#hurtMembers.add(name);
    if (fault === 'freeze') process.pause();
    else this.#setCut(name, fault, true);
    const restored = this.#world.sleep(this.#prng.between(0, forMs)).then(() => {
      if (fault === 'freeze') process.resume();
      else this.#setCut(name, fault, false);
      this.#hurtMembers.delete(name);
    });
    // Otherwise something else happens meanwhile, for example to its coordinator.
    const next = this.#prng.pick(['wait', 'wait', 'hurt a broker', 'go on'] as const);
    if (next === 'wait') await restored;
    if (next === 'hurt a broker') await this.#hurtBroker();
  }

  #setCut(name: string, how: (typeof MEMBER_FAULTS)[number], isCut: boolean): void {
    for (const host of this.#cluster.hosts) {
      if (how !== 'cut into') this.#world.network.setBlocked(name, host, isCut);
      if (how !== 'cut out') this.#world.network.setBlocked(host, name, isCut);
    }
  }

  async #hurtBroker(): Promise<void> {
    const id = this.#prng.pick(this.#cluster.ids);
    const process = this.#cluster.process(id);
    const fault = this.#prng.pick(BROKER_FAULTS);
    this.#count(`broker ${fault}`, hostOf(id));
    if (fault === 'freeze') {
      process.pause();
      await this.#world.sleep(this.#prng.integer(100, 4_000));
      process.resume();
    } else {
      if (fault === 'stop') await this.#cluster.stop(id);
      else await process.kill({ unsynced: fault === 'power' ? 'lose' : 'keep' });
      await this.#world.sleep(this.#prng.integer(0, 3_000));
      this.#cluster.boot(id);
    }
    await this.#allServe(WITHIN_MS);
  }

  #count(fault: string, target: string): void {
    this.#coverage[fault] = (this.#coverage[fault] ?? 0) + 1;
    this.#world.note('fault', target, fault);
  }

  async #allServe(withinMs: number): Promise<void> {
    const serves = (id: number): boolean => {
      const node = this.#cluster.process(id).alive ? this.#cluster.node(id) : undefined;
      return node !== undefined && node.unready() === undefined;
    };
    await this.#world.until('all brokers serve', () => this.#cluster.ids.every(serves), withinMs);
  }
}
