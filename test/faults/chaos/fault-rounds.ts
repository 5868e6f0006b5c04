/**
 * Sends the input in rounds of two seconds, with one fault in the middle of each. Faults hit brokers and instances in turn.
 * A broker is only hit when all brokers are ready. The input waits for that, so a slow machine sees as many faults.
 */
import { randomInt } from 'node:crypto';
import type { Relevo } from '@relevo/client';
import { coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import type { BrokerProcess } from '../../lib/cluster.ts';
import { DEADLINE_MS, pause, until } from '../../lib/wait.ts';
import type { Context } from './figures.ts';
import type { Fleet } from './fleet.ts';
import { clockMs } from './group-events.ts';

export const ROUND_MS = 2000;
const SEND_EVERY_MS = 10;
const BROKER_DEAD_MS = 500;
/** Longer than the session of a broker, so it loses its partitions without knowing. */
const BROKER_FROZEN_MS = 2500;
/** Of sessions, transactions and locks. */
export const TIMEOUT_MS = 4000;
/** An instance wakes up as a zombie. */
const INSTANCE_FROZEN_MS = TIMEOUT_MS + 2000;

export interface Input {
  /** Default: that of the scenario. */
  readonly topic?: string;
  readonly key: string;
  readonly value: string;
}

export interface FaultPlan {
  readonly faults: number;
  readonly input: readonly Input[];
  readonly fleet: Fleet;
  /** By the name of a role: finds a broker that has it now. */
  readonly roles: Readonly<Record<string, () => Promise<number>>>;
  /** Called before the first fault, until it is above 0. */
  readonly finished: () => Promise<number>;
  /** `turn` counts from 0. Default: kills and freezes in turn. */
  readonly instanceFault?: (turn: number) => Promise<Fault>;
  readonly onAcknowledged?: (record: Input) => void;
}

/** Sends the input, or its start. Resolves with the number of records sent, when all are acknowledged. */
export type Feed = (context: Context, plan: FaultPlan) => Promise<number>;

export interface Fault {
  readonly what: string;
  /** Resolves when the fault is over. */
  readonly run: () => Promise<void> | void;
}

/** A `Feed` that sends all input. Resolves when all faults are over too. */
export async function sendUnderFaults(context: Context, plan: FaultPlan): Promise<number> {
  const { cluster, relevo, topic, say } = context;
  const producer = relevo.producer({ lingerMs: 1 });
  const pending: Promise<unknown>[] = [];
  const failures: unknown[] = [];
  const watch = (work: Promise<unknown> | void): Promise<unknown> => {
    const ended = Promise.resolve(work).catch((error: unknown) => failures.push(error));
    pending.push(ended);
    return ended;
  };
  const send = (round: number): Promise<void> => {
    const endOf = (rounds: number): number =>
      Math.ceil((plan.input.length * rounds) / (plan.faults + 1));
    const records = plan.input
      .slice(endOf(round), endOf(round + 1))
      .map((each) => ({ topic, ...each }));
    return spread(
      records,
      (part) =>
        void watch(
          producer.send(part).then(() => part.forEach((each) => plan.onAcknowledged?.(each))),
        ),
    );
  };

  await send(0);
  await plan.fleet.ready();
  await until('the first finished record', async () => (await plan.finished()) > 0);
  const brokerFaults = brokerFaultsOf(context, plan);
  const startMs = clockMs();
  let brokerIsBack: Promise<unknown> = Promise.resolve();
  for (let round = 1; round <= plan.faults && failures.length === 0; round++) {
    const isForBroker = round % 2 === 1;
    if (isForBroker) await brokerIsBack;
    const sent = send(round);
    await pause(ROUND_MS / 2);
    const fault = isForBroker
      ? (await brokerFaults.next()).value
      : await (plan.instanceFault?.(round / 2 - 1) ?? instanceFault(plan.fleet, round % 4 === 0));
    say(`${((clockMs() - startMs) / 1000).toFixed(1).padStart(5)} s  ${fault.what}`);
    const over = watch(fault.run());
    if (isForBroker) brokerIsBack = over;
    await sent;
  }
  await Promise.all(pending);
  if (failures.length > 0) throw failures[0];
  await producer.close();
  await cluster.ready();
  return plan.input.length;
}

/** Waits as long as `finished` grows. Returns how many of `total` are left. */
export async function drain(
  context: Context,
  total: number,
  finished: () => Promise<number>,
): Promise<number> {
  let most = 0;
  let grewMs = clockMs();
  while (most < total && clockMs() - grewMs < DEADLINE_MS) {
    await pause(250);
    const count = await until('the progress of the group', finished);
    if (count > most) [most, grewMs] = [count, clockMs()];
  }
  checkBrokers(context);
  return Math.abs(total - most);
}

/** The leader of the partition that `key` belongs to in a coordinator's topic. Without a key, of any partition. */
export async function leaderOf(relevo: Relevo, topic: string, key?: string): Promise<number> {
  const { partitions } = await relevo.admin.describeTopic(topic);
  const chosen =
    key === undefined
      ? anyOf(partitions)
      : partitions[coordinatorPartitionOfGroup(key, partitions.length)];
  return chosen?.leader ?? -1;
}

export const anyOf = <Item>(items: readonly Item[]): Item | undefined =>
  items[randomInt(Math.max(1, items.length))];

/** Hands out the items evenly over one round. */
export async function spread<Item>(
  items: readonly Item[],
  take: (part: Item[]) => void,
): Promise<void> {
  const startMs = clockMs();
  for (let taken = 0, share = 0; share < 1;) {
    await pause(SEND_EVERY_MS);
    share = Math.min(1, (clockMs() - startMs) / ROUND_MS);
    const due = Math.ceil(items.length * share);
    if (due > taken) take(items.slice(taken, due));
    taken = due;
  }
}

/** Each role is killed once and frozen once, in random order, before any fault is repeated. */
export async function* brokerFaultsOf(
  context: Context,
  { roles }: Pick<FaultPlan, 'roles'>,
): AsyncGenerator<Fault, never> {
  const { cluster } = context;
  for (;;) {
    const faults = Object.entries(roles).flatMap(([role, find]) =>
      Object.entries({ kill: killBroker, freeze }).map(([verb, hit]) => ({
        role,
        find,
        verb,
        hit,
        order: Math.random(),
      })),
    );
    for (const { role, find, verb, hit } of faults.toSorted((a, b) => a.order - b.order)) {
      await cluster.ready();
      checkBrokers(context);
      const broker = await until(`the ${role}`, async () => cluster.broker(await find()));
      yield { what: `${verb} the ${role}, broker ${broker.id}`, run: () => hit(broker) };
    }
  }
}

export async function killBroker(broker: BrokerProcess): Promise<void> {
  await broker.kill();
  await pause(BROKER_DEAD_MS);
  broker.start();
}

async function freeze(broker: BrokerProcess): Promise<void> {
  broker.signal('SIGSTOP');
  await pause(BROKER_FROZEN_MS);
  broker.signal('SIGCONT');
}

export async function instanceFault(fleet: Fleet, freezes: boolean): Promise<Fault> {
  const victim = await until('an instance that works', () => anyOf(fleet.working));
  return freezes
    ? { what: `freeze ${victim.name}`, run: () => fleet.freeze(victim, INSTANCE_FROZEN_MS) }
    : { what: `kill ${victim.name}`, run: () => fleet.kill(victim) };
}

function checkBrokers({ cluster }: Context): void {
  const crashed = cluster.brokers.find(
    (broker) => !broker.running && !broker.logText().includes('decommissioned'),
  );
  if (crashed === undefined) return;
  throw new Error(`broker ${crashed.id} has ended by itself:\n${crashed.logText().slice(-2000)}`);
}
