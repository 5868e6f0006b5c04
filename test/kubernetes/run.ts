/** Runs the scenarios. This process is in the cluster's network, where the names of services and pods resolve. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setDnsTtl } from './lib/kubernetes.ts';
import { Releases } from './lib/releases.ts';
import { readOptions, type ScenarioName } from './options.ts';
import { deadNode, killedContainer, scaleAndLostZone } from './scenarios/faults.ts';
import { firstRelease, forwardedConsole, tlsAndLogins } from './scenarios/guide.ts';
import { affinity, install, outsideAndWorkers } from './scenarios/installs.ts';
import { reinstall } from './scenarios/reinstall.ts';
import { changedSetting, plannedRestarts } from './scenarios/restarts.ts';
import { restore } from './scenarios/restore.ts';
import { typo, unschedulablePod, upgrade } from './scenarios/upgrades.ts';

type Scenario = (releases: Releases) => Promise<void>;

const SCENARIOS: Readonly<Record<ScenarioName, Scenario>> = {
  install,
  'changed-setting': changedSetting,
  'deleted-pod': plannedRestarts({ upgrades: 0, deletions: 1 }),
  'killed-container': killedContainer,
  'dead-node': deadNode,
  'scale-and-lost-zone': scaleAndLostZone,
  typo,
  'unschedulable-pod': unschedulablePod,
  affinity,
  'outside-and-workers': outsideAndWorkers,
  restore,
  upgrade,
  reinstall,
  'first-release': firstRelease,
  console: forwardedConsole,
  tls: tlsAndLogins,
};

const { scenarios, restarts, dnsTtlSeconds } = readOptions();
const chosen = scenarios.map((name): [string, Scenario] => [name, SCENARIOS[name]]);
if (restarts > 0) {
  const upgrades = Math.round(restarts / 6);
  chosen.push(['restarts', plannedRestarts({ upgrades, deletions: restarts - 3 * upgrades })]);
}

const logs = mkdtempSync(join(tmpdir(), 'relevo-kubernetes-logs-'));
console.log(`DNS is cached for ${dnsTtlSeconds} s, and the logs are in ${logs}`);
const releases = new Releases(logs);
await releases.clear();
await setDnsTtl(dnsTtlSeconds);
let hasFailed = false;
for (const [name, scenario] of chosen) {
  const startedMs = Date.now();
  console.log(`${name}: starts at ${new Date().toISOString()}`);
  try {
    await scenario(releases);
    console.log(`${name}: passed in ${Math.round((Date.now() - startedMs) / 1000)} s`);
  } catch (error) {
    hasFailed = true;
    console.log(`${name}: FAILED`, error);
    await releases.clear();
  }
}
await releases.clear();
if (!hasFailed && restarts === 0) rmSync(logs, { recursive: true });
// The clients of a failed scenario may still be retrying.
process.exit(hasFailed ? 1 : 0);
