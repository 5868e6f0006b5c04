/**
 * A group of up to 12 instances, each a process of its own, reads 12 partitions under load. Instances join, leave, are killed
 * and frozen, and so are brokers and the coordinator. The instances' own records of events show what happened.
 */
import { join } from 'node:path';
import type { Figures } from '../../lib/figures.ts';
import { pause, until } from '../../lib/wait.ts';
import { untilHandedBack } from '../../lib/workload.ts';
import type { Context } from './figures.ts';
import {
  clockMs,
  judgeEvents,
  longestPauseMs,
  longestUncommittedMs,
  takeoverMs,
} from './group-events.ts';
import type { GroupEvent } from './group-events.ts';
import { GroupLoad } from './group-load.ts';
import { relevoInstance, type GroupProcess } from './group-process.ts';

const GROUP = 'chaos';
const INSTANCES = 12;
/** For settings of the brokers. Shorter than the default, so that a frozen instance is replaced soon. */
export const GROUP_SESSION_MS = 10_000;
/** How long the others are watched when an instance joins or leaves. */
const WATCH_MS = 2_000;

export async function groups(context: Context): Promise<Figures> {
  const { cluster, relevo, topic, say } = context;
  const partitions = 12;
  await relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  const facts = { brokers: cluster.bootstrap, topic, group: GROUP };
  const spare = Array.from({ length: INSTANCES + 3 }, (_, index) => {
    const name = `instance-${index + 1}`;
    return relevoInstance(name, join(cluster.directory, `${name}.events`), facts);
  });
  const all = [...spare];
  await Promise.all(all.map((each) => each.ready()));
  const next = (): GroupProcess => {
    const instance = spare.shift();
    if (instance === undefined) throw new Error('no instance is left');
    return instance;
  };
  const members: GroupProcess[] = [];
  const moves: { readonly name: string; readonly atMs: number }[] = [];
  const killed: { readonly name: string; readonly atMs: number }[] = [];
  const joins = async (): Promise<void> => {
    const instance = next();
    moves.push({ name: instance.name, atMs: clockMs() });
    instance.join();
    members.push(instance);
    await pause(WATCH_MS);
  };

  const load = new GroupLoad(relevo, context);
  say(`1 to ${INSTANCES} instances …`);
  while (members.length < INSTANCES) await joins();

  say('three are killed, one after the other, and replaced …');
  for (let kill = 0; kill < 3; kill++) {
    const victim = members.shift();
    if (victim === undefined) break;
    killed.push({ name: victim.name, atMs: clockMs() });
    await victim.kill();
    await pause(6_000);
    await joins();
  }

  say('one is frozen …');
  const frozen = members[0];
  const frozenMs = clockMs();
  frozen?.signal('SIGSTOP');
  await pause(GROUP_SESSION_MS + 5_000);
  frozen?.signal('SIGCONT');
  await pause(WATCH_MS);

  say('the coordinator is killed, three times …');
  const coordinatorKills: number[] = [];
  for (let kill = 0; kill < 3; kill++) {
    await untilHandedBack(relevo, 60_000);
    // The group has just moved back. That pause must not run into the one that is measured.
    await pause(WATCH_MS);
    const listed = (await relevo.admin.listGroups()).groups.find(({ group }) => group === GROUP);
    const victim = cluster.broker(listed?.coordinator ?? 1);
    coordinatorKills.push(clockMs());
    await victim.kill();
    await pause(5_000);
    victim.start();
  }
  await untilHandedBack(relevo, 60_000);

  say(`${members.length} to 3 instances …`);
  while (members.length > 3) {
    const leaver = members.shift();
    if (leaver === undefined) break;
    moves.push({ name: leaver.name, atMs: clockMs() });
    await leaver.leave();
    await pause(WATCH_MS);
  }
  const abrupt = [...killed, ...(frozen === undefined ? [] : [frozen])].map(({ name }) => name);
  const { events, figures } = await finish(context, load, {
    all,
    running: [...members, ...spare],
    abrupt,
  });
  // The frozen one is silent for a reason of its own.
  const others = events.filter(({ instance }) => instance !== frozen?.name);
  const pauses = moves.map(({ name, atMs }) =>
    longestPauseMs(others, name, { fromMs: atMs, toMs: atMs + WATCH_MS }),
  );
  say(`longest pause of the others at each join and leave: ${pauses.map(Math.round).join(' ')} ms`);
  const takeovers = killed.map(({ name, atMs }) => takeoverMs(events, name, atMs));
  const uncommitted = coordinatorKills.map((atMs) =>
    longestUncommittedMs(others, { fromMs: atMs, toMs: atMs + 4_000 }),
  );
  const loadsMs = cluster.brokers
    .flatMap((broker) => broker.logLines())
    .filter(({ event, records }) => event === 'a coordinator has loaded' && Number(records) > 0)
    .map(({ tookMs }) => Number(tookMs));
  say(`no commits at each kill of the coordinator: ${uncommitted.map(Math.round).join(' ')} ms`);
  say(`coordinators loaded the group in: ${loadsMs.join(' ')} ms`);
  return {
    ...figures,
    groupKilledTakeoverMsMax: Math.max(...takeovers),
    groupFrozenTakeoverMsMax: frozen === undefined ? 0 : takeoverMs(events, frozen.name, frozenMs),
    groupOthersPauseMsMax: Math.max(...pauses),
    groupCoordinatorFailoverMsMax: Math.max(...uncommitted),
  };
}

