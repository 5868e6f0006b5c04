/**
 * Drills are short scripts. Each builds one situation in which another system has failed, and which random faults
 * rarely reach. The seed draws latencies, timeouts and the outcome of unsynced data. `--profile` chooses the drill;
 * without it, the seed does.
 */
import { assert, defined } from '@relevo/base/assert';
import type { Scenario } from '../cluster/run.ts';
import { simulate } from '../cluster/run.ts';
import { ARCHIVE_DRILLS } from './archive-drills.ts';
import { CLIENT_DRILLS } from './client-drills.ts';
import { CLOCK_DRILLS } from './clock-drills.ts';
import { DISK_DAMAGE_DRILLS } from './damage-drills.ts';
import { FailureDrillFixture } from './failure-drill-fixture.ts';
import type { DrillScript } from './failure-drill-fixture.ts';
import { EXPIRY_DRILLS } from './expiry-drills.ts';
import { FUTURE_TIMESTAMP_DRILLS } from './future-drills.ts';
import { GROUP_DRILLS } from './group-drills.ts';
import { PARTITION_MOVE_DRILLS } from './move-drills.ts';
import { MQTT_DRILLS } from './mqtt-drills.ts';
import { MQTT_TAKEOVER_DRILLS } from './mqtt-takeover-drills.ts';
import { IDLE_PARTITION_DRILLS } from './quiet-drills.ts';
import { QUORUM_DRILLS } from './quorum-drills.ts';
import { REPLICATION_DRILLS } from './replication-drills.ts';
import { WORKER_DRILLS } from './worker-drills.ts';

const SCRIPTS = [
  REPLICATION_DRILLS,
  DISK_DAMAGE_DRILLS,
  QUORUM_DRILLS,
  CLIENT_DRILLS,
  GROUP_DRILLS,
  PARTITION_MOVE_DRILLS,
  MQTT_DRILLS,
  MQTT_TAKEOVER_DRILLS,
  ARCHIVE_DRILLS,
  IDLE_PARTITION_DRILLS,
  EXPIRY_DRILLS,
  FUTURE_TIMESTAMP_DRILLS,
  CLOCK_DRILLS,
  WORKER_DRILLS,
].flatMap((drills) => Object.entries(drills));

export const FAILURE_DRILLS_BY_NAME: Readonly<Record<string, DrillScript>> =
  Object.fromEntries(SCRIPTS);
assert(
  Object.keys(FAILURE_DRILLS_BY_NAME).length === SCRIPTS.length,
  'no two drills have the same name',
);

/** The network's delays. They exceed a script's polling interval, so that it can act while a message is in flight. */
const LINKS = {
  minMs: 8,
  meanMs: 10,
  tailChance: 0,
  tailMs: 0,
  breakChance: 0,
  bytesPerMs: 100_000,
};

export const drillsScenario: Scenario = (seed, { profile, onLog } = {}) =>
  simulate({ seed, onLog, network: { profile: LINKS } }, (world) => {
    const names = Object.keys(FAILURE_DRILLS_BY_NAME);
    const name = profile ?? world.prng.split('drills').pick(names);
    for (const each of names) world.count(`drill: ${each}`, Number(each === name));
    world.note('phase', 'scenario', `drill ${name}`);
    return new FailureDrillFixture(
      world,
      defined(FAILURE_DRILLS_BY_NAME[name], `the drill ${name}`),
    ).run();
  });