/** Two instances that stay, until `meanwhile` resolves. That is called once they work. */
export async function steadyGroup(
  context: Context,
  meanwhile: () => Promise<void>,
): Promise<Figures> {
  const { cluster, relevo, topic, partitions } = context;
  await relevo.admin.createTopic({ topic, partitions, replicationFactor: 3 });
  const facts = { brokers: cluster.bootstrap, topic, group: GROUP };
  const all = ['instance-1', 'instance-2'].map((name) =>
    relevoInstance(name, join(cluster.directory, `${name}.events`), facts),
  );
  await Promise.all(all.map((each) => each.ready()));
  for (const each of all) each.join();
  const load = new GroupLoad(relevo, context);
  const hasRecords = ({ events }: GroupProcess): boolean =>
    events.some(({ what }) => what === 'got');
  await until('the group to work', () => all.every(hasRecords), { everyMs: 250 });
  await meanwhile();
  return (await finish(context, load, { all, running: all, abrupt: [] })).figures;
}

interface Instances {
  readonly all: readonly GroupProcess[];
  readonly running: readonly GroupProcess[];
  /** The names of those that were killed or frozen. */
  readonly abrupt: readonly string[];
}

/** Stops the load, lets the instances process the rest, and checks their events. */
async function finish(
  { relevo, topic, say }: Context,
  load: GroupLoad,
  { all, running, abrupt }: Instances,
): Promise<{ readonly events: readonly GroupEvent[]; readonly figures: Figures }> {
  const failed = await load.stop();
  const ends = await relevo.admin.listOffsets({ topic, at: 'latest' });
  await until(
    'everything to be processed',
    async () => {
      const { partitions: each } = await relevo.admin.describeGroup(GROUP);
      const committed = new Map(each.map(({ partition, offset }) => [partition, offset ?? 0]));
      return ends.every(({ partition, offset }) => (committed.get(partition) ?? 0) >= offset);
    },
    { everyMs: 500 },
  );
  await Promise.all(running.map((each) => each.leave()));

  const events = all.flatMap((each) => each.events).toSorted((a, b) => a.atMs - b.atMs);
  const verdict = judgeEvents(events, new Set(abrupt));
  for (const line of verdict.wrong.slice(0, 5)) say(line);
  const figures = {
    groupRecords: verdict.processed,
    groupFailedSends: failed,
    groupSkipped: ends.filter(({ partition, offset }) => verdict.doneBelow(partition) < offset)
      .length,
    groupAnomalies: verdict.wrong.length,
    groupRepeatedAfterFaults: verdict.repeated,
    groupRepeatedInVain: verdict.repeatedInVain,
  };
  return { events, figures };
}
